//! Options of frontends, exporters and sources. On the wire they are all maps of strings.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use agent_engine::image::Platform;

use crate::error::{Invalid, Result};

const MAX_PLATFORMS: usize = 32;

#[derive(Debug, Clone, Default)]
pub(crate) struct Options(pub(crate) BTreeMap<String, String>);

impl Options {
    pub(crate) fn new<'a>(pairs: impl IntoIterator<Item = (&'a String, &'a String)>) -> Self {
        Self(pairs.into_iter().map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    /// Parses `a=1,b=2`.
    pub(crate) fn from_list(text: &str) -> Self {
        let pairs = text.split(',').map(|field| field.split_once('=').unwrap_or((field, "")));
        Self(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    /// The value of an option. An empty one counts as unset.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// A key without a value is true.
    pub(crate) fn flag(&self, key: &str) -> Option<bool> {
        self.0.get(key).map(|value| matches!(value.to_ascii_lowercase().as_str(), "" | "1" | "t" | "true"))
    }

    /// Fails if the key has a value that is not a boolean.
    pub(crate) fn check_flag(&self, key: &str) -> Result<()> {
        match self.get(key).map(str::to_ascii_lowercase).as_deref() {
            None | Some("1" | "t" | "true" | "0" | "f" | "false") => Ok(()),
            Some(_) => {
                let reason = "use true or false".to_owned();
                Err(Invalid::Value { what: key.to_owned(), text: self.0[key].clone(), reason }.into())
            }
        }
    }

    pub(crate) fn is_on(&self, key: &str) -> bool {
        self.flag(key) == Some(true)
    }

    pub(crate) fn parse<T: FromStr<Err: Display>>(&self, key: &str) -> Result<Option<T>> {
        self.get(key).map(|text| parse(key, text)).transpose()
    }

    /// The items of a comma-separated value.
    pub(crate) fn list(&self, key: &str) -> impl Iterator<Item = &str> {
        self.get(key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty())
    }

    /// The options whose keys begin with `prefix`, with the prefix removed.
    pub(crate) fn prefixed<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value.as_str())))
    }

    /// A `--build-arg`, which may be empty.
    pub(crate) fn argument(&self, name: &str) -> Option<String> {
        self.0.get(&format!("build-arg:{name}")).cloned()
    }

    /// What `--platform` asks for, or the host's.
    pub(crate) fn platforms(&self) -> Result<Vec<Platform>> {
        let mut all =
            self.list("platform").map(|text| parse("platform", text)).collect::<Result<Vec<_>>>()?;
        all.sort();
        all.dedup();
        match all.len() {
            0 => Ok(vec![Platform::host()]),
            1..=MAX_PLATFORMS => Ok(all),
            _ => Err(Invalid::TooManyPlatforms(MAX_PLATFORMS).into()),
        }
    }
}

/// Parses with an error that names what the text was meant to be.
pub(crate) fn parse<T: FromStr<Err: Display>>(what: &str, text: &str) -> Result<T> {
    text.parse::<T>().map_err(|error| {
        Invalid::Value { what: what.to_owned(), text: text.to_owned(), reason: error.to_string() }.into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Error;

    fn one(key: &str, value: &str) -> Options {
        Options([(key.to_owned(), value.to_owned())].into())
    }

    #[test]
    fn booleans_are_spelled_as_in_go_and_a_bare_key_is_true() {
        let options = Options::from_list("a,b=TRUE,c=1,d=false,e=0");
        let flags = ["a", "b", "c", "d", "e", "absent"].map(|key| options.flag(key));
        assert_eq!(flags, [Some(true), Some(true), Some(true), Some(false), Some(false), None]);
    }

    #[test]
    fn an_empty_value_is_unset_except_for_a_build_argument() {
        let options = Options::from_list("target=,build-arg:A=,build-arg:B=c=d");
        assert_eq!(options.get("target"), None);
        assert_eq!(
            ["A", "B", "C"].map(|name| options.argument(name)),
            [Some("".into()), Some("c=d".into()), None]
        );
    }

    #[test]
    fn a_malformed_value_is_named_with_its_key() {
        let error = one("memory", "lots").parse::<u64>("memory").unwrap_err();
        assert_eq!(error.to_string(), "invalid memory \"lots\": invalid digit found in string");
    }

    #[test]
    fn each_platform_is_built_once_and_the_default_is_the_hosts() {
        let platforms = one("platform", "linux/arm64, linux/amd64,linux/aarch64,").platforms().unwrap();
        assert_eq!(Vec::from_iter(platforms.iter().map(Platform::to_string)), ["linux/amd64", "linux/arm64"]);
        assert_eq!(Options::default().platforms().unwrap(), [Platform::host()]);
    }

    #[test]
    fn the_number_of_platforms_is_limited() {
        let many = String::from_iter((0..=MAX_PLATFORMS).map(|variant| format!("linux/arm/v{variant},")));
        assert!(matches!(
            one("platform", &many).platforms(),
            Err(Error::Invalid(Invalid::TooManyPlatforms(_)))
        ));
    }
}
