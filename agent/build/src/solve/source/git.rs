//! Repositories. The host's `git` fetches them, with the client's token or SSH agent.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Stdio;

use agent_engine::files::{FileKind, Tree, archive};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use buildkit::pb::SshOpt;
use tokio::process::Command;

use crate::error::{Failure, Invalid, Result};
use crate::options::Options;
use crate::plan::source::{is_web, redacted};
use crate::scratch::Scratch;
use crate::snapshot::Files;
use crate::solve::Build;

/// The variables of the agent that git gets: those that say how this host reaches the network.
const INHERITED: [&str; 8] = [
    "PATH",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "GIT_SSL_CAINFO",
];

/// `address` is `host/path#reference:directory`.
pub(super) async fn check_out(build: &Build, address: &str, options: &Options) -> Result<Files> {
    let (remote, fragment) = address.split_once('#').unwrap_or((address, ""));
    let (reference, directory) = fragment.split_once(':').unwrap_or((fragment, ""));
    let url = options.get("git.fullurl").map_or_else(|| format!("https://{remote}"), str::to_owned);
    let shown = redacted(&url);
    let url = url.split('#').next().unwrap_or_default();
    if url.starts_with('-') || reference.starts_with('-') {
        return Err(Invalid::Repository { url: shown, reference: reference.to_owned() }.into());
    }
    let scratch = Scratch::new(build.engine())?;
    let mut git =
        Git { directory: scratch.path().to_owned(), variables: authorization(build, url, options).await? };
    let agent = match (options.get("git.mountsshsock"), build.client.session()) {
        (Some(id), Ok(session)) => {
            session
                .ssh_socket(build.engine(), &SshOpt { id: id.to_owned(), mode: 0o600, ..SshOpt::default() })
                .await?
        }
        _ => None,
    };
    git.variables.extend(agent.as_ref().map(|socket| ("SSH_AUTH_SOCK", socket.path.clone().into())));
    let wanted = if reference.is_empty() { "HEAD" } else { reference };
    let Fetched { commit, object, time } =
        git.fetch(url, wanted, options).await.map_err(|error| error.context(&shown))?;
    let is_other = |expected: &&str| !commit.starts_with(expected) && !object.starts_with(expected);
    if let Some(expected) = options.get("git.checksum").filter(is_other) {
        return Err(
            Failure::CommitMismatch { url: shown, actual: commit, expected: expected.to_owned() }.into()
        );
    }
    build.materials.lock().insert(format!("{shown}#{reference}"), format!("sha1:{commit}"));
    let tree = Tree::open(scratch.path())?;
    let path = tree.resolve(directory.as_bytes())?;
    if !tree.look(&path, false)?.is_some_and(|found| found.info.kind == FileKind::Directory) {
        return Err(Failure::NotInRepository { url: shown, directory: directory.to_owned() }.into());
    }
    let keeps_git = options.is_on("git.keepgitdir");
    let wanted = move |path: &[u8]| keeps_git || path != b".git" && !path.ends_with(b"/.git");
    let files = Files::unpack(build.engine(), archive(tree, path, Vec::new(), wanted)).await?;
    Ok(Files { modified: time, ..files })
}

