//! Log lines as `docker logs` and `docker service logs` receive them.

use std::collections::BTreeMap;

use crate::{stream, time};

/// How a client wants its lines.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Format {
    /// The output of a container with a terminal has no frames.
    pub(crate) terminal: bool,
    pub(crate) timestamps: bool,
}

impl Format {
    /// One line with its prefixes. `details` is empty, or made by [`details`].
    pub(crate) fn line(self, time_ns: u64, is_stderr: bool, details: &str, data: &[u8]) -> Vec<u8> {
        let time = if self.timestamps { format!("{} ", time::rfc3339_nano(time_ns)) } else { String::new() };
        let line = [time.as_bytes(), details.as_bytes(), data].concat();
        if self.terminal { line } else { stream::frame(is_stderr, &line) }
    }
}

/// The prefix that `--details` asks for: `key=value,key=value `, percent-encoded.
pub(crate) fn details(attributes: &BTreeMap<String, String>) -> String {
    let escape = |text: &str| {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
        text.bytes()
            .map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
            .collect::<String>()
    };
    let pairs: Vec<String> =
        attributes.iter().map(|(key, value)| format!("{}={}", escape(key), escape(value))).collect();
    format!("{} ", pairs.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_its_prefixes_inside_its_frame() {
        let time_ns = 1_700_000_000_000_000_000;
        let plain = Format { terminal: false, timestamps: false };
        assert_eq!(plain.line(time_ns, false, "", b"x\n"), b"\x01\0\0\0\0\0\0\x02x\n");
        assert_eq!(plain.line(time_ns, true, "a=b ", b"x\n"), b"\x02\0\0\0\0\0\0\x06a=b x\n");
        let terminal = Format { terminal: true, timestamps: true };
        assert_eq!(terminal.line(time_ns, true, "a=b ", b"x\n"), b"2023-11-14T22:13:20.000000000Z a=b x\n");
    }

    #[test]
    fn details_escape_their_separators() {
        let attributes = [("a b".to_owned(), "1,2=é".to_owned()), ("com.example".to_owned(), String::new())];
        assert_eq!(details(&attributes.into()), "a%20b=1%2C2%3D%C3%A9,com.example= ");
    }
}
