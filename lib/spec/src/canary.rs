//! How many tasks try a new revision before the others get it, and who decides: `2`, or `2,max-error-rate=5%`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ParseError;
use crate::settings::{self, Amount, Seconds, Settings};

/// The keys of a policy.
pub const KEYS: [&str; 4] = ["replicas", "max-error-rate", "min-requests", "duration"];
const MIN_REQUESTS: u32 = 20;
const DURATION: Seconds = Seconds(60);

/// A canary policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Canary {
    /// An update stops after so many replicas.
    pub replicas: u32,
    /// `None`: it waits until a user promotes it or rolls it back.
    pub analysis: Option<Analysis>,
}

/// Promotes a canary or rolls it back, by the requests that routers have sent to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Analysis {
    /// The percentage of them that may fail.
    pub max_error_percent: Amount,
    /// Nothing is decided with fewer.
    pub min_requests: u32,
    /// It is promoted no sooner than this.
    pub duration: Seconds,
}

impl FromStr for Canary {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let starts_with_count = text.split(',').next().is_some_and(|first| !first.contains('='));
        let key = if starts_with_count { "replicas=" } else { "" };
        let settings = Settings::read(&format!("{key}{text}"), &KEYS)?;
        let replicas = settings.get("replicas", settings::count)?.unwrap_or(1);
        if replicas == 0 {
            return Err("replicas must be at least 1".into());
        }
        let analysis = match settings.get("max-error-rate", percent)? {
            Some(max_error_percent) => Some(Analysis {
                max_error_percent,
                min_requests: settings.get("min-requests", settings::count)?.unwrap_or(MIN_REQUESTS),
                duration: settings.get("duration", str::parse)?.unwrap_or(DURATION),
            }),
            None if settings.has("min-requests") || settings.has("duration") => {
                return Err("min-requests and duration need a limit such as max-error-rate=5%".into());
            }
            None => None,
        };
        Ok(Self { replicas, analysis })
    }
}

/// The sign is required, because 0.5 could mean a half or half a percent.
fn percent(text: &str) -> Result<Amount, ParseError> {
    let number = text.strip_suffix('%').or((text == "0").then_some(text));
    let percent = number.and_then(|number| number.trim_end().parse::<Amount>().ok());
    percent
        .filter(|percent| percent.get() <= 100.0)
        .ok_or_else(|| format!("expected a percentage from 0% to 100%, not {text:?}").into())
}

impl fmt::Display for Canary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.replicas)?;
        let Some(Analysis { max_error_percent, min_requests, duration }) = self.analysis else {
            return Ok(());
        };
        write!(f, ",max-error-rate={max_error_percent}%,min-requests={min_requests},duration={duration}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_a_count_and_an_optional_error_rate() {
        let shown = |text: &str| text.parse::<Canary>().map(|canary| canary.to_string());
        let full = "1,max-error-rate=0.5%,min-requests=20,duration=1m";
        assert_eq!(shown("replicas=2").unwrap(), "2");
        assert_eq!(shown("max_error_rate=0.5%").unwrap(), full);
        assert_eq!(shown(full).unwrap(), full);
        for wrong in ["", "10%", "-1", "1,max-error-rate=0.5", "1,max-error-rate=101%", "1,duration=1m"] {
            assert!(shown(wrong).is_err(), "{wrong}");
        }
    }
}
