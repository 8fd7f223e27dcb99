//! Image references, `[domain[:port]/]path[:tag][@digest]`: Docker's grammar and its defaults.
//!
//! Controllers apply these rules to the entries of old logs, so what they accept and refuse must not change.

/// The registry that is meant when none is named.
pub const DEFAULT_DOMAIN: &str = "docker.io";
/// The tag that is meant when there is neither a tag nor a digest.
pub const DEFAULT_TAG: &str = "latest";
/// The rule of [`is_tag`], for error messages.
pub const TAG_RULE: &str =
    "a tag is up to 128 letters, digits, underscores, dots and dashes, not starting with . or -";
/// What stands before names of one component on the default registry.
const OFFICIAL: &str = "library/";
/// The longest name: domain and path.
const MAX_NAME: usize = 255;
const MAX_TAG: usize = 128;

/// The parts of a valid reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parts<'a> {
    /// The registry's host and port; [`DEFAULT_DOMAIN`] if none is named.
    pub domain: &'a str,
    /// The repository within the registry, such as `library/alpine`.
    pub path: String,
    /// The tag, if one is written.
    pub tag: Option<&'a str>,
    /// The digest, with its algorithm.
    pub digest: Option<&'a str>,
}

/// Takes a reference apart, or says which rule it breaks.
pub fn parse(reference: &str) -> Result<Parts<'_>, &'static str> {
    if reference.is_empty() {
        return Err("it is empty");
    }
    let (name, tag, digest) = split(reference);
    if !digest.is_none_or(is_digest) {
        return Err("what follows @ is not a sha256 or sha512 digest");
    }
    if !tag.is_none_or(is_tag) {
        return Err(TAG_RULE);
    }
    let (domain, path) = split_domain(name);
    if !is_domain(domain) {
        return Err("the registry is not a valid host name");
    }
    if !path.split('/').all(is_component) {
        let has_upper_case = path.bytes().any(|byte| byte.is_ascii_uppercase());
        return Err(if has_upper_case {
            "the repository name must be lower case"
        } else {
            "the repository name is malformed"
        });
    }
    let is_official = domain == DEFAULT_DOMAIN && !path.contains('/');
    let path = if is_official { format!("{OFFICIAL}{path}") } else { path.to_owned() };
    if domain.len() + 1 + path.len() > MAX_NAME {
        return Err("the name is longer than 255 characters");
    }
    Ok(Parts { domain, path, tag, digest })
}

/// Name, tag and digest as they are written, valid or not.
pub fn split(reference: &str) -> (&str, Option<&str>, Option<&str>) {
    let (rest, digest) = match reference.split_once('@') {
        Some((rest, digest)) => (rest, Some(digest)),
        None => (reference, None),
    };
    // A colon after the last slash starts a tag; one before it belongs to the registry's port.
    let last = rest.rfind('/').map_or(0, |slash| slash + 1);
    match rest[last..].split_once(':') {
        Some((end, tag)) => (&rest[..last + end.len()], Some(tag), digest),
        None => (rest, None, digest),
    }
}

/// The registry that a reference names.
pub fn registry(reference: &str) -> &str {
    split_domain(reference).0
}

/// The repository that a reference names, with its registry: `docker.io/library/alpine` for `alpine:3`.
pub fn repository(reference: &str) -> Option<String> {
    parse(reference).ok().map(|parts| format!("{}/{}", parts.domain, parts.path))
}

/// `REGISTRY/REPOSITORY@DIGEST`, for a reference that has a digest.
pub fn pinned(reference: &str) -> Option<String> {
    Some(format!("{}@{}", repository(reference)?, split(reference).2?))
}

/// A reference with the digest that it was resolved to, unless it has one of its own.
pub fn with_digest(reference: &str, digest: Option<&str>) -> String {
    match digest {
        Some(digest) if !reference.contains('@') => format!("{reference}@{digest}"),
        _ => reference.to_owned(),
    }
}

/// Whether a registry may have a repository of this name.
pub fn is_repository(name: &str) -> bool {
    parse(&format!("r.io/{name}")).is_ok_and(|parts| parts.path == name)
}

