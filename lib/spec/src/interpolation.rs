//! Compose's interpolation: `$NAME`, `${NAME}`, `${NAME:-default}`, `${NAME:+other}`, `${NAME:?message}` and `$$`.

use crate::ParseError;

const MAX_DEPTH: usize = 32;

/// Where the values of variables come from.
pub trait Values {
    /// The value of a variable, if it is set.
    fn get(&self, name: &str) -> Option<&str>;

    /// Called for a variable that is not set and has no default. It becomes an empty string.
    fn note_unset(&self, _name: &str) {}

    /// Called before so many bytes are added to the result.
    ///
    /// # Errors
    /// When that is more than the caller allows.
    fn reserve(&self, bytes: usize) -> Result<(), ParseError>;
}

/// Replaces the variables in `text`.
///
/// # Errors
/// When the syntax is wrong, or a required variable has no value. The message does not quote the text, which may be a password.
pub fn expand(text: &str, values: &dyn Values) -> Result<String, ParseError> {
    expand_nested(text, values, 0)
}

/// The text that [`expand`] turns into `value`.
#[must_use]
pub fn escape(value: &str) -> String {
    value.replace('$', "$$")
}

/// All variables that `text` names, also in defaults that are not used.
#[must_use]
pub fn names(mut text: &str) -> Vec<&str> {
    let mut names = Vec::new();

    while let Some((_, after)) = text.split_once('$') {
        if let Some(rest) = after.strip_prefix('$') {
            text = rest;
            continue;
        }
        let (name, rest) = split_name(after.strip_prefix('{').unwrap_or(after));
        if !name.is_empty() {
            names.push(name);
        }
        text = rest;
    }
    names
}

fn expand_nested(mut rest: &str, values: &dyn Values, depth: usize) -> Result<String, ParseError> {
    if depth > MAX_DEPTH {
        return Err(format!("variables are nested more than {MAX_DEPTH} levels deep").into());
    }

    let mut result = String::new();
    while let Some((before, after)) = rest.split_once('$') {
        result.push_str(before);
        let (value, tail) = if let Some(tail) = after.strip_prefix('$') {
            ("$".to_owned(), tail)
        } else if let Some(inner) = after.strip_prefix('{') {
            let end = closing_brace(inner).ok_or_else(invalid)?;
            (expand_braced(&inner[..end], values, depth)?, &inner[end + 1..])
        } else {
            match split_name(after) {
                ("", tail) => ("$".to_owned(), tail),
                (name, tail) => (value_or_empty(name, values), tail),
            }
        };
        values.reserve(value.len())?;
        result.push_str(&value);
        rest = tail;
    }
    Ok(result + rest)
}

fn value_or_empty(name: &str, values: &dyn Values) -> String {
    let value = values.get(name);
    if value.is_none() {
        values.note_unset(name);
    }
    value.unwrap_or_default().to_owned()
}

fn expand_braced(inner: &str, values: &dyn Values, depth: usize) -> Result<String, ParseError> {
    let (name, rest) = split_name(inner);
    if name.is_empty() {
        return Err(invalid());
    }
    if rest.is_empty() {
        return Ok(value_or_empty(name, values));
    }

    let value = values.get(name).filter(|value| !value.is_empty() || !rest.starts_with(':'));
    match (rest.strip_prefix(':').unwrap_or(rest).split_at_checked(1), value) {
        (Some(("-" | "?", _)), Some(value)) => Ok(value.to_owned()),
        (Some(("-", word)), None) | (Some(("+", word)), Some(_)) => expand_nested(word, values, depth + 1),
        (Some(("+", _)), None) => Ok(String::new()),
        (Some(("?", "")), None) => Err(format!(
            "the required variable {name} has no value: set it in the environment, in .env or with `ctl env set`"
        )
        .into()),
        (Some(("?", word)), None) => {
            let hint = expand_nested(word, values, depth + 1)?;
            Err(format!("the required variable {name} has no value: {hint}").into())
        }
        _ => Err(invalid()),
    }
}

fn invalid() -> ParseError {
    "invalid variable: write ${NAME} or ${NAME:-default}, or $$ for a literal $".into()
}

fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return ("", text);
    }
    text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()))
}

/// The index of the brace that closes a variable; the last one if braces do not pair up.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 1_usize;
    let paired = text.bytes().position(|byte| {
        open = open + usize::from(byte == b'{') - usize::from(byte == b'}');
        open == 0
    });
    paired.or_else(|| text.rfind('}'))
}

#[cfg(test)]
mod tests {
    use super::*;

    struct NoValues;

    impl Values for NoValues {
        fn get(&self, _: &str) -> Option<&str> {
            None
        }

        fn reserve(&self, _: usize) -> Result<(), ParseError> {
            Ok(())
        }
    }

    #[test]
    fn names_are_found_in_defaults_and_not_after_an_escape() {
        assert_eq!(names("$A ${B:-${C}x$D} $$E $$$F $1 $"), ["A", "B", "C", "D", "F"]);
    }

    #[test]
    fn an_escaped_value_expands_to_itself() {
        for value in ["", "$", "a$b", "${A}", "$$", "$2b$12$abc"] {
            assert_eq!(expand(&escape(value), &NoValues).unwrap(), value);
        }
    }
}
