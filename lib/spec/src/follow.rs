//! A service that follows its image's tag, and how often the registry is asked: `true`, or `10m`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ParseError;
use crate::settings::Seconds;

const DEFAULT_INTERVAL: Seconds = Seconds(300);

/// Each new digest of the tag is rolled out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Follow {
    /// Between two requests to another registry. A push to the cluster's own is seen at once.
    pub interval: Seconds,
}

impl FromStr for Follow {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let text = text.trim();
        if ["true", "yes", "on"].iter().any(|word| text.eq_ignore_ascii_case(word)) {
            return Ok(Self { interval: DEFAULT_INTERVAL });
        }
        let interval = text.strip_prefix("interval=").unwrap_or(text);
        // `1` could mean "on" as well as every second.
        let has_unit = interval.ends_with(char::is_alphabetic);
        match interval.parse() {
            Ok(interval @ Seconds(1..)) if has_unit => Ok(Self { interval }),
            _ => {
                Err(format!("expected true, off, or an interval from 1s to 7d such as 10m, not {text:.40?}")
                    .into())
            }
        }
    }
}

impl fmt::Display for Follow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.interval.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_a_switch_or_an_interval() {
        for (text, shown) in [("true", "5m"), (" Yes ", "5m"), ("90s", "90s"), ("interval=1h", "1h")] {
            assert_eq!(text.parse::<Follow>().unwrap().to_string(), shown);
        }
        for text in ["", "0s", "1", "latest", "8d"] {
            assert!(text.parse::<Follow>().is_err(), "{text}");
        }
    }
}
