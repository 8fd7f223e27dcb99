//! Whether the claims of a verified ID token are those that a user trusts.

use std::collections::BTreeMap;

use container_spec::pattern;

use crate::object::sign_on::{IssuerKind, TrustedClaims};

/// The claims of a token as text. A list has several values, and nested claims are named `outer.inner`.
pub type Claims = BTreeMap<String, Vec<String>>;

const MAX_CLAIMS: usize = 16;
const MAX_CLAIM_BYTES: usize = 512;

/// The claims of a CI job that nobody else can get. Names can be given up, and taken by others.
#[must_use]
pub fn ids(kind: IssuerKind) -> &'static [&'static str] {
    match kind {
        IssuerKind::Oidc => &[],
        IssuerKind::GitHub => &["repository_id", "repository_owner_id"],
        IssuerKind::GitLab => &["project_id", "namespace_id"],
    }
}

/// Refuses claims that strangers could have too, or nobody.
pub(super) fn check(kind: IssuerKind, trusted: &TrustedClaims) -> Result<(), String> {
    let claims = &trusted.claims;
    let is_text = |text: &String| {
        (1..=MAX_CLAIM_BYTES).contains(&text.len()) && text.trim() == text && !text.contains(char::is_control)
    };
    if !(1..=MAX_CLAIMS).contains(&claims.len()) || !claims.keys().chain(claims.values()).all(is_text) {
        return Err(format!(
            "give 1 to {MAX_CLAIMS} claims as NAME=VALUE, each part of 1 to {MAX_CLAIM_BYTES} bytes without spaces around it"
        ));
    }
    let has_id = ids(kind).iter().filter_map(|id| claims.get(*id)).any(|id| id.parse::<u64>().is_ok());
    let is_full_ref = claims.get("ref").filter(|name| *name != "*").map(|name| name.starts_with("refs/"));
    match kind {
        IssuerKind::Oidc if claims.get("email").is_some_and(|email| email.contains('*') && !email.starts_with("*@")) => {
            Err("the only wildcard in an address is email=*@DOMAIN; any other also matches strangers' domains".to_owned())
        }
        IssuerKind::Oidc => Ok(()),
        _ if !has_id => Err(format!("anybody can get a token of this issuer, so the claims must include a number as {}", ids(kind).join(" or "))),
        IssuerKind::GitHub if is_full_ref == Some(false) => Err("GitHub names a branch in full: ref=refs/heads/main".to_owned()),
        IssuerKind::GitLab if is_full_ref == Some(true) => Err("GitLab names a branch without its prefix: ref=main".to_owned()),
        IssuerKind::GitHub | IssuerKind::GitLab => Ok(()),
    }
}

/// The names of the claims by which a token differs from what is trusted. None: it matches.
#[must_use]
pub fn mismatches<'a>(kind: IssuerKind, trusted: &'a TrustedClaims, token: &Claims) -> Vec<&'a str> {
    let has = |name: &str, wanted: &str| {
        let matches = |value: &str, wanted: &str| {
            wanted
                .strip_prefix('*')
                .map_or_else(|| pattern::matches(wanted, value), |end| value.ends_with(end))
        };
        token.get(name).into_iter().flatten().any(|value| match name {
            "email" => matches(&value.to_ascii_lowercase(), &wanted.to_ascii_lowercase()),
            _ => matches(value, wanted),
        })
    };
    let names = |name: &str| trusted.claims.contains_key(name);
    let implied = match kind {
        IssuerKind::Oidc if names("email") && !has("email_verified", "true") => Some("email_verified"),
        // Such a job has the main branch's ref, but anybody's pull request starts it.
        IssuerKind::GitHub
            if has("event_name", "pull_request_target")
                && trusted.claims.get("event_name").is_none_or(|event| event.contains('*')) =>
        {
            Some("event_name")
        }
        // A tag may be called like a branch.
        IssuerKind::GitLab if names("ref") && !names("ref_type") && !has("ref_type", "branch") => {
            Some("ref_type")
        }
        _ => None,
    };
    let different = trusted.claims.iter().filter(|(name, wanted)| !has(name, wanted));
    different.map(|(name, _)| name.as_str()).chain(implied).collect()
}

#[cfg(test)]
mod tests {
    use super::IssuerKind::{GitHub, GitLab, Oidc};
    use super::*;

    fn trusted(text: &str) -> TrustedClaims {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        TrustedClaims {
            issuer: String::new(),
            claims: pairs.map(|(name, value)| (name.into(), value.into())).collect(),
        }
    }

    #[test]
    fn claims_that_strangers_can_have_are_not_trusted() {
        for (kind, claims) in [
            (GitHub, "repository=a/b"),
            (GitHub, "repository_id=4*"),
            (GitLab, "sub=x"),
            (Oidc, ""),
            (Oidc, "email=*a.test"),
            (GitHub, "repository_id=4 ref=main"),
        ] {
            assert!(check(kind, &trusted(claims)).is_err(), "{claims}");
        }
        check(GitLab, &trusted("namespace_id=7 ref=main")).unwrap();
    }

    #[test]
    fn a_token_differs_by_what_is_stated_and_by_what_is_implied() {
        for (kind, rule, token, differences) in [
            (Oidc, "groups=shop", "groups=blog,shop", ""),
            (Oidc, "groups=shop", "groups=shopping", "groups"),
            (Oidc, "email=*@a.test", "email=x@A.test email_verified=true", ""),
            (Oidc, "email=*@a.test", "email=x@a.test", "email_verified"),
            (GitHub, "repository_id=4 ref=refs/tags/v*", "repository_id=4 ref=refs/tags/v1", ""),
            (GitHub, "repository_id=4", "repository_id=41", "repository_id"),
            (GitHub, "event_name=pull_request*", "event_name=pull_request_target", "event_name"),
            (GitHub, "event_name=pull_request_target", "event_name=pull_request_target", ""),
            (GitLab, "ref=main", "ref=main ref_type=tag", "ref_type"),
            (GitLab, "ref=main", "ref=main ref_type=branch", ""),
        ] {
            let token = trusted(token)
                .claims
                .into_iter()
                .map(|(name, list)| (name, list.split(',').map(Into::into).collect()));
            assert_eq!(mismatches(kind, &trusted(rule), &token.collect()).join(" "), differences, "{rule}");
        }
    }
}
