//! Addresses of git repositories, and the names in them.

use std::str::FromStr;

use crate::ParseError;

const MAX_URL_BYTES: usize = 1024;
const MAX_NAME_BYTES: usize = 255;

/// A remote repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    /// `https`, `http` or `ssh`.
    pub scheme: &'static str,
    /// A name or an address.
    pub host: String,
    /// `None`: the scheme's.
    pub port: Option<u16>,
    /// `acme/shop`, without `.git`.
    pub path: String,
}

impl Url {
    /// Where its web server is. For SSH that is a guess.
    pub fn web_origin(&self) -> String {
        match (self.scheme, self.port) {
            ("ssh", _) => format!("https://{}", self.host),
            (scheme, None) => format!("{scheme}://{}", self.host),
            (scheme, Some(port)) => format!("{scheme}://{}:{port}", self.host),
        }
    }
}

impl FromStr for Url {
    type Err = ParseError;

    /// No error repeats the text, which may have a password.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let malformed = || {
            ParseError::from(
                "expected a repository's URL, such as https://HOST/acme/shop.git or git@HOST:acme/shop.git",
            )
        };
        let (scheme, parts) = match text.split_once("://") {
            Some(("https", rest)) => ("https", rest.split_once('/')),
            Some(("http", rest)) => ("http", rest.split_once('/')),
            Some(("ssh", rest)) => ("ssh", rest.split_once('/')),
            None if text.contains('@') => ("ssh", text.split_once(':')),
            _ => return Err(malformed()),
        };
        let (authority, path) = parts.filter(|_| text.len() <= MAX_URL_BYTES).ok_or_else(malformed)?;
        let address = match authority.rsplit_once('@') {
            Some((user, address)) if scheme == "ssh" && is_word(user, "") => address,
            Some(_) => return Err("the URL must not have a user or password; put them into a secret, and name that with --credential".into()),
            None => authority,
        };
        let (host, port) = match address.rsplit_once(':').filter(|_| !address.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse().map_err(|_| malformed())?)),
            None => (address, None),
        };
        let is_ipv6 = host
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'))
            .is_some_and(|ip| ip.parse::<std::net::Ipv6Addr>().is_ok());
        let path = path.trim_matches('/');
        let path = path.strip_suffix(".git").unwrap_or(path);
        if !(is_ipv6 || is_word(host, "")) || !is_word(path, "/~%+") || !is_relative_path(path) {
            return Err(malformed());
        }
        Ok(Self { scheme, host: host.to_owned(), port, path: path.to_owned() })
    }
}

/// No program takes it for an option.
fn is_word(text: &str, further: &str) -> bool {
    !text.is_empty()
        && !text.starts_with('-')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c) || further.contains(c))
}

/// Whether it is a whole SHA-1 or SHA-256.
pub fn is_commit_id(text: &str) -> bool {
    [40, 64].contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether git would take it for the name of one branch, and not for a pattern.
pub fn is_branch(text: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&text.len())
        && !text.contains(|c: char| c.is_control() || " ~^:?*[\\".contains(c))
}

/// Whether a path, as it is written, stays in a repository.
pub fn is_relative_path(text: &str) -> bool {
    (1..=MAX_URL_BYTES).contains(&text.len())
        && !text.starts_with('/')
        && !text.contains(char::is_control)
        && !text.split('/').any(|part| part == "..")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_urls_that_forges_offer_are_read() {
        for (text, web) in [
            ("https://git.test/acme/shop.git", "https://git.test/acme/shop"),
            ("https://git.test:3000/a/b/shop/", "https://git.test:3000/a/b/shop"),
            ("http://[::1]:3000/acme/shop", "http://[::1]:3000/acme/shop"),
            ("git@git.test:acme/shop.git", "https://git.test/acme/shop"),
            ("ssh://git@git.test:2222/~me/shop.git", "https://git.test/~me/shop"),
        ] {
            let url: Url = text.parse().unwrap();
            assert_eq!(format!("{}/{}", url.web_origin(), url.path), web);
        }
    }

    #[test]
    fn paths_helpers_options_and_passwords_are_refused() {
        for text in [
            "/srv/a",
            "file:///srv/a",
            "git://h/a",
            "ext::sh@x",
            "-oX@h:a",
            "ssh://-oX/a",
            "git@h:-a",
            "https://h/",
            "https://h/a/../b",
            "https://u:hush@h/a",
        ] {
            assert!(!text.parse::<Url>().unwrap_err().to_string().contains("hush"), "{text}");
        }
    }

    proptest! {
        #[test]
        fn an_accepted_url_is_one_argument_and_no_option(text in "(https://|ssh://|a@|)[-a1@:/. \n\\[\\]é]{0,12}") {
            prop_assert!(text.parse::<Url>().is_err() || !text.starts_with('-') && !text.contains([' ', '\n']));
        }
    }
}
