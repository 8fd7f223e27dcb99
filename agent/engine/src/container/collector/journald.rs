//! Entries of systemd's journal, in its own protocol: a field a line, or a name, a length and any bytes.

use super::pieces::Partial;
use super::{LogEntry, Source, text};

pub(super) fn encode(source: &Source, entry: &LogEntry, partial: Option<&Partial>) -> Vec<u8> {
    let short: String = source.id.chars().take(12).collect();
    let mut bytes = Vec::with_capacity(entry.data.len() + 512);
    let mut field = |name: &str, value: &[u8]| {
        bytes.extend_from_slice(name.as_bytes());
        bytes.push(b'\n');
        bytes.extend_from_slice(&u64::try_from(value.len()).unwrap_or(u64::MAX).to_le_bytes());
        bytes.extend_from_slice(value);
        bytes.push(b'\n');
    };
    field("MESSAGE", text(entry));
    field("PRIORITY", if entry.stderr { b"3" } else { b"6" });
    for (name, value) in [
        ("CONTAINER_ID", &short),
        ("CONTAINER_ID_FULL", &source.id),
        ("CONTAINER_NAME", &source.name),
        ("CONTAINER_TAG", &source.tag),
        ("IMAGE_NAME", &source.image),
        ("SYSLOG_IDENTIFIER", &source.tag),
    ] {
        field(name, value.as_bytes());
    }
    if let Some(partial) = partial {
        field("CONTAINER_PARTIAL_ID", partial.id.as_bytes());
        field("CONTAINER_PARTIAL_ORDINAL", partial.ordinal.to_string().as_bytes());
        field("CONTAINER_PARTIAL_LAST", partial.is_last.to_string().as_bytes());
        if !partial.is_last {
            field("CONTAINER_PARTIAL_MESSAGE", b"true");
        }
    }
    for (name, value) in &source.extra {
        if let Some(name) = allowed(name) {
            field(&name, value.as_bytes());
        }
    }
    bytes
}

/// The journal takes capital letters, digits and underscores, with a letter first.
fn allowed(name: &str) -> Option<String> {
    let name: String = name
        .chars()
        .map(|character| if character.is_ascii_alphanumeric() { character.to_ascii_uppercase() } else { '_' })
        .collect();
    let name = name.trim_start_matches(|character: char| !character.is_ascii_uppercase());
    (!name.is_empty()).then(|| name.chars().take(64).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_have_names_that_the_journal_takes_and_any_bytes() {
        let source = Source {
            extra: [("com.x-y".to_owned(), "1".to_owned()), ("_9".to_owned(), "2".to_owned())].into(),
            ..Source::default()
        };
        let entry = LogEntry { time_ns: 0, stderr: true, data: b"a\xff\nb".to_vec() };
        let bytes = encode(&source, &entry, Some(&Partial { id: "p".into(), ordinal: 1, is_last: false }));
        assert!(bytes.starts_with(b"MESSAGE\n\x04\0\0\0\0\0\0\0a\xff\nb\nPRIORITY\n\x01\0\0\0\0\0\0\x003\n"));
        let said = String::from_utf8_lossy(&bytes);
        assert!(said.contains("COM_X_Y\n") && said.contains("CONTAINER_PARTIAL_MESSAGE"), "{said}");
        assert_eq!(allowed("_9"), None);
    }
}
