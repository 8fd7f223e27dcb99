//! A map from host names, exact or with a wildcard, to values.

use std::collections::HashMap;

#[derive(Default)]
pub(crate) struct Hosts<T> {
    exact: HashMap<String, T>,
    /// By what follows `*.`.
    wildcards: HashMap<String, T>,
}

/// Whether `text` has only what a DNS name may have.
pub(crate) fn is_name(text: &str) -> bool {
    (1..=253).contains(&text.len())
        && !text.starts_with('.')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_'))
}

/// Whether a pattern is a wildcard, and its key.
fn split(pattern: &str) -> (bool, String) {
    let name = pattern.strip_prefix("*.");
    (name.is_some(), name.unwrap_or(pattern).trim_end_matches('.').to_ascii_lowercase())
}

impl<T: Default> Hosts<T> {
    pub(crate) fn entry(&mut self, pattern: &str) -> Result<&mut T, String> {
        let (is_wildcard, name) = split(pattern);
        if !is_name(&name) {
            return Err(format!("{pattern:?} is not a host name"));
        }
        Ok(if is_wildcard { &mut self.wildcards } else { &mut self.exact }.entry(name).or_default())
    }

    /// The value for exactly this pattern.
    pub(crate) fn get(&self, pattern: &str) -> Option<&T> {
        let (is_wildcard, name) = split(pattern);
        if is_wildcard { &self.wildcards } else { &self.exact }.get(&name)
    }

    /// The values for a lowercase name: the exact one, then the wildcard's.
    pub(crate) fn matching(&self, name: &str) -> impl Iterator<Item = &T> {
        let wildcard = name.split_once('.').and_then(|(_, parent)| self.wildcards.get(parent));
        self.exact.get(name).into_iter().chain(wildcard)
    }
}
