//! Image references in their normal form. The grammar is [`container_spec::image`]'s.
//!
//! `[domain[:port]/]path[:tag][@digest]`. The first component is a domain when it holds a dot or a colon or is
//! `localhost`; otherwise the domain is `docker.io`, and a single component gets `library/` before it. Without tag
//! and digest the tag is `latest`. People see the familiar form ([`std::fmt::Display`]), records and the wire
//! the full one ([`Reference::full`]).

use std::fmt;
use std::str::FromStr;

use container_spec::image::{self, DEFAULT_TAG, Parts, TAG_RULE};
use serde::{Deserialize, Serialize};

use crate::content::Digest;

/// A parsed and normalised reference. It has a tag, a digest or both.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Reference {
    domain: String,
    path: String,
    tag: Option<String>,
    digest: Option<Digest>,
}

/// Text that is not an image reference.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not an image reference: {reason}")]
pub struct ReferenceError {
    text: String,
    reason: &'static str,
}

impl Reference {
    /// The registry's host, with its port if it has one; `docker.io` for Docker Hub.
    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// Whether it names an image that was distributed to the cluster, which no registry has.
    pub fn is_of_cluster(&self) -> bool {
        self.domain == DOMAIN
    }

    /// The repository within the registry, such as `library/alpine`.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The tag; [`None`] only when there is a digest.
    pub fn tag(&self) -> Option<&str> {
        self.tag.as_deref()
    }

    /// The digest that pins the content.
    pub fn digest(&self) -> Option<&Digest> {
        self.digest.as_ref()
    }

    /// The unambiguous form: `docker.io/library/alpine:latest`.
    pub fn full(&self) -> String {
        let mut text = format!("{}/{}", self.domain, self.path);
        self.push_version(&mut text);
        text
    }

    /// Registry and repository without tag and digest: `docker.io/library/alpine`.
    pub fn repository(&self) -> String {
        format!("{}/{}", self.domain, self.path)
    }

    /// The same as people write it: `alpine`.
    pub fn familiar_repository(&self) -> String {
        let bare = Self { tag: None, digest: None, ..self.clone() };
        bare.to_string()
    }

    /// The same name for content of this digest, without a tag.
    #[must_use]
    pub fn pinned(&self, digest: &Digest) -> Self {
        Self { tag: None, digest: Some(digest.clone()), ..self.clone() }
    }

    /// Whether this is what people call `other`: the same name, or the same but for the digest that pins it.
    pub fn is_name_of(&self, other: &Self) -> bool {
        let tag = |name: &Self| name.tag.clone().unwrap_or_else(|| DEFAULT_TAG.to_owned());
        let unpinned = self.digest.is_none() && other.digest.is_some();
        self == other || unpinned && self.repository() == other.repository() && tag(self) == tag(other)
    }

    /// Another tag of the same repository.
    pub fn tagged(&self, tag: &str) -> Result<Self, ReferenceError> {
        if image::is_tag(tag) {
            return Ok(Self { tag: Some(tag.to_owned()), digest: None, ..self.clone() });
        }
        Err(ReferenceError { text: tag.chars().take(300).collect(), reason: TAG_RULE })
    }

    /// Whether a reference names a repository only, so that the tag is the default one.
    pub fn is_repository(text: &str) -> bool {
        let last = text.rsplit('/').next().unwrap_or(text);
        !last.contains([':', '@'])
    }

    /// Repository and version without the registry, as in `other:1`: for messages that name the registry already.
    pub fn within_registry(&self) -> String {
        let mut text = self.path.clone();
        self.push_version(&mut text);
        text
    }

    fn push_version(&self, text: &mut String) {
        if let Some(tag) = &self.tag {
            text.push(':');
            text.push_str(tag);
        }
        if let Some(digest) = &self.digest {
            text.push('@');
            text.push_str(&digest.to_string());
        }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(image::familiar(&self.full()))
    }
}

impl FromStr for Reference {
    type Err = ReferenceError;

    fn from_str(text: &str) -> Result<Self, ReferenceError> {
        parse(text).map_err(|reason| ReferenceError { text: text.chars().take(300).collect(), reason })
    }
}

impl TryFrom<String> for Reference {
    type Error = ReferenceError;

    fn try_from(text: String) -> Result<Self, ReferenceError> {
        text.parse()
    }
}

impl From<Reference> for String {
    fn from(reference: Reference) -> Self {
        reference.full()
    }
}

fn parse(text: &str) -> Result<Reference, &'static str> {
    let Parts { domain, path, tag, digest } = image::parse(text)?;
    let digest = digest.map(str::parse::<Digest>).transpose().map_err(|_| "its digest is not supported")?;
    let tag = tag.or(digest.is_none().then_some(DEFAULT_TAG)).map(str::to_owned);
    Ok(Reference { domain: domain.to_owned(), path, tag, digest })
}

