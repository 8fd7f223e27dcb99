//! The health check of a container, with Docker's meanings and defaults.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Invalid;

/// The shortest interval, period or timeout that makes sense, as in Docker.
const MIN_DURATION: Duration = Duration::from_millis(1);

/// A health check as somebody asks for it; what is `None` or empty is the image's, else Docker's default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Healthcheck {
    /// `["NONE"]`, `["CMD", program, argument...]` or `["CMD-SHELL", line]`.
    pub test: Vec<String>,
    /// Between the end of one check and the beginning of the next; 30 s.
    pub interval: Option<Duration>,
    /// When a check has failed that has not ended; 30 s.
    pub timeout: Option<Duration>,
    /// So many failures in a row make it unhealthy; 3.
    pub retries: Option<u32>,
    /// How long after its start failures do not count; 0.
    pub start_period: Option<Duration>,
    /// The interval within the start period; 5 s.
    pub start_interval: Option<Duration>,
    /// An unhealthy container is ended, and its restart policy decides what follows.
    pub restart_unhealthy: bool,
}

/// A health check with nothing left open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Time between two checks.
    pub interval: Duration,
    /// A check that runs longer has failed.
    pub timeout: Duration,
    /// Consecutive failures that make the container unhealthy.
    pub retries: u32,
    /// Failures within this time after the start do not count.
    pub start_period: Duration,
    /// Time between two checks within the start period.
    pub start_interval: Duration,
}

impl Healthcheck {
    /// What is asked for here, over what the image has.
    pub fn over(self, image: &Healthcheck) -> Healthcheck {
        let test = if self.test.is_empty() { image.test.clone() } else { self.test };
        Healthcheck {
            test,
            interval: self.interval.or(image.interval),
            timeout: self.timeout.or(image.timeout),
            retries: self.retries.or(image.retries),
            start_period: self.start_period.or(image.start_period),
            start_interval: self.start_interval.or(image.start_interval),
            restart_unhealthy: self.restart_unhealthy,
        }
    }

    /// The check to be made; `None` when there is none.
    pub fn check(&self) -> Option<Check> {
        let command = match self.test.split_first() {
            None => return None,
            Some((kind, rest)) => match kind.as_str() {
                "CMD" => rest.to_vec(),
                "CMD-SHELL" => {
                    ["/bin/sh", "-c"].map(str::to_owned).into_iter().chain(rest.to_vec()).collect()
                }
                _ => return None,
            },
        };
        let given = |value: Option<Duration>, default: u64| {
            value.filter(|value| !value.is_zero()).unwrap_or(Duration::from_secs(default))
        };
        Some(Check {
            command,
            interval: given(self.interval, 30),
            timeout: given(self.timeout, 30),
            retries: self.retries.filter(|retries| *retries > 0).unwrap_or(3),
            start_period: self.start_period.unwrap_or_default(),
            start_interval: given(self.start_interval, 5),
        })
    }

    /// Refuses what cannot be meant.
    pub fn validate(&self) -> Result<(), Invalid> {
        let invalid = |rule: String| Err(Invalid::new("health check", rule));
        match self.test.split_first() {
            None => {}
            Some((kind, rest)) => match (kind.as_str(), rest.len()) {
                ("NONE", 0) | ("CMD", 1..) | ("CMD-SHELL", 1) => {}
                _ => {
                    return invalid(format!("{:?} is not NONE, CMD PROGRAM... or CMD-SHELL LINE", self.test));
                }
            },
        }
        for (name, value) in [
            ("interval", self.interval),
            ("timeout", self.timeout),
            ("start period", self.start_period),
            ("start interval", self.start_interval),
        ] {
            if value.is_some_and(|value| !value.is_zero() && value < MIN_DURATION) {
                return invalid(format!("{name}: at least one millisecond, or 0 for the default"));
            }
        }
        if self.restart_unhealthy && self.check().is_none() {
            return invalid(
                "restarting an unhealthy container needs a health check; add one with --health-cmd"
                    .to_owned(),
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_open_is_the_images_and_then_dockers() {
        let image = Healthcheck {
            test: vec!["CMD-SHELL".into(), "curl localhost".into()],
            retries: Some(7),
            ..Healthcheck::default()
        };
        let asked = Healthcheck { interval: Some(Duration::from_secs(1)), ..Healthcheck::default() };
        let check = asked.over(&image).check().unwrap();
        assert_eq!(check.command, ["/bin/sh", "-c", "curl localhost"]);
        assert_eq!((check.retries, check.interval.as_secs(), check.timeout.as_secs()), (7, 1, 30));
        let none = Healthcheck { test: vec!["NONE".into()], ..Healthcheck::default() };
        assert_eq!(none.over(&image).check(), None);
        assert_eq!(Healthcheck::default().check(), None);
    }

    #[test]
    fn what_cannot_be_meant_is_refused() {
        let test = |words: &[&str]| Healthcheck {
            test: words.iter().map(|word| (*word).to_owned()).collect(),
            ..Healthcheck::default()
        };
        for bad in [&["CMD"][..], &["NONE", "x"], &["CMD-SHELL"], &["CMD-SHELL", "a", "b"], &["true"]] {
            assert!(test(bad).validate().is_err(), "{bad:?}");
        }
        assert!(test(&["CMD", "true"]).validate().is_ok());
        let nothing = Healthcheck { restart_unhealthy: true, ..Healthcheck::default() };
        assert!(nothing.validate().is_err());
    }
}
