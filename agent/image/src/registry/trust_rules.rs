//! A host's own trust rules, as `registries.toml` has them.
//!
//! ```toml
//! [trust."*"]
//! action = "deny"
//!
//! [trust."ghcr.io/acme"]
//! action = "require"
//! keys = ["/etc/roadstead/cosign.pub"]
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use container_spec::trust::{Policy, Requirement, Rule, Signer};
use serde::Deserialize;

/// One table `[trust.SCOPE]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Written {
    action: Action,
    #[serde(default)]
    keys: Vec<PathBuf>,
    #[serde(default)]
    issuer: String,
    #[serde(default)]
    identities: Vec<String>,
    #[serde(default)]
    attestation: String,
    #[serde(default)]
    warn: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Allow,
    Deny,
    Require,
}

/// Checks the rules, and reads the files that they name.
pub(super) fn policy(
    rules: &BTreeMap<String, Written>,
    trusted_root: Option<&Path>,
) -> Result<Policy, String> {
    let mut policy = Policy::default();
    if let Some(path) = trusted_root {
        policy.trusted_root = read(path)?;
        signatures::check_trusted_root(&policy.trusted_root)?;
    }
    for (scope, written) in rules {
        let rule = rule(scope, written).map_err(|why| format!("trust.{scope:?}: {why}"))?;
        if policy.with_scope(&rule.scope).is_some() {
            return Err(format!("there are two trust rules for {}", rule.scope));
        }
        policy.rules.push(rule);
    }
    Ok(policy)
}

fn rule(scope: &str, written: &Written) -> Result<Rule, String> {
    let key = |path: &PathBuf| {
        signatures::public_key(&read(path)?).map_err(|why| format!("{}: {why}", path.display()))
    };
    let identity =
        |subject: &String| Ok(Signer::Identity { issuer: written.issuer.clone(), subject: subject.clone() });
    let signers: Vec<Signer> = written
        .keys
        .iter()
        .map(key)
        .chain(written.identities.iter().map(identity))
        .collect::<Result<_, _>>()?;
    let requirement = match written.action {
        Action::Require => Requirement::Signed(
            signers.into_iter().map(|signer| signer.attesting(&written.attestation)).collect(),
        ),
        _ if !signers.is_empty() => return Err("keys and identities need action = \"require\"".to_owned()),
        Action::Allow => Requirement::Allow,
        Action::Deny => Requirement::Deny,
    };
    Rule::new(scope, requirement, written.warn).map_err(Into::into)
}

fn read(path: &Path) -> Result<String, String> {
    let text = if path.is_absolute() {
        super::settings::read_text(path)
    } else {
        Err("paths must be absolute".to_owned())
    };
    text.map_err(|why| format!("{}: {why}", path.display()))
}
