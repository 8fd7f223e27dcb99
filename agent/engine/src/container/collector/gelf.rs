//! Graylog's form: an object of JSON, compressed and cut into numbered pieces where it travels in packets, and with a zero at its
//! end in a stream.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};

use flate2::write::{GzEncoder, ZlibEncoder};
use serde_json::{Map, Value, json};

use super::{LogEntry, Source, text};

/// What a packet may carry, and the most pieces of a message.
const PACKET: usize = 1408;
const MAX_CHUNKS: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compression {
    Gzip,
    Zlib,
    None,
}

impl Compression {
    pub(super) fn named(name: &str) -> Option<Self> {
        match name {
            "gzip" => Some(Self::Gzip),
            "zlib" => Some(Self::Zlib),
            "none" => Some(Self::None),
            _ => None,
        }
    }

    fn compress(self, message: Vec<u8>) -> io::Result<Vec<u8>> {
        let level = flate2::Compression::fast();
        match self {
            Self::None => Ok(message),
            Self::Gzip => {
                let mut into = GzEncoder::new(Vec::new(), level);
                into.write_all(&message)?;
                into.finish()
            }
            Self::Zlib => {
                let mut into = ZlibEncoder::new(Vec::new(), level);
                into.write_all(&message)?;
                into.finish()
            }
        }
    }
}

fn object(source: &Source, entry: &LogEntry) -> Value {
    let mut fields: Map<String, Value> =
        source.extra.iter().map(|(name, value)| (format!("_{name}"), json!(value))).collect();
    let time = std::time::Duration::from_millis(entry.time_ns / 1_000_000);
    let created = jiff::Timestamp::from_millisecond(i64::try_from(source.created_ms).unwrap_or_default());
    let whole = json!({
        "version": "1.1",
        "host": source.host,
        "short_message": String::from_utf8_lossy(text(entry)),
        "timestamp": time.as_secs_f64(),
        "level": if entry.stderr { 3 } else { 6 },
        "_command": source.command,
        "_container_id": source.id,
        "_container_name": source.name,
        "_created": created.unwrap_or_default().to_string(),
        "_image_id": source.image_id,
        "_image_name": source.image,
        "_tag": source.tag,
    });
    if let Value::Object(whole) = whole {
        fields.extend(whole);
    }
    Value::Object(fields)
}

pub(super) fn encode(
    source: &Source,
    entry: &LogEntry,
    compression: Compression,
    packets: bool,
) -> Vec<Vec<u8>> {
    let mut message = object(source, entry).to_string().into_bytes();
    if !packets {
        message.push(0);
        return vec![message];
    }
    // Writing to memory does not fail.
    let message = compression.compress(message).unwrap_or_default();
    let pieces: Vec<&[u8]> = message.chunks(PACKET).take(MAX_CHUNKS).collect();
    if let [one] = pieces[..] {
        return vec![one.to_vec()];
    }
    let name = RandomState::new().hash_one(entry.time_ns).to_be_bytes();
    let count = u8::try_from(pieces.len()).unwrap_or(u8::MAX);
    let piece = |(number, piece): (u8, &&[u8])| [&[0x1e, 0x0f][..], &name, &[number, count], piece].concat();
    (0..count).zip(&pieces).map(piece).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(text: String) -> LogEntry {
        LogEntry { time_ns: 1_700_000_000_120_000_000, stderr: false, data: text.into_bytes() }
    }

    #[test]
    fn a_stream_has_plain_objects() {
        let source = Source { extra: [("berth".to_owned(), "9".to_owned())].into(), ..Source::default() };
        let sent = encode(&source, &entry("moored\n".to_owned()), Compression::None, false);
        let text = String::from_utf8(sent.concat()).unwrap();
        assert!(text.contains(r#""timestamp":1700000000.12"#), "{text}");
        let object: Value = serde_json::from_str(text.strip_suffix('\0').unwrap()).unwrap();
        assert_eq!((&object["short_message"], &object["_berth"]), (&json!("moored"), &json!("9")));
    }

    #[test]
    fn a_long_line_travels_in_numbered_packets() {
        let long: String = (0..3000).map(|number| format!("{number} ")).collect();
        let sent = encode(&Source::default(), &entry(long.clone()), Compression::None, true);
        assert!(sent.len() > 5 && sent.iter().all(|packet| packet.len() <= PACKET + 12));
        for (number, packet) in sent.iter().enumerate() {
            assert_eq!(packet[..2], [0x1e, 0x0f]);
            assert_eq!((usize::from(packet[10]), usize::from(packet[11])), (number, sent.len()));
        }
        let whole: Vec<u8> = sent.iter().flat_map(|packet| packet[12..].to_vec()).collect();
        let object: Value = serde_json::from_slice(&whole).unwrap();
        assert_eq!(object["short_message"], json!(long));
    }
}
