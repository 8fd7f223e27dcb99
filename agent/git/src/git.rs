//! Runs git in a sandbox that has one repository's credentials, and none of the host's.

use agent_engine::storage::tool::{GIT, Run};
use container_spec::git::Url;
use proto::v1::{GitCommit, GitRemote};
use tokio::io::AsyncReadExt as _;

use crate::failure::Failure;
use crate::workspace::Workspace;

/// What git prints beyond this is dropped.
const MAX_OUTPUT_BYTES: u64 = 1 << 20;
/// 2 GiB of memory: a tiny repository can describe billions of files. Files get the modes that they have on a laptop.
const WRAPPER: &str = r#"ulimit -d 2097152; umask 022; exec "$@""#;
const SSH: &str = "ssh -F /dev/null -i /ssh-key -o IdentitiesOnly=yes -o BatchMode=yes -o StrictHostKeyChecking=yes -o UserKnownHostsFile=/known-hosts";

pub(crate) struct Git<'a> {
    pub(crate) remote: &'a GitRemote,
    /// Without one, it can only ask the remote.
    pub(crate) workspace: Option<&'a Workspace>,
}

impl Git<'_> {
    /// The newest commit of a branch, if there is such a branch. An empty name means the default one.
    pub(crate) async fn resolve(&self, branch: &str) -> Result<Option<GitCommit>, Failure> {
        let name = if branch.is_empty() { "HEAD".to_owned() } else { format!("refs/heads/{branch}") };
        // With --heads the server leaves out its tags and pull requests.
        let option = if branch.is_empty() { "--symref" } else { "--heads" };
        let listed = self.run(&["ls-remote", option, "--", &self.remote.url, &name]).await?;
        let mut head = GitCommit { branch: branch.to_owned(), ..GitCommit::default() };
        for (value, _) in
            listed.lines().filter_map(|line| line.split_once('\t')).filter(|(_, found)| *found == name)
        {
            match value.strip_prefix("ref: refs/heads/") {
                Some(default) => default.clone_into(&mut head.branch),
                None => value.clone_into(&mut head.id),
            }
        }
        Ok(Some(head).filter(|head| !head.id.is_empty() && !head.branch.is_empty()))
    }

    /// Returns what it has printed.
    pub(crate) async fn run(&self, arguments: &[&str]) -> Result<String, Failure> {
        let mut run = self.sandbox()?;
        run.command.args(arguments);
        let mut running = run.spawn()?;
        let mut stdout = running.stdout();
        let mut printed = Vec::new();
        (&mut stdout).take(MAX_OUTPUT_BYTES).read_to_end(&mut printed).await?;
        tokio::io::copy(&mut stdout, &mut tokio::io::sink()).await?;
        match running.finish().await {
            Ok(()) => Ok(String::from_utf8_lossy(&printed).into_owned()),
            Err(error)
                if ["terminal prompts disabled", "Authentication failed"]
                    .iter()
                    .any(|words| error.to_string().contains(words)) =>
            {
                Err(Failure::Login)
            }
            Err(error) => Err(error.into()),
        }
    }

    fn sandbox(&self) -> Result<Run, Failure> {
        let remote = self.remote;
        let url = remote.url.parse::<Url>().map_err(|rule| Failure::Invalid(rule.to_string()))?;
        let origin = url.web_origin();
        let mut settings = [
            "core.hooksPath=/dev/null",
            "gc.auto=0",
            "maintenance.auto=false",
            "core.fsync=none",
            "fetch.recurseSubmodules=no",
        ]
        .map(str::to_owned)
        .to_vec();
        let mut run = GIT.confined(&[])?.through(WRAPPER).networked();
        if !remote.password.is_empty() {
            // Only for the forge: a submodule or a redirect may lead anywhere.
            settings.push(format!("credential.{origin}.helper=!cat /login #"));
            run = run.file(
                "/login",
                0o600,
                format!("username={}\npassword={}\n", remote.username, remote.password),
            );
        }
        if remote.ssh_key.is_empty() {
            settings.push(format!("url.{origin}/.insteadOf=git@{}:", url.host));
        } else {
            run = run.file("/ssh-key", 0o600, format!("{}\n", remote.ssh_key)).file(
                "/known-hosts",
                0o600,
                remote.known_hosts.as_str(),
            );
        }
        if !remote.ca.is_empty() {
            settings.push(format!("http.{origin}.sslCAInfo=/ca.pem"));
            run = run.file("/ca.pem", 0o600, remote.ca.as_str());
        }
        if let Some(workspace) = self.workspace {
            run = run
                .writable(&workspace.objects(), "/git")
                .writable(&workspace.checkout(), "/checkout")
                .within("/checkout");
            run.command.envs([("GIT_DIR", "/git"), ("GIT_WORK_TREE", "/checkout")]);
        }
        run.command
            .env("GIT_ALLOW_PROTOCOL", format!("https:ssh:{}", url.scheme))
            .envs([
                ("GIT_TERMINAL_PROMPT", "0"),
                ("GIT_SSH_COMMAND", SSH),
                ("GIT_CONFIG_NOSYSTEM", "1"),
                ("HOME", "/tmp"),
            ])
            .args(settings.iter().flat_map(|setting| ["-c", setting]));
        Ok(run)
    }
}
