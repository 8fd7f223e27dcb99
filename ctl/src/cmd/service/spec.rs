//! The flags that describe containers, as Docker's users know them, and their
//! parsers. The controller checks the values; here only the notation is read.

use container_spec::notation;
pub use container_spec::notation::{cpus, size};

/// Reads a time such as `1m30s`, or a number of seconds, into whole seconds.
///
/// # Errors
/// With the notation that is expected.
pub fn seconds(text: &str) -> Result<u32, String> {
    milliseconds(text).map(|time| time.div_ceil(1000))
}

/// Reads a time such as `500ms`, or a number of seconds, into milliseconds.
///
/// # Errors
/// With the notation that is expected.
pub fn milliseconds(text: &str) -> Result<u32, String> {
    let time = match text.parse::<u32>() {
        Ok(seconds) => std::time::Duration::from_secs(seconds.into()),
        Err(_) => notation::duration(text)?,
    };
    u32::try_from(time.as_millis()).map_err(|_| format!("{text} is too long"))
}

/// A command in one option.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Words(pub Vec<String>);

/// Splits a command as a shell does: at blanks, but for those in quotes or behind a backslash.
pub fn words(text: &str) -> Result<Words, String> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match (quote, letter) {
            (Some(open), close) if open == close => quote = None,
            (None, '\'' | '"') => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (None | Some('"'), '\\') => word.get_or_insert_default().extend(letters.next()),
            (None, blank) if blank.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    quote.map_or(Ok(Words(words)), |quote| Err(format!("unterminated {quote} in {text:?}")))
}

/// Reads `KEY=VALUE`, or `KEY` alone, which takes its value from here.
pub fn env(text: &str) -> Result<String, String> {
    match text.split_once('=') {
        Some(("", _)) => Err(format!("{text:?} has no name; expected NAME=VALUE")),
        Some(_) => Ok(text.to_owned()),
        None => std::env::var(text)
            .map(|value| format!("{text}={value}"))
            .map_err(|_| format!("{text} is not set here; expected NAME=VALUE")),
    }
}

/// Reads a label, `KEY=VALUE` or `KEY`.
pub fn label(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.is_empty() { Err(format!("{text:?} has no key")) } else { Ok((key.to_owned(), value.to_owned())) }
}

/// Reads `gpu=2`.
pub fn units(text: &str) -> Result<(String, u32), String> {
    let (kind, number) = text.split_once('=').unwrap_or((text, "1"));
    match number.parse() {
        Ok(number) if number > 0 && !kind.is_empty() => Ok((kind.to_owned(), number)),
        _ => Err("write it as KIND=NUMBER, for instance gpu=1".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_units_or_are_seconds() {
        assert_eq!((seconds("90"), seconds("1m30s"), seconds("1500ms")), (Ok(90), Ok(90), Ok(2)));
        assert_eq!((milliseconds("500ms"), milliseconds("2")), (Ok(500), Ok(2000)));
        assert!(seconds("soon").is_err() && seconds("99999999h").is_err());
    }

    #[test]
    fn a_command_is_split_as_by_a_shell() {
        let split = |text: &str| words(text).map(|words| words.0.join("|"));
        assert_eq!(split(" -c  max=5 "), Ok("-c|max=5".into()));
        assert_eq!(
            split(r#"sh -c 'sleep "5"; date' "a\"b" c\ d ''"#),
            Ok(r#"sh|-c|sleep "5"; date|a"b|c d|"#.into())
        );
        assert_eq!(split(""), Ok(String::new()));
        assert!(split("it's").unwrap_err().contains("unterminated"));
    }

    #[test]
    fn a_variable_needs_a_name() {
        assert!(env("=x").is_err());
        assert_eq!(env("A=b=c"), Ok("A=b=c".into()));
    }
}
