//! Repositories as contexts of builds, and as sources of `ADD`. The host's `git` fetches them.

use std::io;
use std::path::Path;
use std::process::Stdio;

use agent_engine::content::Digest;
use agent_engine::files::{Tree, archive};
use agent_engine::{Building, Engine, EngineError};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tokio::process::Command;

use crate::scratch::Scratch;

/// How repositories may be reached: nothing of this host, and no programs.
const PROTOCOLS: &str = "http:https:git:ssh";

/// Where a repository is, and what of it is wanted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Repository {
    url: String,
    /// A branch, a tag or a commit; empty for what is checked out by default.
    reference: String,
    /// Empty for all of it.
    directory: String,
}

impl Repository {
    /// Reads an address as Docker has them: `https://host/name.git#reference:directory`, `git@host:name.git`, `github.com/name`;
    /// `None` when it is that of something else.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (address, fragment) = text.split_once('#').unwrap_or((text, ""));
        let (address, query) = address.split_once('?').unwrap_or((address, ""));
        let is_web = address.starts_with("https://") || address.starts_with("http://");
        let is_git = ["git://", "ssh://", "git@"].iter().any(|begin| address.starts_with(begin));
        let url = match address.strip_prefix("github.com/") {
            Some(name) => format!("https://github.com/{name}"),
            None if is_git || is_web && address.trim_end_matches('/').ends_with(".git") => address.to_owned(),
            None => return None,
        };
        let (mut reference, mut directory) = fragment.split_once(':').unwrap_or((fragment, ""));
        for (name, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            match name {
                "ref" | "branch" | "tag" | "commit" => reference = value,
                "subdir" => directory = value,
                _ => {}
            }
        }
        Some(Self { url, reference: reference.to_owned(), directory: directory.to_owned() })
    }

    /// Takes in its files, with `.git` if that is wanted; answers what [`Building::take_in`] does, and the commit. A token opens
    /// what is not for everybody.
    ///
    /// # Errors
    /// What `git` says, or that it is not installed.
    pub async fn fetch(
        &self,
        engine: &Engine,
        building: &Building,
        token: Option<&[u8]>,
        keep_git: bool,
    ) -> Result<(Digest, String), EngineError> {
        let refuse = |reason: String| EngineError::Invalid {
            field: "repository",
            rule: format!("{}: {reason}", self.url),
        };
        let failed = |error: io::Error| refuse(error.to_string());
        if self.url.starts_with('-') || self.reference.starts_with('-') {
            return Err(refuse("a name does not begin with a dash".to_owned()));
        }
        let scratch = Scratch::new(engine).map_err(failed)?;
        let git = Git { directory: scratch.path(), header: token.map(header) };
        let reference = if self.reference.is_empty() { "HEAD" } else { &self.reference };
        git.run(&["init", "--quiet"]).await.map_err(refuse)?;
        let fetched = git.run(&["fetch", "--quiet", "--depth", "1", "--no-tags", &self.url, reference]).await;
        if let Err(reason) = fetched {
            // Some servers give only what has a name: then all that has one is looked through.
            let is_commit = reference.len() >= 7 && reference.bytes().all(|byte| byte.is_ascii_hexdigit());
            if !is_commit {
                return Err(refuse(reason));
            }
            git.run(&["fetch", "--quiet", &self.url, "+refs/*:refs/remotes/origin/*"])
                .await
                .map_err(refuse)?;
            git.run(&["checkout", "--quiet", reference]).await.map_err(refuse)?;
        } else {
            git.run(&["checkout", "--quiet", "FETCH_HEAD"]).await.map_err(refuse)?;
        }
        if scratch.path().join(".gitmodules").exists() {
            // Where they are may be said relative to the repository.
            git.run(&["remote", "add", "origin", &self.url]).await.map_err(refuse)?;
            git.run(&["submodule", "--quiet", "update", "--init", "--recursive", "--depth", "1"])
                .await
                .map_err(refuse)?;
        }
        let commit = git.run(&["rev-parse", "HEAD"]).await.map_err(refuse)?;
        let tree = Tree::open(scratch.path()).map_err(failed)?;
        let path = tree.resolve(self.directory.as_bytes())?;
        if tree.look(&path, false)?.is_none() {
            return Err(refuse(format!("there is no {}", self.directory)));
        }
        let wanted = move |path: &[u8]| keep_git || path != b".git" && !path.ends_with(b"/.git");
        let tree = building.take_in(archive(tree, path, Vec::new(), wanted)).await?;
        Ok((tree, commit.trim().to_owned()))
    }
}

/// What a server takes instead of a password.
fn header(token: &[u8]) -> String {
    let login = [b"x-access-token:", token.trim_ascii()].concat();
    format!("Authorization: Basic {}", STANDARD.encode(login))
}

/// The program, in one directory.
struct Git<'a> {
    directory: &'a Path,
    /// It is in no argument: those are for everybody on the host to see.
    header: Option<String>,
}

impl Git<'_> {
    async fn run(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new("git");
        command
            .current_dir(self.directory)
            .args(["-c", "advice.detachedHead=false", "-c", "core.hooksPath=/dev/null"])
            .args(arguments)
            .env("GIT_ALLOW_PROTOCOL", PROTOCOLS)
            .env("GIT_TERMINAL_PROMPT", "0")
            .env("GIT_SSH_COMMAND", "ssh -o BatchMode=yes")
            .stdin(Stdio::null())
            .kill_on_drop(true);
        if let Some(header) = &self.header {
            command.env("GIT_CONFIG_COUNT", "1");
            command.env("GIT_CONFIG_KEY_0", "http.extraHeader").env("GIT_CONFIG_VALUE_0", header);
        }
        let output = command.output().await.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => {
                "this host has no git: install it, or clone the repository and build its directory".to_owned()
            }
            _ => format!("git: {error}"),
        })?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_those_of_docker() {
        for (text, url, reference, directory) in [
            ("https://a.b/c.git", "https://a.b/c.git", "", ""),
            ("https://a.b/c.git#v1:sub/dir", "https://a.b/c.git", "v1", "sub/dir"),
            ("https://a.b/c.git#:sub", "https://a.b/c.git", "", "sub"),
            ("https://a.b/c.git?ref=main&subdir=x", "https://a.b/c.git", "main", "x"),
            ("git@a.b:c/d.git#main", "git@a.b:c/d.git", "main", ""),
            ("github.com/a/b", "https://github.com/a/b", "", ""),
        ] {
            let expected = Repository {
                url: url.to_owned(),
                reference: reference.to_owned(),
                directory: directory.to_owned(),
            };
            assert_eq!(Repository::parse(text), Some(expected), "{text}");
        }
        for other in ["https://a.b/c.tar.gz", "app", "./a.git", "https://a.b/c.gitx"] {
            assert_eq!(Repository::parse(other), None, "{other}");
        }
    }

    #[test]
    fn a_token_is_a_login() {
        assert_eq!(header(b"t\n"), "Authorization: Basic eC1hY2Nlc3MtdG9rZW46dA==");
    }
}
