//! The paths of the distribution API. A repository's name has slashes, so a path is read from its end.

use agent_image::content::Digest;
use container_spec::image::is_repository;

use crate::error::{Code, Result};

/// What a path names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Base,
    Catalog,
    Tags,
    /// By tag or digest.
    Manifest(String),
    Blob(Digest),
    Uploads,
    Upload(String),
    Referrers(Digest),
}

/// Returns the repository, which is empty for [`Endpoint::Base`] and [`Endpoint::Catalog`], and the endpoint.
pub(crate) fn parse(path: &str) -> Result<(String, Endpoint)> {
    let path = path.replace("%3A", ":").replace("%3a", ":");
    let segments: Vec<&str> = path.strip_suffix('/').unwrap_or(&path).split('/').collect();
    let (name, endpoint) = match segments.as_slice() {
        ["", "v2"] => return Ok((String::new(), Endpoint::Base)),
        ["", "v2", "_catalog"] => return Ok((String::new(), Endpoint::Catalog)),
        ["", "v2", name @ .., "tags", "list"] => (name, Endpoint::Tags),
        ["", "v2", name @ .., "manifests", reference] => {
            reference.contains(':').then(|| reference.parse::<Digest>()).transpose()?;
            (name, Endpoint::Manifest((*reference).to_owned()))
        }
        ["", "v2", name @ .., "blobs", "uploads"] => (name, Endpoint::Uploads),
        ["", "v2", name @ .., "blobs", "uploads", id] => (name, Endpoint::Upload((*id).to_owned())),
        ["", "v2", name @ .., "blobs", digest] => (name, Endpoint::Blob(digest.parse()?)),
        ["", "v2", name @ .., "referrers", digest] => (name, Endpoint::Referrers(digest.parse()?)),
        _ => return Err(Code::NAME_UNKNOWN.error("this is a container registry; its API is at /v2/")),
    };
    let name = name.join("/");
    if !is_repository(&name) {
        return Err(Code::NAME_INVALID
            .error("a repository's name has lower-case letters and digits, separated by . _ - or /"));
    }
    Ok((name, endpoint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_may_be_named_like_an_endpoint() {
        assert_eq!(parse("/v2/a/manifests/tags/list").unwrap(), ("a/manifests".into(), Endpoint::Tags));
        assert_eq!(
            parse("/v2/blobs/uploads/blobs/uploads/").unwrap(),
            ("blobs/uploads".into(), Endpoint::Uploads)
        );
        assert_eq!(
            parse("/v2/tags/manifests/list").unwrap(),
            ("tags".into(), Endpoint::Manifest("list".into()))
        );
    }

    proptest::proptest! {
        #[test]
        fn no_path_gives_a_name_that_could_mean_another(
            path in r"/v2(/(a|B|\.\.|%2f|a:b|a@b|é|blobs|uploads|)){0,4}/(tags/list|manifests/x|blobs/uploads/|blobs/x)"
        ) {
            if let Ok((name, _)) = parse(&path) {
                assert!(name.split('/').all(|part| ["a", "blobs", "uploads"].contains(&part)), "{name}");
            }
        }
    }
}
