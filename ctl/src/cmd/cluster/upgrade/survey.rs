//! Finds the host of each node and controller, logs in, and asks it what it runs. The host's answer decides, since addresses
//! are reused and labels can be wrong.

use std::path::Path;

use proto::v1::{Controller, Node};

use super::health::Snapshot;
use crate::cmd::node::host::{self, Facts, Script};
use crate::error::CommandError;
use crate::ssh::Destination;

/// Every installation of a daemon has it.
const SETTINGS: &str = "/etc/roadstead";

/// How to reach the hosts.
#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Where to log in for a node or controller (default: where `node add` did, or else its address)
    #[arg(long, value_name = "NAME=[USER@]HOST", value_parser = named_destination)]
    ssh: Vec<(String, Destination)>,
    /// User for logins at an address; any but root needs sudo without a password (default: as ssh chooses)
    #[arg(long, value_name = "USER")]
    ssh_user: Option<String>,
    /// Leave out the host of this node or controller, such as one that is down
    #[arg(long, value_name = "NAME")]
    pub(super) skip: Vec<String>,
}

fn named_destination(text: &str) -> Result<(String, Destination), String> {
    let (name, destination) = text.split_once('=').ok_or("expected NAME=[USER@]HOST")?;
    Ok((name.to_owned(), destination.parse()?))
}

/// A machine with a node, a controller, or both.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) name: String,
    pub(super) login: Destination,
    pub(super) node: Option<Node>,
    pub(super) controllers: Vec<Controller>,
    pub(super) facts: Facts,
}

impl Host {
    /// None if the machine runs nothing of this cluster.
    pub(super) fn identify(login: Destination, facts: Facts, cluster: &Snapshot) -> Option<Self> {
        let node = facts.identity().and_then(|own| cluster.nodes.iter().find(|node| node.id == own.node_id));
        let is_here =
            |controller: &&Controller| facts.all("controller").contains(&controller.number.to_string());
        let controllers: Vec<Controller> = cluster.controllers.iter().filter(is_here).cloned().collect();
        let name = node.map(|node| &node.name).or(controllers.first().map(|first| &first.name))?.clone();
        Some(Self { name, login, node: node.cloned(), controllers, facts })
    }

    pub(super) fn role(&self) -> &'static str {
        match (&self.node, &self.controllers[..]) {
            (None, _) => "controller",
            (Some(_), []) => "worker",
            (Some(_), _) => "manager",
        }
    }

    pub(super) fn runs(&self, member: Member<'_>) -> bool {
        match member {
            Member::Node(node) => self.node.as_ref().is_some_and(|own| own.id == node.id),
            Member::Controller(controller) => {
                self.controllers.iter().any(|own| own.number == controller.number)
            }
        }
    }
}

/// What a host can be to the cluster.
#[derive(Debug, Clone, Copy)]
pub(super) enum Member<'a> {
    Node(&'a Node),
    Controller(&'a Controller),
}

impl Member<'_> {
    fn name(&self) -> &String {
        match self {
            Self::Node(node) => &node.name,
            Self::Controller(controller) => &controller.name,
        }
    }

    fn login(&self, options: &Options) -> Result<Destination, String> {
        if let Some((_, given)) = options.ssh.iter().find(|(name, _)| name == self.name()) {
            return Ok(given.clone());
        }
        let address = match self {
            Self::Node(node) => match host::recorded_login(node) {
                Some(recorded) => return Ok(recorded.parse()?),
                None => &node.address,
            },
            Self::Controller(controller) => &controller.address,
        };
        // Only the host: a node does not get to choose the user or the port.
        let address: Destination = address.parse()?;
        let user = options.ssh_user.as_ref().map(|user| format!("{user}@")).unwrap_or_default();
        Ok(format!("{user}{}", address.host()).parse()?)
    }
}

/// All hosts that are not skipped, or a line for each one that cannot be found.
pub(super) async fn find_hosts(
    options: &Options,
    cluster_id: &str,
    cluster: &Snapshot,
) -> Result<Vec<Host>, Vec<String>> {
    let members: Vec<Member<'_>> = cluster
        .nodes
        .iter()
        .map(Member::Node)
        .chain(cluster.controllers.iter().map(Member::Controller))
        .collect();
    let mut named = options.skip.iter().chain(options.ssh.iter().map(|(name, _)| name));
    if let Some(unknown) = named.find(|name| members.iter().all(|member| member.name() != *name)) {
        return Err(vec![format!(
            "there is no node or controller {unknown}; see `ctl node ls` and `ctl controller ls`"
        )]);
    }
    let survey = async |login: Destination| -> Result<Option<Host>, CommandError> {
        let facts = host::run(&login, Script::Survey, &[("cluster", cluster_id)], "check the host").await?;
        Ok(Host::identify(login, facts, cluster))
    };
    let mut hosts: Vec<Host> = Vec::new();
    // A manager can seldom log in to itself. Where this fails, ssh is tried below.
    if Path::new(SETTINGS).exists() {
        hosts.extend(survey(Destination::this_host()).await.ok().flatten());
    }
    let (skipped, wanted): (Vec<Member<'_>>, _) =
        members.into_iter().partition(|member| options.skip.contains(member.name()));
    let mut problems = std::collections::BTreeMap::new();
    for member in wanted {
        let name = member.name();
        if problems.contains_key(name) || hosts.iter().any(|host| host.runs(member)) {
            continue;
        }
        let why = match member.login(options) {
            Err(why) => why,
            Ok(login) => match survey(login.clone()).await {
                Ok(Some(host)) if host.runs(member) => {
                    hosts.push(host);
                    continue;
                }
                Ok(_) => format!("{login} does not run it as a service"),
                Err(error) => format!("{error} ({})", error.hints.join("; ")),
            },
        };
        problems
            .insert(name.clone(), format!("{name}: {why}. Use --ssh {name}=[USER@]HOST, or --skip {name}"));
    }
    hosts.retain(|host| !skipped.iter().any(|member| host.runs(*member)));
    if problems.is_empty() { Ok(hosts) } else { Err(problems.into_values().collect()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_the_given_one_or_the_recorded_one_or_the_address() {
        let mut options = Options { ssh: Vec::new(), ssh_user: Some("ops".into()), skip: Vec::new() };
        let mut node = Node { name: "n1".into(), address: "[2001:db8::1]:7444".into(), ..Node::default() };
        let login = |node: &Node, options: &Options| Member::Node(node).login(options).unwrap().to_string();
        node.labels.insert(host::SSH_LABEL.into(), "ssh://root@n1:2222".into());
        assert_eq!(login(&node, &options), "ssh://root@n1:2222");
        node.agent_labels = node.labels.clone();
        assert_eq!(login(&node, &options), "ssh://ops@[2001:db8::1]", "a label that the node set itself");
        options.ssh.push(named_destination("n1=me@there").unwrap());
        assert_eq!(login(&node, &options), "ssh://me@there");
    }
}
