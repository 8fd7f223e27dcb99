//! Addresses as people write them, as source operations.

use agent_engine::image::{Platform, Reference};
use buildkit::pb::SourceOp;
use percent_encoding::percent_decode_str;

use crate::options::Options;

/// Attributes with empty values are left out.
pub(crate) fn source(identifier: String, attributes: &[(&str, &str)]) -> SourceOp {
    let given = attributes.iter().filter(|(_, value)| !value.is_empty());
    SourceOp { identifier, attrs: given.map(|&(key, value)| (key.to_owned(), value.to_owned())).collect() }
}

pub(crate) fn is_web(address: &str) -> bool {
    address.starts_with("https://") || address.starts_with("http://")
}

/// `https://host/name.git?options#reference:directory` or `user@host:name`; `None` for anything else.
pub(crate) fn git(text: &str, keep_git: bool, checksum: &str) -> Result<Option<SourceOp>, String> {
    let (address, fragment) = text.split_once('#').unwrap_or((text, ""));
    let (url, query) = address.split_once('?').unwrap_or((address, ""));
    let is_git = ["git://", "ssh://"].iter().any(|scheme| url.starts_with(scheme))
        || buildkit::is_ssh_address(url)
        || is_web(url) && url.trim_end_matches('/').ends_with(".git");
    if !is_git {
        return Ok(None);
    }
    let (reference, directory) = fragment.split_once(':').unwrap_or((fragment, ""));
    let query = git_options(query)?;
    let checksum = query.get("checksum").or(query.get("commit")).unwrap_or(checksum);
    let full = |key, prefix: &str| Some(format!("{prefix}{}", query.get(key)?.trim_start_matches(prefix)));
    let references = [
        Some(reference.to_owned()).filter(|reference| !reference.is_empty()),
        query.get("ref").map(str::to_owned),
        full("branch", "refs/heads/"),
        full("tag", "refs/tags/"),
    ];
    let mut references: Vec<String> = references.into_iter().flatten().collect();
    references.dedup();
    let reference = match references.as_slice() {
        _ if query.is_on("fetch-by-commit") && !checksum.is_empty() => checksum,
        [] => query.get("commit").unwrap_or_default(),
        [only] => only,
        several => return Err(format!("it names several references ({}); keep one", several.join(", "))),
    };
    let attributes = [
        ("git.fullurl", url),
        ("git.keepgitdir", if query.flag("keep-git-dir").unwrap_or(keep_git) { "true" } else { "" }),
        ("git.skipsubmodules", if query.flag("submodules") == Some(false) { "true" } else { "" }),
        ("git.checksum", checksum),
        ("git.authtokensecret", "GIT_AUTH_TOKEN"),
        ("git.authheadersecret", "GIT_AUTH_HEADER"),
        ("git.mountsshsock", "default"),
    ];
    let shown = redacted(url);
    let remote = shown.split_once("://").map_or(shown.as_str(), |(_, rest)| rest);
    let directory = query.get("subdir").unwrap_or(directory);
    Ok(Some(source(format!("git://{remote}#{reference}:{directory}"), &attributes)))
}

/// The query of a repository's URL. An option that would be ignored is refused.
fn git_options(query: &str) -> Result<Options, String> {
    const VALUES: [&str; 6] = ["ref", "branch", "tag", "subdir", "checksum", "commit"];
    const FLAGS: [&str; 3] = ["keep-git-dir", "submodules", "fetch-by-commit"];
    let mut options = Options::default();
    for field in query.split('&').filter(|field| !matches!(*field, "" | "mtime=checkout")) {
        let (key, value) = field.split_once('=').unwrap_or((field, ""));
        if !VALUES.contains(&key) && !FLAGS.contains(&key) {
            return Err(format!("unknown option {field:?}; use {}, {}", VALUES.join(", "), FLAGS.join(", ")));
        }
        options.0.insert(key.to_owned(), percent_decode_str(value).decode_utf8_lossy().into_owned());
    }
    FLAGS.into_iter().try_for_each(|key| options.check_flag(key)).map_err(|error| error.to_string())?;
    Ok(options)
}

