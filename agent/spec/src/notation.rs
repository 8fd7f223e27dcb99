//! How sizes, durations, CPUs and lists of fields are written, as Docker's users know it. An error says what is
//! expected; the caller adds which option it was.

use std::time::Duration;

/// Reads a size such as `512m`, `1g`, `64MiB` or plain bytes. Units are powers of 1024.
pub fn size(text: &str) -> Result<u64, String> {
    let wrong = || format!("{text:?} is not a size; expected for example 64m or 2g");
    let lower = text.to_ascii_lowercase();
    let (number, unit) = lower.split_at(lower.find(|c: char| !c.is_ascii_digit()).unwrap_or(lower.len()));
    let shift = match unit.strip_suffix('b').unwrap_or(unit) {
        "" => 0,
        "k" | "ki" => 10,
        "m" | "mi" => 20,
        "g" | "gi" => 30,
        "t" | "ti" => 40,
        "p" | "pi" => 50,
        _ => return Err(wrong()),
    };
    let count: u64 = number.parse().map_err(|_| wrong())?;
    count.checked_mul(1 << shift).ok_or_else(|| format!("{text} is too large"))
}

/// Reads a size, or -1 for no limit.
pub fn size_or_unlimited(text: &str) -> Result<i64, String> {
    if text == "-1" {
        return Ok(-1);
    }
    i64::try_from(size(text)?).map_err(|_| format!("{text} is too large"))
}

/// Reads a time as Docker writes it: numbers with units, one after the other.
pub fn duration(text: &str) -> Result<Duration, String> {
    let wrong = || format!("{text:?} is not a duration; expected for example 30s, 500ms or 1m30s");
    let (mut rest, mut nanoseconds) = (text, 0_u64);
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit()).ok_or_else(wrong)?;
        let (number, tail) = rest.split_at(digits);
        let unit = &tail[..tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len())];
        let scale: u64 = match unit {
            "ns" => 1,
            "us" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            _ => return Err(wrong()),
        };
        let number: u64 = number.parse().map_err(|_| wrong())?;
        let part = number.checked_mul(scale).ok_or_else(wrong)?;
        nanoseconds = nanoseconds.checked_add(part).ok_or_else(wrong)?;
        rest = &tail[unit.len()..];
    }
    if text.is_empty() { Err(wrong()) } else { Ok(Duration::from_nanos(nanoseconds)) }
}

/// Reads a number of cores such as `0.5` into billionths of a core.
///
/// # Errors
/// When it is not a number between 0.001 and 100,000.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range was just checked")]
pub fn cpus(text: &str) -> Result<u64, String> {
    match text.parse::<f64>() {
        Ok(cores) if (0.001..=100_000.0).contains(&cores) => Ok((cores * 1e9).round() as u64),
        _ => Err(format!("{text:?} is not a number of cores; expected for example 0.5 or 2")),
    }
}

/// The fields of a line: a field in double quotes may have commas, and two quotes for one.
pub fn fields(text: &str) -> Result<Vec<String>, String> {
    let mut fields = vec![String::new()];
    let mut quoted = false;
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        let Some(field) = fields.last_mut() else { break };
        match letter {
            '"' if quoted && letters.peek() == Some(&'"') => {
                letters.next();
                field.push('"');
            }
            '"' if quoted => quoted = false,
            '"' if field.is_empty() => quoted = true,
            '"' => return Err(format!("bare '\"' in {text:?}: quote the whole field")),
            ',' if !quoted => fields.push(String::new()),
            other => field.push(other),
        }
    }
    if quoted { Err(format!("a '\"' without its end in {text:?}")) } else { Ok(fields) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_binary_units() {
        let cases = [("1024", 1024), ("64m", 64 << 20), ("2GiB", 2 << 30), ("1k", 1024)];
        for (text, expected) in cases {
            assert_eq!(size(text), Ok(expected));
        }
        for text in ["", "m", "-1", "1x", "99999999999999999999", "99999999t"] {
            assert!(size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn cores_are_billionths() {
        assert_eq!(cpus("0.5"), Ok(500_000_000));
        for text in ["0", "-1", "nan", "inf", "x"] {
            assert!(cpus(text).is_err(), "{text}");
        }
    }

    #[test]
    fn times_are_numbers_with_units() {
        let time = |text: &str| duration(text).map(|time| time.as_millis());
        assert_eq!(time("30s"), Ok(30_000));
        assert_eq!(time("1m30s5ms"), Ok(90_005));
        assert_eq!(time("0s"), Ok(0));
        for bad in ["", "5", "s", "5x", "-1s", "1.5s", "99999999999999h"] {
            assert!(time(bad).is_err(), "{bad}");
        }
    }
}
