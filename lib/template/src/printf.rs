//! `printf` as Go has it, for what templates are about: texts, numbers and truths. Deliberately absent: verbs for
//! floating point beyond `%f`, and `*` for a width.

use serde_json::Value;

/// So wide may one value be.
const WIDEST: usize = 1_000;

/// A verb and what stands between it and its `%`.
#[derive(Default)]
struct Verb {
    is_left: bool,
    has_zeros: bool,
    width: usize,
    precision: Option<usize>,
}

/// Puts values into the places that a format has for them.
pub(crate) fn printf(format: &str, values: &[Value]) -> Result<String, String> {
    let mut out = String::new();
    let mut rest = format;
    let mut values = values.iter();
    while let Some((before, behind)) = rest.split_once('%') {
        out.push_str(before);
        let (verb, letter, behind) = verb(behind)?;
        rest = behind;
        if letter == '%' {
            out.push('%');
            continue;
        }
        let value = values.next().ok_or_else(|| format!("printf {format:?} has no value for %{letter}"))?;
        verb.print(&shown(letter, value, verb.precision)?, &mut out);
    }
    out.push_str(rest);
    match values.next() {
        None => Ok(out),
        Some(value) => Err(format!("printf {format:?} has no verb for the extra argument {}", text(value))),
    }
}

fn verb(text: &str) -> Result<(Verb, char, &str), String> {
    let mut verb = Verb::default();
    let flags = text.len() - text.trim_start_matches(['-', '0', '+', ' ', '#']).len();
    verb.is_left = text[..flags].contains('-');
    verb.has_zeros = text[..flags].contains('0');
    let (width, rest) = number(&text[flags..])?;
    verb.width = width.unwrap_or(0);
    let rest = match rest.strip_prefix('.') {
        None => rest,
        Some(rest) => {
            let (precision, rest) = number(rest)?;
            verb.precision = Some(precision.unwrap_or(0));
            rest
        }
    };
    let letter = rest.chars().next().ok_or("printf has a % without its verb, such as %s")?;
    Ok((verb, letter, &rest[letter.len_utf8()..]))
}

fn number(text: &str) -> Result<(Option<usize>, &str), String> {
    let (digits, rest) =
        text.split_at(text.len() - text.trim_start_matches(|c: char| c.is_ascii_digit()).len());
    if digits.is_empty() {
        return Ok((None, rest));
    }
    let number = digits.parse().ok().filter(|number| *number <= WIDEST);
    Ok((Some(number.ok_or_else(|| format!("printf prints at most {WIDEST} characters of a value"))?), rest))
}

fn shown(letter: char, value: &Value, precision: Option<usize>) -> Result<String, String> {
    let plain = text(value);
    let wrong = || format!("printf cannot print {plain} as %{letter}");
    match letter {
        's' | 'v' => Ok(plain.chars().take(precision.unwrap_or(usize::MAX)).collect()),
        'q' => Ok(Value::String(plain).to_string()),
        't' => value.is_boolean().then(|| plain.clone()).ok_or_else(wrong),
        // A number that came as a text, as slots do, is one.
        'd' => plain.parse::<i64>().map(|number| number.to_string()).map_err(|_| wrong()),
        'x' => plain.parse::<u64>().map(|number| format!("{number:x}")).map_err(|_| wrong()),
        'f' => {
            let number: f64 = plain.parse().map_err(|_| wrong())?;
            Ok(format!("{number:.*}", precision.unwrap_or(6)))
        }
        _ => Err(format!("printf does not support %{letter}; use %s %v %q %t %d %x %f")),
    }
}

impl Verb {
    fn print(&self, shown: &str, out: &mut String) {
        let missing = self.width.saturating_sub(shown.chars().count());
        match (self.is_left, self.has_zeros, shown.strip_prefix('-')) {
            (true, ..) => out.extend([shown, &" ".repeat(missing)]),
            (false, true, Some(digits)) => out.extend(["-", &"0".repeat(missing), digits]),
            (false, true, None) => out.extend([&"0".repeat(missing), shown]),
            (false, false, _) => out.extend([&" ".repeat(missing), shown]),
        }
    }
}

/// A value as Go prints it.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Null => "<no value>".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => format!("[{}]", items.iter().map(text).collect::<Vec<_>>().join(" ")),
        Value::Object(fields) => {
            let fields = fields.iter().map(|(key, value)| format!("{key}:{}", text(value)));
            format!("map[{}]", fields.collect::<Vec<_>>().join(" "))
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_are_printed_as_go_prints_them() {
        for (format, values, expected) in [
            ("%s-%02d %%", json!(["db", "3"]), "db-03 %"),
            ("[%5s|%-5s|%.2s]", json!(["ab", "ab", "abc"]), "[   ab|ab   |ab]"),
            ("%q %v %t %x", json!(["a\"b", [1, 2], true, 255]), r#""a\"b" [1 2] true ff"#),
            ("%05d %.2f é", json!([-42, 1.5]), "-0042 1.50 é"),
        ] {
            assert_eq!(printf(format, values.as_array().unwrap()).as_deref(), Ok(expected), "{format}");
        }
    }

    #[test]
    fn a_format_that_does_not_fit_is_an_error() {
        for (format, values, said) in [
            ("%s", json!([]), "printf \"%s\" has no value for %s"),
            ("a", json!(["b"]), "printf \"a\" has no verb for the extra argument b"),
            ("%d", json!(["b"]), "printf cannot print b as %d"),
            ("%é", json!(["b"]), "printf does not support %é; use %s %v %q %t %d %x %f"),
            ("100%", json!([]), "printf has a % without its verb, such as %s"),
            ("%99999999999999999999s", json!([1]), "printf prints at most 1000 characters of a value"),
        ] {
            assert_eq!(printf(format, values.as_array().unwrap()), Err(said.to_owned()), "{format}");
        }
    }
}