/// Variables that make git send a secret to this repository's host and to no other. Arguments would show in `ps`.
async fn authorization(build: &Build, url: &str, options: &Options) -> Result<Vec<(&'static str, OsString)>> {
    let origin = redacted(url).split('/').take(3).collect::<Vec<_>>().join("/");
    for suffix in [format!(".{}", origin.rsplit('/').next().unwrap_or_default()), String::new()] {
        for (key, is_token) in [("git.authheadersecret", false), ("git.authtokensecret", true)] {
            let Some(name) = options.get(key).filter(|_| is_web(url)) else { continue };
            let Some(secret) = build.client.secret(&format!("{name}{suffix}")).await? else { continue };
            let secret = String::from_utf8_lossy(secret.trim_ascii());
            let value = if is_token {
                format!("Basic {}", BASE64_STANDARD.encode(format!("x-access-token:{secret}")))
            } else {
                secret.into()
            };
            return Ok(vec![
                ("GIT_CONFIG_COUNT", "1".into()),
                ("GIT_CONFIG_KEY_0", format!("http.{origin}/.extraHeader").into()),
                ("GIT_CONFIG_VALUE_0", format!("Authorization: {value}").into()),
            ]);
        }
    }
    Ok(Vec::new())
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

struct Git {
    directory: PathBuf,
    variables: Vec<(&'static str, OsString)>,
}

/// What was checked out.
struct Fetched {
    commit: String,
    /// What the reference names: the commit, or an annotated tag.
    object: String,
    /// Of the commit, in seconds since 1970.
    time: Option<i64>,
}

impl Git {
    /// Checks a reference out, with its submodules unless the options say otherwise.
    async fn fetch(&self, url: &str, reference: &str, options: &Options) -> Result<Fetched> {
        self.run(&["init", "--quiet"]).await?;
        self.run(&["remote", "add", "origin", url]).await?;
        let name = self.full_name(reference).await?;
        let wanted = name.as_deref().unwrap_or(reference);
        let fetched = match self.run(&["fetch", "--quiet", "--depth=1", "--no-tags", "origin", wanted]).await
        {
            Ok(_) => "FETCH_HEAD",
            // Some servers give out only commits that have a name.
            Err(_) if reference.len() >= 7 && is_hex(reference) => {
                self.run(&["fetch", "--quiet", "--tags", "origin"]).await.map(|_| reference)?
            }
            Err(error) => return Err(error),
        };
        let object = self.run(&["rev-parse", "--verify", fetched]).await?;
        self.run(&["checkout", "--quiet", "--detach", &object]).await?;
        if let Some(name) = &name {
            // For `git describe` in a `.git` that is kept.
            self.run(&["update-ref", name, &object]).await?;
        }
        if self.directory.join(".gitmodules").exists() && !options.is_on("git.skipsubmodules") {
            self.run(&["submodule", "--quiet", "update", "--init", "--recursive", "--depth=1"]).await?;
        }
        // A `.git` that is kept has no password, and no times that would defeat the cache.
        self.run(&["remote", "set-url", "origin", &redacted(url)]).await?;
        self.run(&["read-tree", "HEAD"]).await?;
        let head = self.run(&["log", "--max-count=1", "--format=%H %ct"]).await?;
        let (commit, time) = head.split_once(' ').unwrap_or((&head, ""));
        Ok(Fetched { commit: commit.to_owned(), object, time: time.parse().ok().filter(|time| *time >= 0) })
    }

    /// `refs/heads/NAME` or `refs/tags/NAME`, if the remote has it. A branch wins over a tag, as in BuildKit.
    async fn full_name(&self, reference: &str) -> Result<Option<String>> {
        if reference == "HEAD" || reference.len() >= 40 && is_hex(reference) {
            return Ok(None);
        }
        let names = ["", "refs/heads/", "refs/tags/"].map(|prefix| format!("{prefix}{reference}"));
        let listed = self.run(&["ls-remote", "origin", reference]).await?;
        Ok(names.into_iter().find(|name| listed.lines().any(|line| line.split('\t').nth(1) == Some(name))))
    }

    async fn run(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new("git");
        command
            .current_dir(&self.directory)
            .args(["-c", "core.hooksPath=/dev/null", "-c", "core.logAllRefUpdates=false"])
            .args(arguments)
            .env_clear()
            .envs(
                std::env::vars_os()
                    .filter(|(name, _)| INHERITED.iter().any(|kept| name.eq_ignore_ascii_case(kept))),
            )
            // Nothing of this host's file system, and no helper programs.
            .env("GIT_ALLOW_PROTOCOL", "http:https:git:ssh")
            .env("GIT_TERMINAL_PROMPT", "0")
            // Nor its configuration, which would change files and lend its credentials to any Dockerfile.
            .envs([("GIT_CONFIG_NOSYSTEM", "1"), ("GIT_ATTR_NOSYSTEM", "1"), ("HOME", "/dev/null")])
            .env(
                "GIT_SSH_COMMAND",
                "ssh -F /dev/null -o BatchMode=yes -o IdentityFile=none -o StrictHostKeyChecking=accept-new",
            )
            .envs(self.variables.iter().cloned())
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let output = command.output().await.map_err(|error| Failure::GitNotRunnable(error.into()))?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() {
            Ok(text(&output.stdout))
        } else {
            Err(Failure::Git { stderr: text(&output.stderr) }.into())
        }
    }
}
