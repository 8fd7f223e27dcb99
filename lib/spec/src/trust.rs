//! Trust rules: which images may run, by their repository and by who signed them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ParseError;
use crate::image::{self, DEFAULT_DOMAIN, is_within};

/// The scope of all images that no other rule covers.
const DEFAULT_SCOPE: &str = "*";
/// The scope of images that come from no registry: built, loaded, imported, committed or distributed.
const LOCAL_SCOPE: &str = "local";
const MAX_SIGNERS: usize = 32;
const MAX_TEXT_BYTES: usize = 4096;

/// The rules of a cluster or of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    /// At most one for each scope.
    pub rules: Vec<Rule>,
    /// Sigstore's `trusted_root.json`; empty for the built-in one.
    pub trusted_root: String,
    /// Pull-through caches, as the prefix of their repositories and the registry that they cache. The rules of that
    /// registry apply to them.
    pub caches: Vec<(String, String)>,
}

/// What the images of a scope need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// As [`scope`] returns it.
    pub scope: String,
    /// What is asked of them.
    pub requirement: Requirement,
    /// A violation is only reported.
    pub warn: bool,
}

/// What a rule asks of an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Requirement {
    /// Nothing.
    Allow,
    /// It may not run.
    Deny,
    /// A signature by any of these.
    Signed(Vec<Signer>),
}

/// Who has signed an image, or has to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Signer {
    /// The owner of a key.
    Key {
        /// The public key.
        pem: String,
        /// The SHA-256 of its DER form, hexadecimal.
        fingerprint: String,
    },
    /// An OpenID Connect identity, as in keyless signing.
    Identity {
        /// Such as `https://token.actions.githubusercontent.com`.
        issuer: String,
        /// A workflow's URL or an email address. In a rule, a final `*` matches any rest.
        subject: String,
    },
    /// Either of them, for an attestation about the image instead of the image itself.
    Attestation {
        /// Its predicate type, such as `https://slsa.dev/provenance/v1`.
        predicate: String,
        /// A key or an identity.
        signer: Box<Signer>,
    },
}

