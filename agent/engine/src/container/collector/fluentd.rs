//! Fluentd's forward protocol: tag, time and record as one message of MessagePack.

use std::collections::BTreeMap;
use std::time::Duration;

use cloudlog::Options;
use container_spec::notation;
use rmp::encode::{
    ValueWriteError, write_array_len, write_ext_meta, write_map_len, write_str, write_str_len, write_uint,
};

use super::pieces::Partial;
use super::{LogEntry, Source, Wrong, text};

/// Without `fluentd-read-timeout`, a line is sent again if it is not acknowledged within this time.
const ACK_TIMEOUT: Duration = Duration::from_secs(190);

/// How a line is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Style {
    /// Times have nanoseconds.
    precise: bool,
    /// How long the collector may take to acknowledge a line, if it is asked to.
    pub(super) ack_timeout: Option<Duration>,
}

impl Style {
    pub(super) fn new(options: &BTreeMap<String, String>) -> Result<Self, Wrong> {
        let options = Options(options);
        let timeout = options.text("fluentd-read-timeout").map(|text| notation::duration(&text)).transpose();
        let timeout =
            timeout.map_err(|why| ("fluentd-read-timeout", why.to_string()))?.filter(|time| !time.is_zero());
        Ok(Self {
            precise: options.flag("fluentd-sub-second-precision", false)?,
            ack_timeout: options.flag("fluentd-request-ack", false)?.then(|| timeout.unwrap_or(ACK_TIMEOUT)),
        })
    }

    pub(super) fn encode(
        self,
        source: &Source,
        entry: &LogEntry,
        partial: Option<&Partial>,
    ) -> Result<Vec<u8>, ValueWriteError<std::io::Error>> {
        let mut record = BTreeMap::from([
            ("container_id", source.id.clone().into_bytes()),
            ("container_name", format!("/{}", source.name).into_bytes()),
            ("source", if entry.stderr { "stderr" } else { "stdout" }.into()),
            // As in Docker, bytes that are not UTF-8 pass unchanged.
            ("log", text(entry).to_vec()),
        ]);
        record.extend(source.extra.iter().map(|(name, value)| (name.as_str(), value.clone().into_bytes())));
        if let Some(partial) = partial {
            record.extend([
                ("partial_message", "true".into()),
                ("partial_id", partial.id.clone().into_bytes()),
                ("partial_ordinal", partial.ordinal.to_string().into_bytes()),
                ("partial_last", partial.is_last.to_string().into_bytes()),
            ]);
        }

        let mut bytes = Vec::with_capacity(entry.data.len() + 256);
        write_array_len(&mut bytes, if self.ack_timeout.is_some() { 4 } else { 3 })?;
        write_str(&mut bytes, &source.tag)?;
        let seconds = entry.time_ns / 1_000_000_000;
        if self.precise {
            write_ext_meta(&mut bytes, 8, 0)?;
            for part in [seconds, entry.time_ns % 1_000_000_000] {
                bytes.extend(u32::try_from(part).unwrap_or(u32::MAX).to_be_bytes());
            }
        } else {
            write_uint(&mut bytes, seconds)?;
        }
        write_map_len(&mut bytes, u32::try_from(record.len()).unwrap_or(u32::MAX))?;
        for (name, value) in record {
            write_str(&mut bytes, name)?;
            write_str_len(&mut bytes, u32::try_from(value.len()).unwrap_or(u32::MAX))?;
            bytes.extend(value);
        }
        if self.ack_timeout.is_some() {
            write_map_len(&mut bytes, 1)?;
            write_str(&mut bytes, "chunk")?;
            write_str(&mut bytes, &chunk_id(source, entry))?;
        }
        Ok(bytes)
    }
}

/// What the collector answers to acknowledge this entry.
pub(super) fn chunk_id(source: &Source, entry: &LogEntry) -> String {
    format!("{:.8}{:016x}", source.id, entry.time_ns)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(option: &str, partial: Option<&Partial>) -> Vec<u8> {
        let source = Source { tag: "web".into(), id: "ab".into(), name: "w".into(), ..Source::default() };
        let entry = LogEntry { time_ns: 5_000_000_007, stderr: true, data: b"h\xc3\n".to_vec() };
        let style = Style::new(&[(option.to_owned(), "1".to_owned())].into()).unwrap();
        style.encode(&source, &entry, partial).unwrap()
    }

    #[test]
    fn a_line_is_a_tag_a_time_and_a_record() {
        let expected = [
            &b"\x93\xa3web\x05\x84\xaccontainer_id\xa2ab\xaecontainer_name\xa2/w"[..],
            b"\xa3log\xa2h\xc3\xa6source\xa6stderr",
        ];
        assert_eq!(encode("", None), expected.concat());
        assert_eq!(encode("fluentd-sub-second-precision", None)[5..15], [0xd7, 0, 0, 0, 0, 5, 0, 0, 0, 7]);
        let acknowledged = encode("fluentd-request-ack", None);
        assert!(acknowledged[0] == 0x94 && acknowledged.ends_with(b"\x81\xa5chunk\xb2ab000000012a05f207"));
    }

    #[test]
    fn a_piece_says_where_it_belongs() {
        let piece = encode("", Some(&Partial { id: "p".into(), ordinal: 2, is_last: true }));
        let fields =
            b"\xaapartial_id\xa1p\xacpartial_last\xa4true\xafpartial_message\xa4true\xafpartial_ordinal\xa12";
        assert!(piece.windows(fields.len()).any(|window| window == fields), "{piece:?}");
    }
}
