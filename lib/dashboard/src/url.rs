//! The dashboard's own addresses: everything that a page shows follows from one.

use std::collections::BTreeMap;
use std::fmt;

use axum::extract::Query;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// `/SECTION[/OBJECT][?QUERY]`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Url {
    pub(crate) section: String,
    pub(crate) object: String,
    pub(crate) query: BTreeMap<String, String>,
}

impl Url {
    pub(crate) fn section(section: &str) -> Self {
        Self::object(section, "")
    }

    pub(crate) fn object(section: &str, object: &str) -> Self {
        Self { section: section.to_owned(), object: object.to_owned(), query: BTreeMap::new() }
    }

    /// Sets a parameter; an empty value removes it.
    pub(crate) fn with(&self, key: &str, value: impl fmt::Display) -> Self {
        let mut url = self.clone();
        url.query.insert(key.to_owned(), value.to_string());
        url.query.retain(|_, value| !value.is_empty());
        url
    }

    pub(crate) fn without(&self, keys: &[&str]) -> Self {
        keys.iter().fold(self.clone(), |url, key| url.with(key, ""))
    }

    /// A parameter; empty if it is absent.
    pub(crate) fn get(&self, key: &str) -> &str {
        self.query.get(key).map_or("", String::as_str)
    }

    pub(crate) fn number(&self, key: &str) -> Option<u64> {
        self.get(key).parse().ok()
    }
}

impl From<&http::Uri> for Url {
    fn from(uri: &http::Uri) -> Self {
        let path = uri.path().trim_matches('/');
        let (section, object) = path.split_once('/').unwrap_or((path, ""));
        let query = Query::try_from_uri(uri).map(|query| query.0).unwrap_or_default();
        Self { query, ..Self::object(section, &percent_decode_str(object).decode_utf8_lossy()) }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escape = |text| utf8_percent_encode(text, ESCAPED);
        write!(f, "/{}", escape(&self.section))?;
        if !self.object.is_empty() {
            write!(f, "/{}", escape(&self.object))?;
        }
        for (index, (key, value)) in self.query.iter().enumerate() {
            write!(f, "{}{}={}", if index == 0 { '?' } else { '&' }, escape(key), escape(value))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_and_value_survives_an_address() {
        for text in ["web", "shop.example.com/api/", "a&b=c#d?e", "<\"'> +%41", "//other.example", "größe\n"]
        {
            let url = Url::object("routes", text).with("q", text);
            assert_eq!(Url::from(&url.to_string().parse::<http::Uri>().unwrap()), url);
        }
    }
}
