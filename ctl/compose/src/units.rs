//! Sizes, durations and numbers as Compose reads and prints them. Unlike the flags of `ctl`, they may have fractions.

use container_spec::notation;

/// Bytes of `512m`, `1.5 GB` or `-1`.
pub(crate) fn size(text: &str) -> Option<i64> {
    if let Ok(bytes) = text.parse() {
        return Some(bytes);
    }
    let (number, unit) = split_number(text);
    let unit = notation::size(&format!("1{}", unit.strip_prefix(' ').unwrap_or(unit))).ok()?;
    scaled(number, unit.into())
}

/// Nanoseconds of `1m30s`, `1.5s` or `2d`.
pub(crate) fn duration(text: &str) -> Option<i64> {
    if text == "0" {
        return Some(0);
    }
    let (mut rest, mut total) = (text, 0_i64);
    loop {
        let (number, tail) = split_number(rest);
        let (unit, tail) = tail.split_at(tail.find(is_of_number).unwrap_or(tail.len()));
        let unit = match unit {
            "w" => "168h".to_owned(),
            "d" => "24h".to_owned(),
            "µs" | "μs" => "1us".to_owned(),
            unit => format!("1{unit}"),
        };
        total = total.checked_add(scaled(number, notation::duration(&unit).ok()?.as_nanos())?)?;
        if tail.is_empty() {
            return Some(total);
        }
        rest = tail;
    }
}

fn is_of_number(letter: char) -> bool {
    letter.is_ascii_digit() || letter == '.'
}

fn split_number(text: &str) -> (&str, &str) {
    text.split_at(text.find(|letter| !is_of_number(letter)).unwrap_or(text.len()))
}

/// A decimal number times `unit`, rounded down.
fn scaled(number: &str, unit: u128) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    (digits.checked_mul(unit)? / divisor).try_into().ok()
}

/// `1h0m0s`, `1m30s`, `1.5s`, `500ms`.
pub(crate) fn show_duration(nanoseconds: i64) -> String {
    const SECOND: i64 = 1_000_000_000;
    let decimal = |value: i64, digits: u32| {
        let (unit, width) = (10_i64.pow(digits), digits as usize);
        let text = format!("{}.{:0width$}", value / unit, value % unit);
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    };
    let (minutes, seconds) = (nanoseconds / (60 * SECOND), decimal(nanoseconds % (60 * SECOND), 9));
    match nanoseconds {
        1..1_000 => format!("{nanoseconds}ns"),
        1_000..1_000_000 => format!("{}µs", decimal(nanoseconds, 3)),
        1_000_000..SECOND => format!("{}ms", decimal(nanoseconds, 6)),
        _ if minutes == 0 => format!("{seconds}s"),
        _ if minutes < 60 => format!("{minutes}m{seconds}s"),
        _ => format!("{}h{}m{seconds}s", minutes / 60, minutes % 60),
    }
}

/// `1.5`, `1000`, `1e-05`, `1e+21`.
pub(crate) fn show_float(number: f64) -> String {
    let scientific = format!("{number:e}");
    match scientific.split_once('e').and_then(|(digits, power)| Some((digits, power.parse::<i32>().ok()?))) {
        Some((digits, power)) if !(-4..21).contains(&power) => format!("{digits}e{power:+03}"),
        _ => number.to_string(),
    }
}
