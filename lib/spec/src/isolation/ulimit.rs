//! Limits of processes, by the names of `ulimit`.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Invalid, ParseError};

/// One limit. -1 is "unlimited".
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    /// `nofile`, `nproc`, ...
    pub name: String,
    /// What the program starts with.
    pub soft: i64,
    /// What it may raise that to.
    pub hard: i64,
}

impl Ulimit {
    /// The limits there are.
    pub const NAMES: [&str; 15] = [
        "core",
        "cpu",
        "data",
        "fsize",
        "locks",
        "memlock",
        "msgqueue",
        "nice",
        "nofile",
        "nproc",
        "rss",
        "rtprio",
        "rttime",
        "sigpending",
        "stack",
    ];

    pub(super) fn validate(&self) -> Result<(), Invalid> {
        let Self { name, soft, hard } = self;
        let rule = if !Self::NAMES.contains(&name.as_str()) {
            format!("unknown limit {name:?}; use one of {}", Self::NAMES.join(", "))
        } else if *soft < -1 || *hard < -1 {
            format!("{name}: a limit must be 0 or more, or -1 for unlimited")
        } else if soft.cast_unsigned() > hard.cast_unsigned() {
            format!("{name}: the soft limit {soft} exceeds the hard limit {hard}")
        } else {
            return Ok(());
        };
        Err(Invalid::new("ulimit", rule))
    }
}

impl FromStr for Ulimit {
    type Err = ParseError;

    /// Reads `NAME=SOFT[:HARD]`; one number is both, -1 or `unlimited` is no limit.
    fn from_str(text: &str) -> Result<Ulimit, ParseError> {
        let expected =
            || format!("{text:?} is not a ulimit; expected NAME=SOFT[:HARD], for example nofile=1024:4096");
        let (name, numbers) = text.split_once('=').ok_or_else(expected)?;
        let (soft, hard) = numbers.split_once(':').unwrap_or((numbers, numbers));
        let number = |text: &str| match text {
            "-1" | "unlimited" => Ok(-1),
            _ => text.parse().ok().filter(|number| *number >= 0).ok_or_else(expected),
        };
        if name.is_empty() {
            return Err(expected().into());
        }
        Ok(Ulimit { name: name.to_owned(), soft: number(soft)?, hard: number(hard)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_one_number_or_two() {
        let read = |text: &str| text.parse::<Ulimit>().map(|limit| (limit.name, limit.soft, limit.hard));
        assert_eq!(read("nofile=10"), Ok(("nofile".to_owned(), 10, 10)));
        assert_eq!(read("core=0:unlimited"), Ok(("core".to_owned(), 0, -1)));
        assert_eq!(read("memlock=-1:-1"), Ok(("memlock".to_owned(), -1, -1)));
        for bad in ["nofile", "=1", "nofile=", "nofile=a", "nofile=1:", "nofile=-5"] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }

    fn ulimit(name: &str, soft: i64, hard: i64) -> Ulimit {
        Ulimit { name: name.to_owned(), soft, hard }
    }

    #[test]
    fn nonsense_is_refused() {
        for bad in
            [ulimit("files", 1, 1), ulimit("nofile", 2, 1), ulimit("nofile", -2, 1), ulimit("nofile", -1, 5)]
        {
            assert!(bad.validate().is_err(), "{bad:?}");
        }
        ulimit("nofile", 5, -1).validate().expect("unlimited is more than 5");
    }
}
