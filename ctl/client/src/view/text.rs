//! Text from users and containers, made safe for a terminal.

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

#[cfg(test)]
mod tests {
    use super::*;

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
