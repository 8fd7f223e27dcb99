//! Sizes, durations and numbers as Compose holds and prints them: signed integers, in Go's formats.

use container_spec::notation;

/// Bytes of `512m`, `1.5 GB` or `-1`.
pub(crate) fn size(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| notation::size(text).ok()?.try_into().ok())
}

/// Nanoseconds of `1m30s`, `1.5s` or `2d`.
pub(crate) fn duration(text: &str) -> Option<i64> {
    notation::duration(text).ok()?.as_nanos().try_into().ok()
}

/// `1h0m0s`, `1m30s`, `1.5s`, `500ms`.
pub(crate) fn show_duration(nanoseconds: i64) -> String {
    const SECOND: i64 = 1_000_000_000;
    let decimal = |value: i64, digits: u32| {
        let unit = 10_i64.pow(digits);
        let width = digits as usize;
        let text = format!("{}.{:0width$}", value / unit, value % unit);
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    };
    let minutes = nanoseconds / (60 * SECOND);
    let seconds = decimal(nanoseconds % (60 * SECOND), 9);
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
