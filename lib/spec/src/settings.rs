//! Lists of `KEY=VALUE` and their values, as policies for autoscaling and canaries are written.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{ParseError, notation};

/// Stands in place of a policy to remove it.
pub const OFF: &str = "off";
const MAX_SETTING_BYTES: usize = 256;
const MAX_AMOUNT: f64 = 1e12;
const MAX_SECONDS: u64 = 7 * 86_400;

/// Reads a policy; `None` for [`OFF`] and its synonyms.
pub fn unless_off<T: FromStr>(text: &str) -> Result<Option<T>, T::Err> {
    let is_off = [OFF, "none", "no", "false", "0"].iter().any(|word| text.trim().eq_ignore_ascii_case(word));
    (!is_off).then(|| text.parse()).transpose()
}

/// Values by their keys.
pub(crate) struct Settings(BTreeMap<String, String>);

impl Settings {
    /// Keys may be in any case, and have `_` for `-`.
    pub(crate) fn read(text: &str, keys: &[&str]) -> Result<Self, ParseError> {
        let mut settings = BTreeMap::new();
        for setting in text.split(',').map(str::trim).filter(|setting| !setting.is_empty()) {
            if setting.len() > MAX_SETTING_BYTES {
                return Err(format!("a setting may have at most {MAX_SETTING_BYTES} bytes").into());
            }
            let Some((key, value)) = setting.split_once('=').filter(|(_, value)| !value.is_empty()) else {
                return Err(format!("expected KEY=VALUE between commas, not {setting:?}").into());
            };
            let key = key.trim().to_ascii_lowercase().replace('_', "-");
            if !keys.contains(&key.as_str()) {
                return Err(format!("unknown key {key:?}; choose from {}", keys.join(", ")).into());
            }
            if settings.insert(key.clone(), value.trim().to_owned()).is_some() {
                return Err(format!("{key} is given twice").into());
            }
        }
        Ok(Self(settings))
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    pub(crate) fn get<T>(
        &self,
        key: &str,
        read: impl Fn(&str) -> Result<T, ParseError>,
    ) -> Result<Option<T>, ParseError> {
        self.0
            .get(key)
            .map(|value| read(value).map_err(|why| format!("{key}: {why}")))
            .transpose()
            .map_err(Into::into)
    }
}

pub(crate) fn count(text: &str) -> Result<u32, ParseError> {
    text.parse().map_err(|_| format!("expected a whole number, not {text:?}").into())
}

/// A number that is not negative, stored in thousandths so that policies compare exactly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount(u64);

impl Amount {
    /// The number.
    pub fn get(self) -> f64 {
        self.0 as f64 / 1000.0
    }
}

impl FromStr for Amount {
    type Err = ParseError;

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range was just checked")]
    fn from_str(text: &str) -> Result<Self, ParseError> {
        match text.parse::<f64>() {
            Ok(number) if (0.0..=MAX_AMOUNT).contains(&number) => Ok(Self((number * 1000.0).round() as u64)),
            _ => Err(format!("expected a number such as 50 or 0.5, not {text:?}").into()),
        }
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(f)
    }
}

/// A duration in whole seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Seconds(pub u64);

impl Seconds {
    /// The duration.
    pub fn get(self) -> Duration {
        Duration::from_secs(self.0)
    }
}

impl FromStr for Seconds {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let time = notation::duration(text)?;
        let seconds = time.as_secs() + u64::from(time.subsec_nanos() > 0);
        if seconds <= MAX_SECONDS { Ok(Self(seconds)) } else { Err("must be at most 7d".into()) }
    }
}

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            seconds @ 1.. if seconds.is_multiple_of(3600) => write!(f, "{}h", seconds / 3600),
            seconds @ 1.. if seconds.is_multiple_of(60) => write!(f, "{}m", seconds / 60),
            seconds => write!(f, "{seconds}s"),
        }
    }
}