/// A URL without its user and password.
pub(crate) fn redacted(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://").filter(|_| is_web(url)) else { return url.to_owned() };
    let login = rest.split('/').next().and_then(|host| host.rfind('@'));
    format!("{scheme}://{}", &rest[login.map_or(0, |at| at + 1)..])
}

/// The last part of a URL's path.
pub(crate) fn file_name(url: &str) -> &str {
    let path = url.split(['?', '#']).next().and_then(|url| url.splitn(4, '/').nth(3)).unwrap_or_default();
    path.rsplit('/').find(|part| !matches!(*part, "" | "." | "..")).unwrap_or("download")
}

/// What `--build-context` says that a name stands for.
pub(crate) fn named<'a>(options: &'a Options, name: &str, platform: &Platform) -> Option<&'a str> {
    let familiar =
        name.parse::<Reference>().map_or_else(|_| name.to_owned(), |reference| reference.to_string());
    [familiar.trim_end_matches(":latest"), &familiar, name].into_iter().find_map(|name| {
        options
            .get(&format!("context:{name}::{platform}"))
            .or_else(|| options.get(&format!("context:{name}")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repositories_are_written_as_for_docker() {
        for (text, identifier) in [
            ("https://me:secret@a.b/c.git", "git://a.b/c.git#:"),
            ("https://a.b/c.git#v1:sub/dir", "git://a.b/c.git#v1:sub/dir"),
            ("https://a.b/c.git?ref=main&subdir=x", "git://a.b/c.git#main:x"),
            ("https://a.b/c.git?branch=fix%2Fa,b", "git://a.b/c.git#refs/heads/fix/a,b:"),
            ("https://a.b/c.git?tag=v1&commit=abc", "git://a.b/c.git#refs/tags/v1:"),
            ("org-12@a.b:c/d", "git://org-12@a.b:c/d#:"),
            ("git@a.b:c/d.git#main", "git://git@a.b:c/d.git#main:"),
        ] {
            assert_eq!(git(text, false, "").unwrap().unwrap().identifier, identifier);
        }
        for other in ["https://a.b/c.tar.gz", "./a.git", "https://a.b/c.gitx", "git@.service", "dir/a@b:c"] {
            assert_eq!(git(other, false, ""), Ok(None), "{other}");
        }
    }

    #[test]
    fn options_of_a_repository_are_honored_or_refused() {
        let with = |query| git(&format!("https://a.b/c.git?{query}"), false, "");
        assert_eq!(with("submodules=false").unwrap().unwrap().attrs["git.skipsubmodules"], "true");
        for query in ["submodules=no", "colour=red", "tag=a&branch=b", "ref=a#b"] {
            assert!(with(query).is_err(), "{query}");
        }
    }

    #[test]
    fn a_download_is_named_by_its_path() {
        assert_eq!(
            ["http://a/b/c.txt?d=/e", "http://a", "http://a/.."].map(file_name),
            ["c.txt", "download", "download"]
        );
    }

    #[test]
    fn credentials_are_removed_from_web_urls_only() {
        assert_eq!(redacted("https://me:p@ss@example.com/a@1"), "https://example.com/a@1");
        assert_eq!(redacted("ssh://git@example.com/a.git"), "ssh://git@example.com/a.git");
    }

    #[test]
    fn a_named_context_matches_every_spelling_of_an_image() {
        let options = Options::from_list("context:os=any,context:os::linux/arm64=arm,context:team/db:1=db");
        let find = |name, platform: &str| named(&options, name, &platform.parse().unwrap());
        assert_eq!(find("docker.io/library/os:latest", "linux/amd64"), Some("any"));
        assert_eq!(find("os", "linux/arm64"), Some("arm"));
        assert_eq!(find("docker.io/team/db:1", "linux/amd64"), Some("db"));
        assert_eq!(find("os:2", "linux/amd64"), None);
    }
}