/// A namespace of `registry` in its one spelling: `shop` for `shop/*` and `registry.example.com/shop/`.
pub fn namespace<'a>(text: &'a str, registry: &str) -> &'a str {
    let path = text.trim().strip_prefix(registry).and_then(|rest| rest.strip_prefix('/'));
    path.unwrap_or(text.trim()).trim_end_matches("/*").trim_end_matches('/')
}

/// Whether a repository is `namespace` itself, or below it.
pub fn is_within(repository: &str, namespace: &str) -> bool {
    repository.strip_prefix(namespace).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// A reference as people write it: `alpine:3` for `docker.io/library/alpine:3`.
pub fn familiar(reference: &str) -> &str {
    let (DEFAULT_DOMAIN, path) = split_domain(reference) else { return reference };
    let short = path.strip_prefix(OFFICIAL).filter(|rest| !rest.contains('/')).unwrap_or(path);
    // Without its registry, docker.io/localhost/x would mean something else.
    if split_domain(short) == (DEFAULT_DOMAIN, short) { short } else { reference }
}

fn split_domain(name: &str) -> (&str, &str) {
    match name.split_once('/') {
        // Docker Hub's old name.
        Some(("index.docker.io", path)) => (DEFAULT_DOMAIN, path),
        Some((first, path)) if is_host(first) => (first, path),
        _ => (DEFAULT_DOMAIN, name),
    }
}

/// As in Docker, upper case marks a host too: repositories never have it.
fn is_host(first: &str) -> bool {
    first.contains(['.', ':']) || first == "localhost" || first.bytes().any(|byte| byte.is_ascii_uppercase())
}

/// Whether this is a whole digest: `sha256:` or `sha512:` and its digits.
pub fn is_digest(text: &str) -> bool {
    let digits = |hex: &str, count| {
        hex.len() == count && hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
    };
    match text.split_once(':') {
        Some(("sha256", hex)) => digits(hex, 64),
        Some(("sha512", hex)) => digits(hex, 128),
        _ => false,
    }
}

/// Whether an image may have this tag.
pub fn is_tag(tag: &str) -> bool {
    let word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    tag.len() <= MAX_TAG
        && tag.bytes().next().is_some_and(word)
        && tag.bytes().all(|byte| word(byte) || byte == b'.' || byte == b'-')
}

fn is_domain(domain: &str) -> bool {
    let port = |port: &str| {
        port.bytes().all(|byte| byte.is_ascii_digit()) && port.parse::<u16>().is_ok_and(|port| port > 0)
    };
    if let Some(rest) = domain.strip_prefix('[') {
        let Some((address, rest)) = rest.split_once(']') else { return false };
        let is_address = address.parse::<std::net::Ipv6Addr>().is_ok();
        return is_address && (rest.is_empty() || rest.strip_prefix(':').is_some_and(port));
    }
    let (host, number) = match domain.split_once(':') {
        Some((host, number)) => (host, Some(number)),
        None => (domain, None),
    };
    let label = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    host.split('.').all(label) && number.is_none_or(port)
}

/// Lower-case letters and digits, separated by one dot, one or two underscores, or any number of dashes.
fn is_component(component: &str) -> bool {
    let alphanumeric = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let ends = component.bytes().next().is_some_and(alphanumeric)
        && component.bytes().last().is_some_and(alphanumeric);
    ends && component.split(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit()).all(|separator| {
        matches!(separator, "" | "." | "_" | "__") || separator.bytes().all(|byte| byte == b'-')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_no_tag() {
        assert_eq!(split("localhost:5000/web"), ("localhost:5000/web", None, None));
        assert_eq!(
            split("localhost:5000/web:1@sha256:0"),
            ("localhost:5000/web", Some("1"), Some("sha256:0"))
        );
    }

    #[test]
    fn the_familiar_form_names_the_same_image() {
        for (reference, short) in [
            ("docker.io/library/alpine:3", "alpine:3"),
            ("index.docker.io/a/b", "a/b"),
            ("docker.io/library/a/b", "library/a/b"),
            ("docker.io/localhost/x", "docker.io/localhost/x"),
            ("ghcr.io/library/x", "ghcr.io/library/x"),
        ] {
            assert_eq!(familiar(reference), short);
            assert_eq!(parse(short), Ok(parse(reference).unwrap()));
        }
    }
}
