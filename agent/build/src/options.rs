//! Options of frontends, exporters and sources. On the wire they are all maps of strings.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use agent_engine::image::Platform;

use crate::error::{Error, Result};

const MAX_PLATFORMS: usize = 32;

#[derive(Debug, Clone, Default)]
pub(crate) struct Options(pub(crate) BTreeMap<String, String>);

impl Options {
    pub(crate) fn new<'a>(pairs: impl IntoIterator<Item = (&'a String, &'a String)>) -> Self {
        Self(pairs.into_iter().map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    /// From `a=1,b=2`.
    pub(crate) fn from_list(text: &str) -> Self {
        let pairs = text.split(',').map(|field| field.split_once('=').unwrap_or((field, "")));
        Self(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    /// An empty value counts as none.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// A key without a value is true.
    pub(crate) fn flag(&self, key: &str) -> Option<bool> {
        self.0.get(key).map(|value| matches!(value.to_ascii_lowercase().as_str(), "" | "1" | "t" | "true"))
    }

    pub(crate) fn is_on(&self, key: &str) -> bool {
        self.flag(key) == Some(true)
    }

    pub(crate) fn parse<T: FromStr<Err: Display>>(&self, key: &str) -> Result<Option<T>> {
        self.get(key).map(|text| parse(key, text)).transpose()
    }

    /// A value that is separated by commas.
    pub(crate) fn list(&self, key: &str) -> impl Iterator<Item = &str> {
        self.get(key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty())
    }

    /// All whose keys begin with `prefix`, without it.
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
            _ => Err(Error::invalid(format!("a build can target at most {MAX_PLATFORMS} platforms"))),
        }
    }
}

/// Parses with an error that names what the text was meant to be.
pub(crate) fn parse<T: FromStr<Err: Display>>(what: &str, text: &str) -> Result<T> {
    text.parse().map_err(|error| Error::invalid(format!("invalid {what} {text:?}: {error}")))
}
