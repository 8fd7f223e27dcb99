//! Lines for syslog daemons: the old form of BSD, which every daemon takes, and RFC 5424.

use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::{LogEntry, Source, Wrong, text};

const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp",
    "ntp", "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4", "local5", "local6",
    "local7",
];
/// `daemon`
const USUAL: usize = 3;

/// How a line is written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Style {
    facility: usize,
    format: Format,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    /// Without the host's name, which the daemon of the host itself adds.
    Local,
    Rfc3164,
    Rfc5424 {
        micro: bool,
    },
}

impl Style {
    pub(super) fn new(
        facility: Option<&str>,
        format: Option<&str>,
        to_this_host: bool,
    ) -> Result<Self, Wrong> {
        let facility = match facility {
            None => USUAL,
            Some(name) => FACILITIES
                .iter()
                .position(|known| *known == name)
                .or_else(|| name.parse().ok().filter(|number| *number < FACILITIES.len()))
                .ok_or_else(|| {
                    (
                        "syslog-facility",
                        format!("{name:?} is unknown; choose one of {}", FACILITIES.join(", ")),
                    )
                })?,
        };
        let format = match format {
            None if to_this_host => Format::Local,
            None | Some("rfc3164") => Format::Rfc3164,
            Some("rfc5424") => Format::Rfc5424 { micro: false },
            Some("rfc5424micro") => Format::Rfc5424 { micro: true },
            Some(other) => {
                return Err(("syslog-format", format!("{other:?} must be rfc3164, rfc5424 or rfc5424micro")));
            }
        };
        Ok(Self { facility, format })
    }

    pub(super) fn encode(&self, source: &Source, entry: &LogEntry, datagram: bool) -> Vec<u8> {
        let severity = if entry.stderr { 3 } else { 6 };
        let priority = self.facility * 8 + severity;
        let time = Timestamp::from_nanosecond(i128::from(entry.time_ns)).unwrap_or_default();
        let tag = &source.tag;
        let pid = std::process::id();
        let old = || time.to_zoned_datetime(TimeZone::system()).strftime("%b %e %H:%M:%S").to_string();
        let head = match self.format {
            Format::Local => format!("<{priority}>{} {tag}[{pid}]: ", old()),
            Format::Rfc3164 => format!("<{priority}>{} {} {tag}[{pid}]: ", old(), source.host),
            Format::Rfc5424 { micro } => {
                let time = time.strftime(if micro { "%Y-%m-%dT%H:%M:%S.%6fZ" } else { "%Y-%m-%dT%H:%M:%SZ" });
                // The name of a program has at most 48 characters there, none of them a space.
                let tag: String =
                    tag.chars().filter(|character| character.is_ascii_graphic()).take(48).collect();
                format!("<{priority}>1 {time} {} {tag} {pid} {tag} - ", source.host)
            }
        };
        let end: &[u8] = if datagram { b"" } else { b"\n" };
        [head.as_bytes(), text(entry), end].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(format: Option<&str>, stderr: bool) -> String {
        let style = Style::new(Some("local3"), format, false).unwrap();
        let source = Source { host: "quay".into(), tag: "web".into(), ..Source::default() };
        let entry = LogEntry { time_ns: 1_700_000_000_123_456_789, stderr, data: b"moored\n".to_vec() };
        String::from_utf8(style.encode(&source, &entry, false)).unwrap()
    }

    #[test]
    fn a_line_says_how_bad_it_is_and_whence() {
        let pid = std::process::id();
        assert_eq!(
            line(Some("rfc5424micro"), true),
            format!("<155>1 2023-11-14T22:13:20.123456Z quay web {pid} web - moored\n")
        );
        let old = line(None, false);
        assert!(
            old.starts_with("<158>Nov 1") && old.ends_with(&format!(" quay web[{pid}]: moored\n")),
            "{old}"
        );
    }
}
