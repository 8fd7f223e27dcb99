//! Trust rules, to and from the wire.

use container_spec::trust::{Policy, Requirement, Rule, Signer};

use crate::v1::{self, trust_rule::Action};

impl From<Policy> for v1::TrustPolicy {
    fn from(Policy { rules, trusted_root, caches }: Policy) -> Self {
        Self {
            rules: rules.into_iter().map(Into::into).collect(),
            trusted_root,
            caches: caches.into_iter().collect(),
        }
    }
}

impl From<v1::TrustPolicy> for Policy {
    fn from(v1::TrustPolicy { rules, trusted_root, caches }: v1::TrustPolicy) -> Self {
        Self {
            rules: rules.into_iter().map(Into::into).collect(),
            trusted_root,
            caches: caches.into_iter().collect(),
        }
    }
}

impl From<Signer> for v1::TrustSigner {
    fn from(signer: Signer) -> Self {
        match signer {
            Signer::Key { pem, fingerprint } => Self { key: pem, fingerprint, ..Self::default() },
            Signer::Identity { issuer, subject } => Self { issuer, identity: subject, ..Self::default() },
            Signer::Attestation { predicate, signer } => Self { attestation: predicate, ..(*signer).into() },
        }
    }
}

impl From<Rule> for v1::TrustRule {
    fn from(rule: Rule) -> Self {
        let action = match rule.requirement {
            Requirement::Allow => Action::Allow,
            Requirement::Deny => Action::Deny,
            Requirement::Signed(_) => Action::RequireSignature,
        };
        let signers = rule.signers().iter().cloned().map(Into::into).collect();
        Self { scope: rule.scope, action: action.into(), signers, warn: rule.warn }
    }
}

/// An action that this version does not know denies.
impl From<v1::TrustRule> for Rule {
    fn from(rule: v1::TrustRule) -> Self {
        let signer =
            |v1::TrustSigner { key, fingerprint, issuer, identity, attestation }| match key.is_empty() {
                true => Signer::Identity { issuer, subject: identity }.attesting(&attestation),
                false => Signer::Key { pem: key, fingerprint }.attesting(&attestation),
            };
        let requirement = match rule.action() {
            Action::Allow => Requirement::Allow,
            Action::Deny => Requirement::Deny,
            Action::RequireSignature => Requirement::Signed(rule.signers.into_iter().map(signer).collect()),
        };
        Self { scope: rule.scope, requirement, warn: rule.warn }
    }
}
