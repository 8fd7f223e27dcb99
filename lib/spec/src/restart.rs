//! The restart policy of a container, in Docker's notation.

use std::num::NonZeroU32;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// When a container that has exited is restarted: `--restart`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartPolicy {
    /// Never.
    #[default]
    No,
    /// After an exit code other than 0.
    OnFailure {
        /// So many times in a row at most; without it there is no limit.
        max: Option<NonZeroU32>,
    },
    /// Always; one stopped by hand comes back when the agent or the host does.
    Always,
    /// Always; one stopped by hand stays stopped until it is started by hand.
    UnlessStopped,
}

/// A text that names no policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a restart policy: use no, on-failure, on-failure:TIMES, always or unless-stopped")]
pub struct NoPolicy(String);

impl FromStr for RestartPolicy {
    type Err = NoPolicy;

    /// Docker's notation; an empty text is `no`.
    fn from_str(text: &str) -> Result<Self, NoPolicy> {
        let unknown = || NoPolicy(text.to_owned());
        match text.split_once(':') {
            None => match text {
                "" | "no" => Ok(Self::No),
                "on-failure" => Ok(Self::OnFailure { max: None }),
                "always" => Ok(Self::Always),
                "unless-stopped" => Ok(Self::UnlessStopped),
                _ => Err(unknown()),
            },
            // 0 is "no limit", as with Docker.
            Some(("on-failure", times)) if times.bytes().all(|byte| byte.is_ascii_digit()) => {
                let times = times.parse().map_err(|_| unknown())?;
                Ok(Self::OnFailure { max: NonZeroU32::new(times) })
            }
            Some(_) => Err(unknown()),
        }
    }
}

impl std::fmt::Display for RestartPolicy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::No => f.write_str("no"),
            Self::OnFailure { max: None } => f.write_str("on-failure"),
            Self::OnFailure { max: Some(max) } => write!(f, "on-failure:{max}"),
            Self::Always => f.write_str("always"),
            Self::UnlessStopped => f.write_str("unless-stopped"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dockers_notation_is_understood_and_nothing_else() {
        let parse = |text: &str| text.parse::<RestartPolicy>();
        assert_eq!(parse(""), Ok(RestartPolicy::No));
        assert_eq!(parse("on-failure:0"), Ok(RestartPolicy::OnFailure { max: None }));
        assert_eq!(parse("on-failure:3"), Ok(RestartPolicy::OnFailure { max: NonZeroU32::new(3) }));
        for text in [
            "never",
            "on-failure:",
            "on-failure:-1",
            "on-failure:x",
            "always:3",
            "no:1",
            "on-failure:99999999999",
        ] {
            let refused = parse(text).unwrap_err().to_string();
            assert!(refused.contains(text) && refused.contains("unless-stopped"), "{refused}");
        }
    }
}
