//! `ctl node rm --uninstall`: drains a node, removes it, and removes the agent from its host over ssh.

use proto::v1::{
    GetClusterRequest, ListNodesRequest, ListTasksRequest, Node, RemoveNodeRequest, node::Status,
};

use super::data::{self, Leaving};
use super::host::{self, Facts, Script};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::ssh::Destination;
use crate::{output, terminal};

/// The directory that purging the package deletes.
const PURGED: &str = "/var/lib/roadstead/agent";
/// How many volumes are named.
const MAX_NAMED: usize = 20;

/// The options of `node rm` that are about the host.
#[derive(Debug, clap::Args)]
#[group(id = "uninstalling")]
pub(super) struct Options {
    /// Drain the nodes first, and afterwards remove the agent from their hosts over ssh, with all its containers,
    /// images and volumes
    #[arg(long)]
    pub(super) uninstall: bool,
    /// With --uninstall: keep containers, images and volumes on the host's disk
    #[arg(long, requires = "uninstall")]
    keep_data: bool,
    /// With --uninstall: log in here, [USER@]HOST (default: where `node add` did)
    #[arg(long, requires = "uninstall", value_name = "DESTINATION")]
    pub(super) ssh: Option<Destination>,
    /// Do not ask before volumes leave the cluster, or --uninstall deletes data
    #[arg(long, short = 'y')]
    pub(super) yes: bool,
    /// With --uninstall: time to wait for the drain
    #[arg(long, requires = "uninstall", default_value = "10m", value_name = "DURATION")]
    #[arg(value_parser = container_spec::notation::seconds::<u64>)]
    timeout: u64,
}

fn recorded(node: &Node) -> Result<Destination, CommandError> {
    let label = host::recorded_login(node).ok_or_else(|| "it was not added with `ctl node add`".to_owned());
    label.and_then(|label| Ok(label.parse()?)).map_err(|why| {
        CommandError::new(Kind::Usage, format!("cannot tell how to log in to node {}: {why}", node.name))
            .hint("name its host with:  --ssh [USER@]HOST")
    })
}

/// Uninstalls one node; without a drain if `force`. False if the user declines.
///
/// # Errors
/// When the host cannot be reached or is not that node, in which case nothing has changed; or when a step fails.
pub(super) async fn run(
    global: &Global,
    options: &Options,
    name: &str,
    force: bool,
) -> Result<bool, CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let nodes = control.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    // The controller refuses an ID prefix that is too short to be sure of.
    control.list_tasks(ListTasksRequest { node: name.to_owned(), ..ListTasksRequest::default() }).await?;
    let node = super::find(&nodes, name).cloned().ok_or_else(|| {
        CommandError::new(Kind::NotFound, format!("there is no node {name}"))
            .hint("list the nodes:  ctl node ls")
    })?;
    if node.is_manager && nodes.iter().filter(|node| node.is_manager).count() == 1 {
        let text = format!("node {} is the last manager and cannot be removed", node.name);
        return Err(CommandError::new(Kind::Conflict, text).hint("promote another node first"));
    }
    let cluster_id = control.get_cluster(GetClusterRequest {}).await?.into_inner().id;
    let host = options.ssh.clone().map_or_else(|| recorded(&node), Ok)?;
    let facts = host::run(&host, Script::Probe, &[("controllers", ""), ("from_apt", "")], "check the host")
        .await
        .map_err(|error| error.hint("if the host is gone for good, leave out --uninstall"))?;
    if !facts.has("root") {
        let text =
            format!("user {} on {} cannot use sudo without a password", facts.text("user"), host.host());
        return Err(CommandError::new(Kind::Environment, text).hint("log in as root:  --ssh root@HOST"));
    }
    // Addresses are reused, and operators can change labels.
    if !facts.identity().is_some_and(|own| own.node_id == node.id && own.cluster_id == cluster_id) {
        let text = format!("{host} is not the host of node {}; nothing was changed", node.name);
        return Err(CommandError::new(Kind::Conflict, text).hint("name its host with:  --ssh [USER@]HOST"));
    }
    data::confirm(global, &node.name, Leaving::Removal, options.yes).await?;
    if !agreed(options, &host, &facts)? {
        return Ok(false);
    }
    if !force && node.status() == Status::Ready {
        super::drain::drain(global, &node.id, options.timeout).await.map_err(|error| {
            error.hint("nothing was removed; use --force to stop the remaining tasks, or undo the drain with `ctl node activate`")
        })?;
    }
    crate::cmd::steer(global).await?.remove_node(RemoveNodeRequest { node: node.id, force: true }).await?;
    let removal = if options.keep_data { "remove" } else { "purge" };
    let left = host::run(&host, Script::Uninstall, &[("removal", removal)], "uninstall the agent")
        .await
        .map_err(|error| {
            let command = match facts.text("installed") {
                "archive" => format!("/usr/local/share/roadstead/setup {removal}"),
                "rpm" => "rpm --erase roadstead-agent".to_owned(),
                _ => format!("apt {removal} roadstead-agent"),
            };
            error.hint(format!("the node has left the cluster; finish on its host with:  {command}"))
        })?;
    if left.has("kept") {
        output::note(&format!("images and volumes remain in {} on {}", left.text("kept"), host.host()));
    }
    Ok(true)
}

/// Says what will be deleted, and asks.
fn agreed(options: &Options, host: &Destination, facts: &Facts) -> Result<bool, CommandError> {
    if options.keep_data || facts.text("data") != PURGED {
        return Ok(true);
    }
    let volumes = match facts.all("volume") {
        [] => "; it has no volumes".to_owned(),
        all if all.len() > MAX_NAMED => {
            format!(", and these volumes: {}, and more", all[..MAX_NAMED].join(", "))
        }
        all => format!(", and these volumes: {}", all.join(", ")),
    };
    output::note(&format!("this deletes all containers and images on {}{volumes}", host.host()));
    if options.yes {
        return Ok(true);
    }
    terminal::confirm("Continue?").map_err(|error| {
        CommandError::new(error.kind, error.message)
            .hint("use --yes to delete them, or --keep-data to keep them")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_that_the_node_set_itself_is_not_followed() {
        let labels = |value: &str| [(host::SSH_LABEL.to_owned(), value.to_owned())].into();
        let mut node = Node { labels: labels("ssh://root@n1"), ..Node::default() };
        assert!(recorded(&node).is_ok());
        node.agent_labels = labels("ssh://root@n1");
        assert!(recorded(&node).is_err());
        node.labels = labels("-v");
        assert!(recorded(&node).is_err());
    }
}
