//! Numbers, names and commands as plain text.

use std::sync::LazyLock;

use regex::Regex;

/// RFC 3339 in UTC, which `--since` and `--until` take.
pub(crate) fn timestamp(ms: u64) -> String {
    let time = i64::try_from(ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// At most three digits, without zeros at the end of a fraction.
fn number(value: f64) -> String {
    let scale = match value {
        ..1.0 => 100.0,
        1.0..100.0 => 10.0,
        _ => 1.0,
    };
    ((value * scale).round() / scale).to_string()
}

pub(crate) fn bytes(mut value: f64) -> String {
    for unit in ["B", "KiB", "MiB", "GiB"] {
        if value < 1024.0 {
            return format!("{} {unit}", number(value));
        }
        value /= 1024.0;
    }
    format!("{} TiB", number(value))
}

pub(crate) fn size(value: u64) -> String {
    bytes(value as f64)
}

pub(crate) fn byte_rate(value: f64) -> String {
    format!("{}/s", bytes(value))
}

/// Also for CPU, where 100% is one core, as in `docker stats`.
pub(crate) fn percent(fraction: f64) -> String {
    format!("{}%", number(fraction * 100.0))
}

pub(crate) fn cores(value: f64) -> String {
    format!("{} {}", number(value), if value == 1.0 { "core" } else { "cores" })
}

pub(crate) fn rate(value: f64) -> String {
    format!("{}/s", number(value))
}

pub(crate) fn seconds(value: f64) -> String {
    if value < 1.0 { format!("{} ms", number(value * 1000.0)) } else { format!("{} s", number(value)) }
}

pub(crate) fn count(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A value of a protobuf enum in words: "rolling back" for `STATE_ROLLING_BACK`.
pub(crate) fn variant(name: &str, prefix: &str) -> String {
    name.trim_start_matches(prefix).replace('_', " ").to_lowercase()
}

pub(crate) fn short_id(id: &str) -> String {
    views::short(id.trim_start_matches("sha256:"))
}

/// An image as people write it, with a short digest.
pub(crate) fn image(reference: &str) -> String {
    let name = container_spec::image::familiar(reference).trim_start_matches("cluster.invalid/");
    name.split_once('@')
        .map_or_else(|| name.to_owned(), |(name, digest)| format!("{name}@{}", short_id(digest)))
}

pub(crate) fn truncate(text: &str, max_bytes: usize) -> String {
    let end = text.floor_char_boundary(max_bytes);
    format!("{}{}", &text[..end], if end < text.len() { "…" } else { "" })
}

/// A program's output without terminal escapes, control characters and marks that reverse the direction of text.
pub(crate) fn printable(output: &[u8]) -> String {
    const PATTERN: &str = concat!(
        r"\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|",
        r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]"
    );
    static HIDDEN: LazyLock<Regex> = LazyLock::new(|| Regex::new(PATTERN).expect("the pattern is valid"));
    HIDDEN.replace_all(&String::from_utf8_lossy(output), "").into_owned()
}

/// Words as a line that is safe to paste into a shell.
pub fn shell(words: &[impl AsRef<str>]) -> String {
    let quote = |word: &str| {
        let word = word.replace(char::is_control, " ");
        let is_plain =
            word.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_./:=@,".contains(letter));
        if is_plain && !word.is_empty() { word } else { format!("'{}'", word.replace('\'', r"'\''")) }
    };
    words.iter().map(|word| quote(word.as_ref())).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_have_few_digits() {
        let shown =
            [bytes(0.0), bytes(1536.0), percent(0.00123), percent(2.504), seconds(0.0421), rate(30.0)];
        assert_eq!(shown, ["0 B", "1.5 KiB", "0.12%", "250%", "42.1 ms", "30/s"]);
    }

    #[test]
    fn output_loses_its_escapes_and_nothing_else() {
        assert_eq!(printable(b"\x1b[1;31mred\x1b[0m\t<b>\x1b]0;title\x07\xff\r\x1b"), "red\t<b>\u{fffd}");
        assert_eq!(truncate("größe", 3), "gr…");
    }

    #[test]
    fn a_shell_reads_the_words_back() {
        let words = ["web=3", "", "it's", "$(echo no) `echo no`; *", "a\\\"b"];
        let line = format!("printf '%s\\n' {}", shell(&words));
        let output = std::process::Command::new("sh").args(["-c", &line]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap().lines().collect::<Vec<_>>(), words);
    }
}
