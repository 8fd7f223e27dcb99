//! Collectors: where a container's output goes besides the log on this host, as Docker's drivers `syslog`, `journald`, `gelf` and
//! `fluentd` send it. Here is what can be asked for; each form is a file of its own, from a line to bytes, and pure. Hosted services are
//! the crate `cloudlog`'s. `delivery` carries lines, and `collectors.rs` decides when.

use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) use cloudlog::Source;
use cloudlog::{Limits, Target, Wrong, aws, gcp, splunk};
use serde::{Deserialize, Serialize};

use super::logs::LogEntry;

pub(crate) mod delivery;
mod fluentd;
mod gelf;
mod journald;
mod line;
mod pieces;
mod syslog;

use line::Address;
use pieces::Partial;

/// A program that takes lines, by Docker's name of the driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Collector {
    /// Fluentd and Fluent Bit.
    Fluentd,
    /// Graylog and Logstash.
    Gelf,
    /// The journal of this host.
    Journald,
    /// Any syslog daemon.
    Syslog,
    /// Amazon CloudWatch Logs.
    Awslogs,
    /// Google Cloud Logging.
    Gcplogs,
    /// Splunk.
    Splunk,
}

/// Where lines go, and in which form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Plan {
    Socket { address: Address, form: Form },
    Hosted(Target),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Form {
    Fluentd(fluentd::Style),
    Gelf(gelf::Compression),
    Journald,
    Syslog(syslog::Style),
}

impl Collector {
    /// All of them.
    pub const ALL: [Collector; 7] =
        [Self::Awslogs, Self::Fluentd, Self::Gcplogs, Self::Gelf, Self::Journald, Self::Splunk, Self::Syslog];

    /// The one of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|collector| collector.name() == name)
    }

    /// Docker's name of it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Fluentd => "fluentd",
            Self::Gelf => "gelf",
            Self::Journald => "journald",
            Self::Syslog => "syslog",
            Self::Awslogs => "awslogs",
            Self::Gcplogs => "gcplogs",
            Self::Splunk => "splunk",
        }
    }

    /// Its own options. Those about buffers and tries change nothing here: what waits for a collector waits in the log.
    pub(crate) fn options(self) -> &'static [&'static str] {
        match self {
            Self::Fluentd => &[
                "fluentd-address",
                "fluentd-async",
                "fluentd-async-connect",
                "fluentd-async-reconnect-interval",
                "fluentd-buffer-limit",
                "fluentd-max-retries",
                "fluentd-read-timeout",
                "fluentd-request-ack",
                "fluentd-retry-wait",
                "fluentd-sub-second-precision",
                "fluentd-write-timeout",
            ],
            Self::Gelf => &[
                "gelf-address",
                "gelf-compression-level",
                "gelf-compression-type",
                "gelf-tcp-max-reconnect",
                "gelf-tcp-reconnect-delay",
            ],
            Self::Awslogs => aws::OPTIONS,
            Self::Gcplogs => gcp::OPTIONS,
            Self::Splunk => splunk::OPTIONS,
            Self::Journald => &[],
            Self::Syslog => &["syslog-address", "syslog-facility", "syslog-format"],
        }
    }

    /// What the options say.
    pub(crate) fn plan(self, options: &BTreeMap<String, String>) -> Result<Plan, Wrong> {
        let given = |name: &str| options.get(name).map(String::as_str).filter(|value| !value.is_empty());
        let address = |option: &'static str, port| match given(option) {
            Some(text) => Address::parse(text, port).map(Some).map_err(|why| (option, why)),
            None => Ok(None),
        };
        Ok(match self {
            Self::Awslogs => Plan::Hosted(Target::Aws(aws::Target::new(options)?)),
            Self::Gcplogs => Plan::Hosted(Target::Gcp(gcp::Target::new(options)?)),
            Self::Splunk => Plan::Hosted(Target::Splunk(splunk::Target::new(options)?)),
            Self::Journald => Plan::Socket {
                address: Address::Datagrams("/run/systemd/journal/socket".into()),
                form: Form::Journald,
            },
            Self::Fluentd => Plan::Socket {
                address: address("fluentd-address", 24224)?
                    .unwrap_or(Address::Tcp("localhost:24224".to_owned())),
                form: Form::Fluentd(fluentd::Style::new(options)?),
            },
            Self::Gelf => {
                let wanted =
                    || ("gelf-address", "an address is required, for example udp://logs:12201".to_owned());
                let address = address("gelf-address", 12201)?.ok_or_else(wanted)?;
                let is_known = matches!(address, Address::Tcp(_) | Address::Udp(_));
                if !is_known {
                    return Err((
                        "gelf-address",
                        "write it as udp://HOST:PORT or tcp://HOST:PORT".to_owned(),
                    ));
                }
                let compression = match (&address, given("gelf-compression-type")) {
                    // The end of a message is a zero byte there, which a compressed one may have anywhere.
                    (Address::Tcp(_), _) => gelf::Compression::None,
                    (_, kind) => gelf::Compression::named(kind.unwrap_or("gzip"))
                        .ok_or_else(|| ("gelf-compression-type", "must be gzip, zlib or none".to_owned()))?,
                };
                Plan::Socket { address, form: Form::Gelf(compression) }
            }
            Self::Syslog => {
                let address = address("syslog-address", 514)?;
                let style =
                    syslog::Style::new(given("syslog-facility"), given("syslog-format"), address.is_none())?;
                let address = address.unwrap_or_else(|| Address::Datagrams("/dev/log".into()));
                Plan::Socket { address, form: Form::Syslog(style) }
            }
        })
    }
}

