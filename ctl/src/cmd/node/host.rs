//! The scripts in `host/`, which run on a host through ssh. A script arrives on standard input, after its variables and
//! before its data, so that none of these appears on a command line. It reports in lines of `@key value`.

pub(crate) mod packages;

use std::collections::BTreeMap;

use proto::v1::Node;
use serde::Deserialize;
use tokio::io::AsyncWriteExt;

use crate::error::CommandError;
use crate::ssh::{self, Destination, Session};

pub(crate) use container_spec::task::SSH_LABEL;

/// The most lines that are read while waiting for a script.
const MAX_LINES: usize = 10_000;
const COMMON: &str = include_str!("host/common.sh");

/// What can be done on a host.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Script {
    /// Reports facts and changes nothing.
    Probe,
    /// Installs, starts and joins the agent; undoes that unless it is told to commit.
    Install,
    /// Removes the agent.
    Uninstall,
    /// Reports which daemons of a cluster run there, and their packages.
    Survey,
    /// Installs newer packages, and waits until the daemons run from them.
    Upgrade,
}

/// Where `node add` logged in. A node can set labels on itself, so those do not count.
pub(crate) fn recorded_login(node: &Node) -> Option<&String> {
    node.labels.get(SSH_LABEL).filter(|label| node.agent_labels.get(SSH_LABEL) != Some(label))
}

/// Starts a script with these variables.
pub(crate) async fn start(
    host: &Destination,
    script: Script,
    variables: &[(&str, &str)],
) -> Result<Session, CommandError> {
    let body = match script {
        Script::Probe => include_str!("host/probe.sh"),
        Script::Install => include_str!("host/install.sh"),
        Script::Uninstall => include_str!("host/uninstall.sh"),
        Script::Survey => concat!(include_str!("host/daemons.sh"), include_str!("host/survey.sh")),
        Script::Upgrade => concat!(include_str!("host/daemons.sh"), include_str!("host/upgrade.sh")),
    };
    let shell = match script {
        Script::Probe => "sh -s".to_owned(),
        // Unlike dash, bash reads no further than the line that it runs, which leaves the data to the script.
        _ => ssh::as_root("bash -s"),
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
pub(crate) struct Facts(BTreeMap<String, Vec<String>>);

/// The cluster that a host has joined, by its own account.
#[derive(Debug, Deserialize)]
pub(crate) struct Identity {
    pub(crate) node_id: String,
    pub(crate) cluster_id: String,
}

impl Facts {
    /// Reads reports up to the one called `last`; none if the script ends before that.
    pub(crate) async fn until(session: &mut Session, last: &str) -> Option<Self> {
        let mut facts = Self::default();
        for _ in 0..MAX_LINES {
            if facts.add(&ssh::line(&mut session.output).await?) == Some(last) {
                return Some(facts);
            }
        }
        None
    }

    /// Takes note of a line if it is a report, and returns its key.
    pub(crate) fn add<'l>(&mut self, line: &'l str) -> Option<&'l str> {
        let report = line.strip_prefix('@')?;
        let (key, value) = report.split_once(' ').unwrap_or((report, ""));
        self.0.entry(key.to_owned()).or_default().push(value.to_owned());
        Some(key)
    }

    pub(crate) fn all(&self, key: &str) -> &[String] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn text(&self, key: &str) -> &str {
        self.all(key).first().map_or("", String::as_str)
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    pub(crate) fn identity(&self) -> Option<Identity> {
        let is_id = |id: &str| id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        let identity: Identity = serde_json::from_str(self.text("identity")).ok()?;
        (is_id(&identity.node_id) && is_id(&identity.cluster_id)).then_some(identity)
    }
}

/// Runs a script that needs no data to its end.
pub(crate) async fn run(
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
pub(crate) async fn end(session: Session) -> ssh::Ending {
    let Session { input, output, process } = session;
    drop((input, output));
    process.wait().await
}
