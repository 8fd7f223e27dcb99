//! Where help shows `--stale`: on the commands that only read the cluster's state. Every command accepts it.

use clap::{Arg, Command};

/// The groups whose commands talk to the controllers.
const CLUSTER_GROUPS: [&str; 12] = [
    "audit",
    "cluster",
    "config",
    "controller",
    "network",
    "node",
    "route",
    "secret",
    "service",
    "stack",
    "user",
    "volume",
];

/// The commands of those groups that only read.
const READS: [&str; 11] =
    ["can", "explain", "info", "inspect", "ls", "ps", "revisions", "root", "routes", "services", "settings"];

/// Hides `--stale` from the help of all other commands.
pub(super) fn hide_where_meaningless(root: Command) -> Command {
    let Some(stale) = root.get_arguments().find(|argument| argument.get_id() == "stale").cloned() else {
        return root;
    };
    root.mut_subcommands(|group| {
        let is_of_cluster = CLUSTER_GROUPS.contains(&group.get_name());
        with_stale(group, &stale, false).mut_subcommands(|command| {
            let is_shown = is_of_cluster && READS.contains(&command.get_name());
            with_stale(command, &stale, is_shown)
        })
    })
}

/// An argument with the ID of a global option replaces that option for the command and its subcommands.
fn with_stale(command: Command, stale: &Arg, is_shown: bool) -> Command {
    command.arg(stale.clone().hide(!is_shown))
}
