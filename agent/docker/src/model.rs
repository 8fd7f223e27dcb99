//! Parts of Docker's JSON that several requests have.

use std::time::Duration;

use agent_engine::WindowSize;
use serde::Deserialize;

use crate::error::ApiError;

/// A command: a list of arguments, or a single one.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum StringOrList {
    List(Vec<String>),
    One(String),
}

impl Default for StringOrList {
    fn default() -> Self {
        Self::List(Vec::new())
    }
}

impl StringOrList {
    pub(crate) fn into_list(self) -> Vec<String> {
        match self {
            Self::List(words) => words,
            Self::One(word) => vec![word],
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct RestartPolicy {
    name: String,
    maximum_retry_count: u32,
}

impl RestartPolicy {
    /// Whether the request sets a policy.
    pub(crate) fn is_given(&self) -> bool {
        !self.name.is_empty()
    }

    pub(crate) fn read(&self) -> Result<agent_engine::container::restart::RestartPolicy, ApiError> {
        let text = match self.maximum_retry_count {
            0 => self.name.clone(),
            count => format!("{}:{count}", self.name),
        };
        text.parse().map_err(|error| ApiError::BadRequest(format!("restart policy: {error}")))
    }
}

/// `ConsoleSize`, which is rows and columns. Clients without a terminal send zeros.
pub(crate) fn window(size: [u16; 2]) -> Option<WindowSize> {
    let [rows, columns] = size;
    (rows > 0 && columns > 0).then_some(WindowSize { rows, columns })
}

/// The time between the stop signal and `SIGKILL`. -1 seconds is no limit.
pub(crate) fn stop_timeout(seconds: i64) -> Duration {
    match seconds {
        -1 => Duration::MAX,
        seconds => Duration::from_secs(u64::try_from(seconds).unwrap_or(0)),
    }
}

/// `None` for 0 and "", which is how Go writes a value that is not set.
pub(crate) fn given<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}
