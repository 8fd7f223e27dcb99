//! Fluentd's forward protocol: tag, time and record as one message of MessagePack.

use rmp::encode::{
    RmpWrite as _, ValueWriteError, write_array_len, write_ext_meta, write_map_len, write_str, write_uint,
};

use super::{LogEntry, Source, is_partial, text};

pub(super) fn encode(source: &Source, entry: &LogEntry, precise: bool) -> Vec<u8> {
    // Writing to memory does not fail.
    written(source, entry, precise).unwrap_or_default()
}

fn written(
    source: &Source,
    entry: &LogEntry,
    precise: bool,
) -> Result<Vec<u8>, ValueWriteError<std::io::Error>> {
    let line = String::from_utf8_lossy(text(entry));
    let mut record = vec![
        ("container_id", source.id.as_str()),
        ("container_name", source.name.as_str()),
        ("source", if entry.stderr { "stderr" } else { "stdout" }),
        ("log", &line),
    ];
    if is_partial(entry) {
        record.push(("partial_message", "true"));
    }
    record.extend(source.extra.iter().map(|(name, value)| (name.as_str(), value.as_str())));

    let mut bytes = Vec::with_capacity(line.len() + 256);
    write_array_len(&mut bytes, 3)?;
    write_str(&mut bytes, &source.tag)?;
    let seconds = entry.time_ns / 1_000_000_000;
    let rest = entry.time_ns % 1_000_000_000;
    if precise {
        let part = |number: u64| u32::try_from(number).unwrap_or(u32::MAX).to_be_bytes();
        write_ext_meta(&mut bytes, 8, 0)?;
        bytes
            .write_bytes(&[part(seconds), part(rest)].concat())
            .map_err(ValueWriteError::InvalidDataWrite)?;
    } else {
        write_uint(&mut bytes, seconds)?;
    }
    write_map_len(&mut bytes, u32::try_from(record.len()).unwrap_or(u32::MAX))?;
    for (name, value) in record {
        write_str(&mut bytes, name)?;
        write_str(&mut bytes, value)?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_tag_a_time_and_a_record() {
        let source = Source { tag: "web".into(), id: "ab".into(), name: "w".into(), ..Source::default() };
        let entry = LogEntry { time_ns: 5_000_000_007, stderr: true, data: b"hi\n".to_vec() };
        let expected = [
            &b"\x93\xa3web\x05\x84\xaccontainer_id\xa2ab\xaecontainer_name\xa1w"[..],
            b"\xa6source\xa6stderr\xa3log\xa2hi",
        ];
        assert_eq!(encode(&source, &entry, false), expected.concat());
        let precise = encode(&source, &entry, true);
        assert_eq!(precise[5..15], [0xd7, 0, 0, 0, 0, 5, 0, 0, 0, 7]);
    }
}
