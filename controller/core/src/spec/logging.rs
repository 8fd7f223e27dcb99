//! What is kept of what a service's containers write. The controller knows which drivers and options there are, so that
//! a mistake is told at once; values, and a collector's own options, are judged by the agent that makes the container.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The drivers that send nothing away.
const DRIVERS: [&str; 3] = ["local", "json-file", "none"];

/// The drivers that also send lines to a collector.
const COLLECTORS: [&str; 7] = ["awslogs", "fluentd", "gcplogs", "gelf", "journald", "splunk", "syslog"];

/// The options of those that keep something.
const OPTIONS: [&str; 10] = [
    "max-size",
    "max-file",
    "compress",
    "mode",
    "max-buffer-size",
    "labels",
    "labels-regex",
    "env",
    "env-regex",
    "tag",
];

/// The most options.
const MAX_OPTIONS: usize = 32;
/// The most bytes of an option's name.
const MAX_NAME_LEN: usize = 64;
/// The most bytes of one value.
const MAX_VALUE_LEN: usize = 4096;

/// A log driver and its options; empty is the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Logging {
    /// `local`, `json-file`, `none` or a collector; empty means `local`.
    pub driver: String,
    /// Docker's options, by name.
    pub options: BTreeMap<String, String>,
}

impl Logging {
    /// Whether lines also go to a collector.
    pub(super) fn has_collector(&self) -> bool {
        COLLECTORS.contains(&self.driver.as_str())
    }

    /// Whether an option is named after the collector, as `syslog-address` is.
    fn is_of_collector(&self, option: &str) -> bool {
        let own = if self.driver == "gcplogs" { "gcp" } else { &self.driver };
        self.has_collector() && option.len() <= MAX_NAME_LEN && option.split('-').next() == Some(own)
    }

    /// The first rule that is broken.
    pub(super) fn check(&self) -> Result<(), String> {
        if !self.driver.is_empty() && !DRIVERS.contains(&self.driver.as_str()) && !self.has_collector() {
            let all = [DRIVERS.as_slice(), &COLLECTORS].concat().join(", ");
            return Err(format!("unknown log driver {:?}; choose one of {all}", self.driver));
        }
        if self.options.len() > MAX_OPTIONS {
            return Err(format!("must have at most {MAX_OPTIONS} options"));
        }
        for (option, value) in &self.options {
            if self.driver == "none" {
                return Err(format!("the driver none keeps nothing, so it has no option {option:?}"));
            }
            if !OPTIONS.contains(&option.as_str()) && !self.is_of_collector(option) {
                let own = if self.has_collector() { ", and the collector's own" } else { "" };
                return Err(format!(
                    "unknown option {option:?}; valid options are {}{own}",
                    OPTIONS.join(", ")
                ));
            }
            if value.len() > MAX_VALUE_LEN || value.contains('\0') {
                return Err(format!("{option} must be at most {MAX_VALUE_LEN} bytes without a zero byte"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(driver: &str, option: &str) -> Result<(), String> {
        let options = [(option.to_owned(), "1".to_owned())].into_iter().filter(|(name, _)| !name.is_empty());
        Logging { driver: driver.to_owned(), options: options.collect() }.check()
    }

    #[test]
    fn a_driver_or_option_that_no_agent_has_is_refused() {
        for (driver, option) in
            [("", ""), ("none", ""), ("local", "max-size"), ("", "tag"), ("json-file", "compress")]
        {
            assert_eq!(check(driver, option), Ok(()));
        }
        assert_eq!(check("syslog", "syslog-address").and(check("gcplogs", "gcp-project")), Ok(()));
        assert!(check("gelf", "syslog-address").is_err() && check("local", "local-address").is_err());
        assert!(check("logentries", "").is_err_and(|rule| rule.contains("json-file")));
        assert!(check("none", "max-size").is_err_and(|rule| rule.contains("keeps nothing")));
        assert!(check("local", "max-sise").is_err_and(|rule| rule.contains("max-size")));
        let long = Logging { options: [("tag".to_owned(), "x".repeat(5_000))].into(), ..Logging::default() };
        assert!(long.check().is_err());
    }
}
