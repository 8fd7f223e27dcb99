//! Timestamps as Docker writes and reads them.

/// Milliseconds since 1970 in RFC 3339. 0 means never, which Docker writes as Go's zero time.
pub(crate) fn rfc3339(at_ms: u64) -> String {
    let moment = i64::try_from(at_ms).ok().filter(|ms| *ms > 0).map(jiff::Timestamp::from_millisecond);
    match moment {
        Some(Ok(moment)) => moment.to_string(),
        _ => "0001-01-01T00:00:00Z".to_owned(),
    }
}

/// Nanoseconds since 1970 in RFC 3339, always with nine fractional digits.
pub(crate) fn rfc3339_nano(time_ns: u64) -> String {
    let time = jiff::Timestamp::from_nanosecond(time_ns.into()).unwrap_or_default();
    format!("{time:.9}")
}

/// Parses seconds since 1970, an RFC 3339 time, or a duration before now, into milliseconds since 1970.
pub(crate) fn parse_ms(text: &str) -> Result<u64, String> {
    let wrong = || "expected a duration (24h), a timestamp, or seconds since 1970".to_owned();
    let ms = |moment: i64| u64::try_from(moment).map_err(|_| wrong());
    if let Ok(seconds) = text.parse::<f64>() {
        // Digits beyond milliseconds are dropped.
        return jiff::Timestamp::from_duration(
            jiff::SignedDuration::try_from_secs_f64(seconds).map_err(|_| wrong())?,
        )
        .map_err(|_| wrong())
        .and_then(|moment| ms(moment.as_millisecond()));
    }
    if let Ok(moment) = text.parse::<jiff::Timestamp>() {
        return ms(moment.as_millisecond());
    }
    let ago: jiff::SignedDuration = text.parse().map_err(|_| wrong())?;
    let moment = jiff::Timestamp::now().checked_sub(ago).map_err(|_| wrong())?;
    ms(moment.as_millisecond())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_seconds_times_or_how_long_ago() {
        assert_eq!(parse_ms("1700000000").unwrap(), 1_700_000_000_000);
        assert_eq!(parse_ms("1700000000.5").unwrap(), 1_700_000_000_500);
        assert_eq!(parse_ms("2023-11-14T22:13:20Z").unwrap(), 1_700_000_000_000);
        let yesterday = || u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap() - 86_400_000;
        let earliest = yesterday();
        let parsed = parse_ms("24h").unwrap();
        assert!((earliest..=yesterday()).contains(&parsed));
        for text in ["soon", "-5", "", "1e300", "NaN"] {
            assert!(parse_ms(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_that_has_not_come_is_go_s_zero_time() {
        assert_eq!(rfc3339(1_700_000_000_250), "2023-11-14T22:13:20.25Z");
        assert_eq!(rfc3339(0), "0001-01-01T00:00:00Z");
        assert_eq!(rfc3339(u64::MAX), "0001-01-01T00:00:00Z");
    }
}