/// Checks a scope, and returns its one spelling: `*`, `local`, `*.DOMAIN`, or `REGISTRY[/PATH]`.
pub fn scope(text: &str) -> Result<String, ParseError> {
    let text = text.trim().trim_end_matches("/*").trim_end_matches('/');
    let (host, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    let named = host.strip_prefix("*.").filter(|_| path.is_empty()).unwrap_or(host);
    let is_host = named.contains(['.', ':']) || named == "localhost";
    match text {
        DEFAULT_SCOPE | LOCAL_SCOPE => Ok(text.to_owned()),
        _ if host == "cluster.invalid" => Err("distributed images have the scope local".into()),
        _ if is_host && image::parse(&format!("{named}{path}/x")).is_ok() => Ok(canonical_host(host) + path),
        _ => Err(format!(
            "{text:.100?} is not a scope: expected a registry with an optional path and no tag, such as \
             docker.io/library/alpine or ghcr.io/acme; or *.example.com, local or *"
        )
        .into()),
    }
}

fn canonical_host(host: &str) -> String {
    match host.to_ascii_lowercase().trim_end_matches(":443") {
        "index.docker.io" | "registry-1.docker.io" | "registry.hub.docker.com" => DEFAULT_DOMAIN.to_owned(),
        host => host.to_owned(),
    }
}

impl Policy {
    /// The most specific rule for an image reference. Without one the image may run.
    pub fn rule_for(&self, reference: &str) -> Option<&Rule> {
        let parts = image::parse(reference).ok().filter(|parts| parts.domain != "cluster.invalid");
        let Some(parts) = parts else { return self.local_rule() };
        let name = format!("{}/{}", canonical_host(parts.domain), parts.path);
        if let Some((prefix, upstream)) = self.caches.iter().find(|(prefix, _)| is_within(&name, prefix)) {
            let upstream = name.replacen(prefix, upstream, 1);
            return self.most_specific(&image::repository(&upstream).unwrap_or(upstream));
        }
        self.most_specific(&name)
    }

    /// The rule for images that come from no registry.
    pub fn local_rule(&self) -> Option<&Rule> {
        self.with_scope(LOCAL_SCOPE).or_else(|| self.with_scope(DEFAULT_SCOPE))
    }

    /// Whether a rule asks something of any image with this name, wherever it came from.
    pub fn restricts_name(&self, reference: &str) -> bool {
        // `build -t web` makes an image that is called docker.io/library/web.
        let is_local_name =
            !image::familiar(reference).contains('/') && self.with_scope(LOCAL_SCOPE).is_some();
        !is_local_name
            && self.rule_for(reference).is_some_and(|rule| rule.scope != DEFAULT_SCOPE && !rule.accepts(&[]))
    }

    /// The rule with exactly this scope.
    pub fn with_scope(&self, scope: &str) -> Option<&Rule> {
        self.rules.iter().find(|rule| rule.scope == scope)
    }

    fn most_specific(&self, name: &str) -> Option<&Rule> {
        // People write docker.io/alpine for docker.io/library/alpine.
        let short = name.strip_prefix("docker.io/library/").map(|rest| format!("docker.io/{rest}"));
        let host = name.split(['/', ':']).next().unwrap_or_default();
        let longest = |fits: &dyn Fn(&str) -> bool| {
            self.rules.iter().filter(|rule| fits(&rule.scope)).max_by_key(|rule| rule.scope.len())
        };
        self.with_scope(name)
            .or_else(|| self.with_scope(short.as_deref()?))
            .or_else(|| longest(&|scope| scope != LOCAL_SCOPE && is_within(name, scope)))
            .or_else(|| longest(&|scope| scope.strip_prefix('*').is_some_and(|end| host.ends_with(end))))
    }
}

impl Rule {
    /// Checks a rule that a user has written.
    pub fn new(scope_text: &str, requirement: Requirement, warn: bool) -> Result<Self, ParseError> {
        let rule = Self { scope: scope(scope_text)?, requirement, warn };
        if let Requirement::Signed(signers) = &rule.requirement {
            if rule.scope == LOCAL_SCOPE {
                return Err("local images have no signatures; allow or deny them".into());
            }
            if !(1..=MAX_SIGNERS).contains(&signers.len()) {
                return Err(
                    format!("a rule for signatures needs 1 to {MAX_SIGNERS} keys or identities").into()
                );
            }
            signers.iter().try_for_each(Signer::validate)?;
        }
        Ok(rule)
    }

    /// Those of whom it wants one signature; none if it wants no signature.
    pub fn signers(&self) -> &[Signer] {
        match &self.requirement {
            Requirement::Signed(signers) => signers,
            Requirement::Allow | Requirement::Deny => &[],
        }
    }

    /// Whether an image with the verified signatures of `signed_by` satisfies it.
    pub fn accepts(&self, signed_by: &[Signer]) -> bool {
        self.requirement == Requirement::Allow
            || self.signers().iter().any(|wanted| signed_by.iter().any(|found| wanted.matches(found)))
    }

    /// The message for an image that does not satisfy it. `findings` say what is wrong with the signatures.
    pub fn violation(&self, image: &str, findings: &[String]) -> String {
        let findings = findings.get(..3).unwrap_or(findings);
        let why = if findings.is_empty() { String::new() } else { format!(": {}", findings.join("; ")) };
        format!("image {image} violates the trust rule for {self}{why}")
    }
}

impl Signer {
    /// The same signer for an attestation of this type; unchanged if that is empty.
    #[must_use]
    pub fn attesting(self, predicate: &str) -> Self {
        if predicate.is_empty() {
            self
        } else {
            Self::Attestation { predicate: predicate.to_owned(), signer: Box::new(self) }
        }
    }

    /// The key or identity.
    #[must_use]
    pub fn author(&self) -> &Self {
        if let Self::Attestation { signer, .. } = self { signer } else { self }
    }

    /// The type of its attestation; empty for a signature.
    #[must_use]
    pub fn predicate(&self) -> &str {
        if let Self::Attestation { predicate, .. } = self { predicate } else { "" }
    }

    fn validate(&self) -> Result<(), ParseError> {
        if self.predicate().len() > MAX_TEXT_BYTES {
            return Err(format!("the type of an attestation has at most {MAX_TEXT_BYTES} bytes").into());
        }
        let Self::Identity { issuer, subject } = self.author() else { return Ok(()) };
        let fixed = subject.strip_suffix('*').unwrap_or(subject);
        if [issuer, fixed]
            .iter()
            .any(|text| !(1..=MAX_TEXT_BYTES).contains(&text.len()) || text.contains('*'))
        {
            return Err("an identity needs an issuer and a name, of which only the end may be *".into());
        }
        Ok(())
    }

    fn matches(&self, found: &Self) -> bool {
        if self.predicate() != found.predicate() {
            return false;
        }
        match (self.author(), found.author()) {
            (Self::Identity { issuer, subject }, Self::Identity { issuer: by, subject: name }) => {
                issuer == by
                    && subject.strip_suffix('*').map_or(name == subject, |start| name.starts_with(start))
            }
            _ => self == found,
        }
    }
}

impl fmt::Display for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key { fingerprint, .. } => write!(f, "key {fingerprint:.12}"),
            Self::Identity { issuer, subject } => write!(f, "{subject} at {issuer}"),
            Self::Attestation { predicate, signer } => write!(f, "{signer}, attesting {predicate}"),
        }
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Allow => f.write_str("allow"),
            Self::Deny => f.write_str("deny"),
            Self::Signed(signers) => {
                let names: Vec<String> = signers.iter().map(Signer::to_string).collect();
                write!(f, "signed by {}", names.join(" or "))
            }
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.scope, self.requirement)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_rule_applies_however_the_image_is_spelt() {
        let scopes = "* local *.example.com r.example.com ghcr.io/acme/* ghcr.io/acme/web docker.io/library docker.io/redis";
        let policy = Policy {
            rules: scopes
                .split(' ')
                .map(|scope| Rule::new(scope, Requirement::Deny, false).unwrap())
                .collect(),
            caches: vec![("r.example.com/docker.io".into(), "docker.io".into())],
            ..Policy::default()
        };
        for (image, scope) in [
            ("alpine:3", "docker.io/library"),
            ("registry-1.docker.io/library/alpine", "docker.io/library"),
            ("redis", "docker.io/redis"),
            ("GHCR.io:443/acme/web:1", "ghcr.io/acme/web"),
            ("ghcr.io/acme/website", "ghcr.io/acme"),
            ("ghcr.io/acme-evil/web", "*"),
            ("a.example.com:5000/x", "*.example.com"),
            ("badexample.com/x", "*"),
            ("r.example.com/x", "r.example.com"),
            ("r.example.com/docker.io/alpine", "docker.io/library"),
            ("r.example.com/docker.io/somebody/x", "*"),
            ("cluster.invalid/web", "local"),
            ("local/web", "*"),
        ] {
            assert_eq!(policy.rule_for(image).unwrap().scope, scope, "{image}");
        }
    }

    #[test]
    fn a_scope_that_would_match_nothing_is_refused() {
        for text in
            ["", "alpine", "acme/web", "ghcr.io/acme/web:1", "ghcr.io/Acme", "ghcr.io/a*", "https://ghcr.io"]
        {
            assert!(scope(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_identity_matches_by_issuer_and_name() {
        let identity =
            |issuer: &str, subject: &str| Signer::Identity { issuer: issuer.into(), subject: subject.into() };
        let rule = |subject| Rule::new("*", Requirement::Signed(vec![identity("ci", subject)]), false);
        assert!(rule("acme/*").unwrap().accepts(&[identity("ci", "acme/web")]));
        assert!(!rule("acme/*").unwrap().accepts(&[identity("other", "acme/web"), identity("ci", "*")]));
        assert!(!rule("acme/web").unwrap().accepts(&[identity("ci", "acme/website")]));
        assert!(rule("*").is_err() && rule("*@example.com").is_err());
    }
}
