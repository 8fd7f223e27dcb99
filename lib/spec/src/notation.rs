//! How sizes, durations, CPUs and lists of fields are written, as Docker's users know it. An error says what is
//! expected; the caller adds which option it was.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::ParseError;

/// In nanoseconds.
const SECOND: u64 = 1_000_000_000;

/// Reads a size such as `512m`, `1.5g`, `64 MiB` or plain bytes. Units are powers of 1024.
pub fn size(text: &str) -> Result<u64, ParseError> {
    size_in(text, 1024)
}

/// Reads a size whose `k`, `m` and `g` are powers of 1000, as Docker has it for log files. `MiB` is still binary.
pub fn decimal_size(text: &str) -> Result<u64, ParseError> {
    size_in(text, 1000)
}

fn size_in(text: &str, kilo: u64) -> Result<u64, ParseError> {
    let wrong = || format!("{text:?} is not a size; expected for example 64m or 1.5g");
    let lower = text.to_ascii_lowercase();
    let (number, unit) = split_number(&lower).ok_or_else(wrong)?;
    let unit = unit.strip_prefix(' ').unwrap_or(unit);
    let unit = unit.strip_suffix('b').unwrap_or(unit);
    let (prefix, base) = unit.strip_suffix('i').map_or((unit, kilo), |prefix| (prefix, 1024));
    let power = match prefix {
        "" if unit.is_empty() => 0,
        "k" => 1,
        "m" => 2,
        "g" => 3,
        "t" => 4,
        "p" => 5,
        _ => return Err(wrong().into()),
    };
    scaled(number, base.pow(power)).ok_or_else(|| format!("{text} is too large").into())
}

/// Reads a size, or -1 for no limit.
pub fn size_or_unlimited(text: &str) -> Result<i64, ParseError> {
    if text == "-1" {
        return Ok(-1);
    }
    i64::try_from(size(text)?).map_err(|_| format!("{text} is too large").into())
}

/// Reads a duration such as `30s`, `1.5s`, `1m30s` or `2d`. Only `0` needs no unit.
pub fn duration(text: &str) -> Result<Duration, ParseError> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let wrong = || format!("{text:?} is not a duration; expected for example 30s, 500ms or 1m30s");
    let mut rest = text;
    let mut nanoseconds = 0_u64;
    loop {
        let (number, tail) = split_number(rest).ok_or_else(wrong)?;
        let (unit, tail) = tail.split_at(tail.find(is_of_number).unwrap_or(tail.len()));
        let scale = match unit {
            "ns" => 1,
            // The micro sign, and the Greek letter that looks the same.
            "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
            "ms" => 1_000_000,
            "s" => SECOND,
            "m" => 60 * SECOND,
            "h" => 3_600 * SECOND,
            "d" => 86_400 * SECOND,
            "w" => 7 * 86_400 * SECOND,
            _ => return Err(wrong().into()),
        };
        let sum = scaled(number, scale).and_then(|part| nanoseconds.checked_add(part));
        nanoseconds = sum.ok_or_else(|| format!("{text} is too long"))?;
        if tail.is_empty() {
            return Ok(Duration::from_nanos(nanoseconds));
        }
        rest = tail;
    }
}

/// Reads a number of seconds, or a [`duration`], which is rounded up to whole seconds.
pub fn seconds<N: TryFrom<u64>>(text: &str) -> Result<N, ParseError> {
    let of_duration = |_| duration(text).map(|time| time.as_secs() + u64::from(time.subsec_nanos() > 0));
    let count: u64 = text.parse().or_else(of_duration)?;
    N::try_from(count).map_err(|_| format!("{text} is too long").into())
}

/// Reads [`seconds`] that must be in a range.
pub fn seconds_in<N: TryFrom<u64>>(text: &str, range: RangeInclusive<u64>) -> Result<N, ParseError> {
    match seconds::<u64>(text)? {
        count if count < *range.start() => Err(format!("must be at least {}s", range.start()).into()),
        count if count > *range.end() => Err(format!("must be at most {}s", range.end()).into()),
        _ => seconds(text),
    }
}

fn is_of_number(letter: char) -> bool {
    letter.is_ascii_digit() || letter == '.'
}

