//! Text from users, files and containers, made safe for a terminal; and errors that consist of a message.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

/// The text on one line, without anything that could move the cursor, change colours or reverse the writing direction.
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            // Colours are common in logs, so their parameters are dropped too. Other sequences only lose their escape.
            '\x1b' if letters.next_if_eq(&'[').is_some() => {
                while letters.next_if(|next| (' '..='?').contains(next)).is_some() {}
                letters.next_if(|last| ('@'..='~').contains(last));
            }
            '\t' | '\n' | '\r' | '\u{2028}' | '\u{2029}' => shown.push(' '),
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {}
            _ if letter.is_control() => {}
            _ => shown.push(letter),
        }
    }
    shown
}

/// The text with its control characters written as escapes, such as `\n`.
pub fn escaped(text: &str) -> String {
    let mut shown = String::new();
    for letter in text.chars() {
        match letter.is_control() {
            true => shown.extend(letter.escape_default()),
            false => shown.push(letter),
        }
    }
    shown
}

/// A path for a message: at most 200 characters, with escapes for those that a terminal would obey.
pub fn printable_path(path: &[u8]) -> String {
    String::from_utf8_lossy(path).chars().take(200).flat_map(char::escape_debug).collect()
}

/// Defines an error whose callers only show it: its type says what failed, and its message says why.
#[macro_export]
macro_rules! message_error {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name(String);

        impl std::error::Error for $name {}

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl From<String> for $name {
            fn from(message: String) -> Self {
                Self(message)
            }
        }

        impl From<&str> for $name {
            fn from(message: &str) -> Self {
                Self(message.to_owned())
            }
        }

        impl From<$name> for String {
            fn from(error: $name) -> Self {
                error.0
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_keep_their_control_characters_as_escapes() {
        assert_eq!(escaped("ø\n\x1b"), r"ø\n\u{1b}");
        assert_eq!(printable_path(b"a\n\xff"), "a\\n\u{fffd}");
        assert_eq!(printable_path(&[b'x'; 5000]).len(), 200);
    }

    #[test]
    fn escapes_are_dropped_and_text_is_kept() {
        assert_eq!(printable("\x1b[1;31mrød\x1b[0m\tline\n2"), "rød line 2");
        assert_eq!(printable("\x1b]0;title\x07 \u{9b}2J \u{202e}a\x1b["), "]0;title 2J a");
    }

    #[test]
    fn no_short_sequence_leaves_a_control_character() {
        let alphabet = ['\x1b', '[', '1', 'm', '\n', '\u{9b}', 'é'];
        for number in 0..alphabet.len().pow(5) {
            let text: String = (0..5).map(|place| alphabet[number / 7_usize.pow(place) % 7]).collect();
            assert!(!printable(&text).contains(char::is_control), "{text:?}");
        }
    }
}
