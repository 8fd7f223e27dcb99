//! The scripts in `host/`, which run on a host through ssh. A script arrives on standard input, after its variables and
//! before its data, so that none of these appears on a command line. It reports in lines of `@key value`.

use std::collections::BTreeMap;

use serde::Deserialize;
use tokio::io::AsyncWriteExt;

use crate::error::CommandError;
use crate::ssh::{self, Destination, Session};

/// The node label in which `node add` records how to log in to the host.
pub(super) const SSH_LABEL: &str = "roadstead.ssh";
/// The most lines that are read while waiting for a script.
const MAX_LINES: usize = 10_000;
const COMMON: &str = include_str!("host/common.sh");

/// What can be done on a host.
#[derive(Debug, Clone, Copy)]
pub(super) enum Script {
    /// Reports facts and changes nothing.
    Probe,
    /// Installs, starts and joins the agent; undoes that unless it is told to commit.
    Install,
    /// Removes the agent.
    Uninstall,
}

/// Starts a script with these variables.
pub(super) async fn start(
    host: &Destination,
    script: Script,
    variables: &[(&str, &str)],
) -> Result<Session, CommandError> {
    let (shell, body) = match script {
        Script::Probe => ("sh -s".to_owned(), include_str!("host/probe.sh")),
        // Unlike dash, bash reads no further than the line that it runs, which leaves the data to the script.
        Script::Install => (ssh::as_root("bash -s"), include_str!("host/install.sh")),
        Script::Uninstall => (ssh::as_root("bash -s"), include_str!("host/uninstall.sh")),
    };
    let assign = |(name, value): &(&str, &str)| format!("{name}='{}'\n", value.replace('\'', r"'\''"));
    let text: String = variables.iter().map(assign).chain([COMMON, body].map(str::to_owned)).collect();
    let mut session = host.start(&shell)?;
    // If ssh has ended already, its exit code tells why.
    let _ = session.input.write_all(text.as_bytes()).await;
    Ok(session)
}

/// What a script has reported.
#[derive(Debug, Default)]
pub(super) struct Facts(BTreeMap<String, Vec<String>>);

/// The cluster that a host has joined, by its own account.
#[derive(Debug, Deserialize)]
pub(super) struct Identity {
    pub(super) node_id: String,
    pub(super) cluster_id: String,
}

impl Facts {
    /// Reads reports up to the one called `last`; none if the script ends before that.
    pub(super) async fn until(session: &mut Session, last: &str) -> Option<Self> {
        let mut facts = Self::default();
        for _ in 0..MAX_LINES {
            if facts.add(&ssh::line(&mut session.output).await?) == Some(last) {
                return Some(facts);
            }
        }
        None
    }

    /// Takes note of a line if it is a report, and returns its key.
    pub(super) fn add<'l>(&mut self, line: &'l str) -> Option<&'l str> {
        let report = line.strip_prefix('@')?;
        let (key, value) = report.split_once(' ').unwrap_or((report, ""));
        self.0.entry(key.to_owned()).or_default().push(value.to_owned());
        Some(key)
    }

    pub(super) fn all(&self, key: &str) -> &[String] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }

    pub(super) fn text(&self, key: &str) -> &str {
        self.all(key).first().map_or("", String::as_str)
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    pub(super) fn identity(&self) -> Option<Identity> {
        let is_id = |id: &str| id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        let identity: Identity = serde_json::from_str(self.text("identity")).ok()?;
        (is_id(&identity.node_id) && is_id(&identity.cluster_id)).then_some(identity)
    }
}

/// Runs a script that needs no data to its end.
pub(super) async fn run(
    host: &Destination,
    script: Script,
    variables: &[(&str, &str)],
    what: &str,
) -> Result<Facts, CommandError> {
    let mut session = start(host, script, variables).await?;
    let facts = Facts::until(&mut session, "done").await;
    let ending = end(session).await;
    facts.ok_or_else(|| ending.error(what))
}

/// Closes a script's input and waits for it to end.
pub(super) async fn end(session: Session) -> ssh::Ending {
    let Session { input, output, process } = session;
    drop((input, output));
    process.wait().await
}