/// The decimal number that a text starts with, and the rest.
fn split_number(text: &str) -> Option<(&str, &str)> {
    let (number, rest) = text.split_at(text.find(|letter| !is_of_number(letter)).unwrap_or(text.len()));
    let points = number.matches('.').count();
    (points <= 1 && number.len() > points).then_some((number, rest))
}

/// A decimal number times `unit`, rounded down; `None` if that overflows.
fn scaled(number: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    let part = fraction.bytes().rev().fold(0, |part, digit| (u64::from(digit - b'0') * unit + part) / 10);
    whole.checked_mul(unit)?.checked_add(part)
}

/// Reads a number of cores such as `0.5` into billionths of a core.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range was just checked")]
pub fn cpus(text: &str) -> Result<u64, ParseError> {
    match text.parse::<f64>() {
        Ok(cores) if (0.001..=100_000.0).contains(&cores) => Ok((cores * 1e9).round() as u64),
        _ => Err(format!("{text:?} is not a number of cores; expected for example 0.5 or 2").into()),
    }
}

/// The fields of a line: a field in double quotes may have commas, and two quotes for one.
pub fn fields(text: &str) -> Result<Vec<String>, ParseError> {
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
            '"' => return Err(format!("bare '\"' in {text:?}: quote the whole field").into()),
            ',' if !quoted => fields.push(String::new()),
            other => field.push(other),
        }
    }
    if quoted { Err(format!("a '\"' without its end in {text:?}").into()) } else { Ok(fields) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_binary_units() {
        for (text, expected) in [
            ("1024", 1024),
            ("64m", 64 << 20),
            ("2GiB", 2 << 30),
            ("1k", 1024),
            ("1.5g", 3 << 29),
            ("1.5 GB", 3 << 29),
            (".5k", 512),
            ("0.1k", 102),
            ("0.99999999999999999999999999999999999999999p", (1 << 50) - 1),
        ] {
            assert_eq!(size(text), Ok(expected), "{text}");
        }
        for text in
            ["", "m", ".", "-1", "1x", "1i", "1,5g", "1.2.3g", "1e3", "99999999999999999999", "99999999t"]
        {
            assert!(size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn log_files_have_decimal_units() {
        assert_eq!(decimal_size("1.5m"), Ok(1_500_000));
        assert_eq!(decimal_size("4KiB"), Ok(4096));
    }

    #[test]
    fn cores_are_billionths() {
        assert_eq!(cpus("0.5"), Ok(500_000_000));
        for text in ["0", "-1", "nan", "inf", "x"] {
            assert!(cpus(text).is_err(), "{text}");
        }
    }

    #[test]
    fn seconds_are_a_number_or_a_duration() {
        for (text, expected) in [("0", 0), ("90", 90), ("90s", 90), ("1m30s", 90), ("1ms", 1)] {
            assert_eq!(seconds::<u32>(text), Ok(expected), "{text}");
        }
        for text in ["", "-1", "1.5", "5x", "4294967296", "9999w"] {
            assert!(seconds::<u32>(text).is_err(), "{text}");
        }
        assert_eq!(seconds(&u64::MAX.to_string()), Ok(u64::MAX));
        let within_an_hour = ["0", "1h", "61m"].map(|text| seconds_in::<u32>(text, 1..=3600).ok());
        assert_eq!(within_an_hour, [None, Some(3600), None]);
    }

    #[test]
    fn times_are_numbers_with_units() {
        let time = |text: &str| duration(text).map(|time| time.as_millis());
        assert_eq!(time("30s"), Ok(30_000));
        assert_eq!(time("1m30s5ms"), Ok(90_005));
        assert_eq!(time("0s"), Ok(0));
        assert_eq!(time("0"), Ok(0));
        assert_eq!(time("1.5s"), Ok(1_500));
        assert_eq!(time(".5m1000\u{b5}s"), Ok(30_001));
        assert_eq!(time("1w1d"), Ok(8 * 86_400_000));
        for bad in ["", "5", "s", ".s", "5x", "-1s", "1,5s", "1m30", "1.2.3s", "99999999999999h"] {
            assert!(time(bad).is_err(), "{bad}");
        }
    }
}