/// The registry in references to images of the cluster.
pub(crate) const DOMAIN: &str = "cluster.invalid";

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HEX: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    #[test]
    fn references_are_normalised_as_docker_does() {
        let digest = format!("sha256:{HEX}");
        let cases = [
            ("alpine", "docker.io/library/alpine:latest", "alpine:latest"),
            ("alpine:3.20", "docker.io/library/alpine:3.20", "alpine:3.20"),
            ("roadstead/hello", "docker.io/roadstead/hello:latest", "roadstead/hello:latest"),
            ("docker.io/alpine", "docker.io/library/alpine:latest", "alpine:latest"),
            ("index.docker.io/library/alpine", "docker.io/library/alpine:latest", "alpine:latest"),
            ("localhost/x", "localhost/x:latest", "localhost/x:latest"),
            ("localhost:5000/x", "localhost:5000/x:latest", "localhost:5000/x:latest"),
            (
                "localhost:5000/a/b__c-d.e:v1_.-X",
                "localhost:5000/a/b__c-d.e:v1_.-X",
                "localhost:5000/a/b__c-d.e:v1_.-X",
            ),
            ("127.0.0.1:5000/debian:12", "127.0.0.1:5000/debian:12", "127.0.0.1:5000/debian:12"),
            ("[::1]:5000/x:1", "[::1]:5000/x:1", "[::1]:5000/x:1"),
            ("x:5000", "docker.io/library/x:5000", "x:5000"),
        ];
        for (text, full, short) in cases {
            let reference: Reference = text.parse().unwrap_or_else(|fault| panic!("{text}: {fault}"));
            assert_eq!((reference.full().as_str(), reference.to_string().as_str()), (full, short));
        }
        let pinned: Reference = format!("alpine@{digest}").parse().unwrap();
        assert_eq!(pinned.full(), format!("docker.io/library/alpine@{digest}"));
        let both: Reference = format!("ghcr.io/a/b:1@{digest}").parse().unwrap();
        assert_eq!((both.tag(), both.digest().map(Digest::hex)), (Some("1"), Some(HEX)));
    }

    #[test]
    fn a_pinned_image_is_called_by_its_name() {
        let digest = format!("@sha256:{}", "0a".repeat(32));
        let is_name = |one: &str, other: &str| {
            one.parse::<Reference>().unwrap().is_name_of(&other.parse::<Reference>().unwrap())
        };
        assert!(is_name("app", &format!("app{digest}")) && is_name("app:1", &format!("app:1{digest}")));
        assert!(is_name("app:latest", "app"));
        assert!(!is_name("app", &format!("app:1{digest}")) && !is_name(&format!("app{digest}"), "app"));
    }

    #[test]
    fn what_docker_refuses_is_refused() {
        let long = "a".repeat(256);
        let wrong = [
            "",
            " ",
            "UPPER",
            "a/B",
            "a:",
            "a:-x",
            "a::b",
            "a@",
            "a@sha256:12",
            "/a",
            "a/",
            "a//b",
            "a..b",
            "a.",
            "-a",
            "a___b",
            "localhost:99999/a",
            "localhost:0/a",
            "local_host:5000/a",
            "a b",
            "a:b/c",
            "../a",
            "[::1/a",
            "[zz]/a",
            "ä",
            &long,
        ];
        for text in wrong {
            assert!(text.parse::<Reference>().is_err(), "{text} was accepted");
        }
        let fault = "UPPER".parse::<Reference>().unwrap_err();
        assert_eq!(
            fault.to_string(),
            "\"UPPER\" is not an image reference: the repository name must be lower case"
        );
    }

    proptest! {
        #[test]
        fn the_full_and_the_familiar_form_mean_the_same(
            domain in prop::option::of("[a-z]{1,8}\\.[a-z]{2,3}(:[1-9][0-9]{0,3})?"),
            path in "[a-z0-9]{1,6}((_|__|-{1,3})[a-z0-9]{1,4}){0,2}(/[a-z0-9]{1,3}(\\.[a-z0-9]{1,3})?){0,3}",
            tag in prop::option::of("[A-Za-z0-9_][A-Za-z0-9_.-]{0,20}"),
        ) {
            let mut text = domain.map_or_else(String::new, |domain| format!("{domain}/"));
            text += &path;
            if let Some(tag) = tag {
                text += &format!(":{tag}");
            }
            let reference: Reference = text.parse().unwrap();
            prop_assert_eq!(&reference.full().parse::<Reference>().unwrap(), &reference);
            prop_assert_eq!(&reference.to_string().parse::<Reference>().unwrap(), &reference);
        }

        #[test]
        fn parsing_never_panics_and_its_result_is_stable(text in "\\PC{0,60}") {
            if let Ok(reference) = text.parse::<Reference>() {
                prop_assert_eq!(reference.full().parse::<Reference>().unwrap(), reference);
            }
        }
    }
}