impl Plan {
    /// How many lines are gathered for one delivery, and for how long.
    pub(crate) fn limits(&self, source: &Source) -> Limits {
        match self {
            Self::Hosted(target) => target.limits(source),
            Self::Socket { .. } => Limits {
                lines: 256,
                bytes: 1 << 20,
                overhead: 0,
                joined_bytes: None,
                interval: Duration::ZERO,
            },
        }
    }
}

impl Form {
    /// One line as the collector takes it: packets, or pieces of a stream.
    fn encode(
        &self,
        source: &Source,
        entry: &LogEntry,
        partial: Option<&Partial>,
        datagrams: bool,
    ) -> Vec<Vec<u8>> {
        match self {
            // GELF requires a text, and Docker's syslog driver skips empty lines too.
            Form::Gelf(_) | Form::Syslog(_) if text(entry).is_empty() => Vec::new(),
            // Writing to memory does not fail.
            Form::Fluentd(style) => vec![style.encode(source, entry, partial).unwrap_or_default()],
            Form::Gelf(compression) => gelf::encode(source, entry, *compression, datagrams),
            Form::Journald => vec![journald::encode(source, entry, partial)],
            Form::Syslog(style) => vec![style.encode(source, entry, datagrams)],
        }
    }

    /// How long the collector may take to acknowledge a line, if it is asked to.
    fn ack_timeout(&self) -> Option<Duration> {
        match self {
            Form::Fluentd(style) => style.ack_timeout,
            _ => None,
        }
    }
}

/// The text of a line, without its end.
fn text(entry: &LogEntry) -> &[u8] {
    entry.data.strip_suffix(b"\n").unwrap_or(&entry.data)
}

/// Whether the line goes on in the next entry.
fn is_partial(entry: &LogEntry) -> bool {
    !entry.data.ends_with(b"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn each_has_its_usual_place() {
        let place = |collector: Collector, given: &[(&str, &str)]| match collector.plan(&options(given)) {
            Ok(Plan::Socket { address, .. }) => address,
            other => panic!("{other:?}"),
        };
        assert_eq!(place(Collector::Syslog, &[]), Address::Datagrams("/dev/log".into()));
        assert_eq!(place(Collector::Fluentd, &[]), Address::Tcp("localhost:24224".into()));
        assert_eq!(
            place(Collector::Syslog, &[("syslog-address", "udp://logs")]),
            Address::Udp("logs:514".into())
        );
        assert_eq!(place(Collector::Gelf, &[("gelf-address", "tcp://a:1")]), Address::Tcp("a:1".into()));
    }

    #[test]
    fn gelf_and_syslog_get_no_empty_lines() {
        let empty = LogEntry { time_ns: 1, stderr: false, data: b"\n".to_vec() };
        for (collector, count) in [(Collector::Gelf, 0), (Collector::Syslog, 0), (Collector::Fluentd, 1)] {
            let plan = collector.plan(&options(&[("gelf-address", "udp://a")]));
            let Ok(Plan::Socket { form, .. }) = plan else { panic!("{plan:?}") };
            assert_eq!(form.encode(&Source::default(), &empty, None, true).len(), count, "{collector:?}");
        }
    }

    #[test]
    fn what_cannot_be_meant_names_its_option() {
        for (collector, given, option) in [
            (Collector::Gelf, &[][..], "gelf-address"),
            (Collector::Gelf, &[("gelf-address", "unix:///a")], "gelf-address"),
            (
                Collector::Gelf,
                &[("gelf-address", "udp://a"), ("gelf-compression-type", "best")],
                "gelf-compression-type",
            ),
            (Collector::Syslog, &[("syslog-facility", "harbour")], "syslog-facility"),
            (Collector::Syslog, &[("syslog-format", "long")], "syslog-format"),
            (Collector::Syslog, &[("syslog-address", "tcp+tls://a:1")], "syslog-address"),
            (
                Collector::Awslogs,
                &[("awslogs-group", "a"), ("awslogs-region", "a.example/")],
                "awslogs-region",
            ),
            (Collector::Fluentd, &[("fluentd-read-timeout", "soon")], "fluentd-read-timeout"),
            (Collector::Gcplogs, &[("gcp-log-cmd", "maybe")], "gcp-log-cmd"),
            (Collector::Splunk, &[("splunk-url", "hec:8088")], "splunk-url"),
            (Collector::Splunk, &[("splunk-url", "https://hec")], "splunk-token"),
            (Collector::Fluentd, &[("fluentd-address", "http://a")], "fluentd-address"),
        ] {
            assert_eq!(collector.plan(&options(given)).unwrap_err().0, option, "{given:?}");
        }
    }
}
