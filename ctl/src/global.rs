//! The options that every command has, and `--node` for the commands that act on one host.

use clap::{Arg, Subcommand};

use crate::output::Format;
use crate::project_flags::ProjectFlags;

/// The heading of these options in help.
const HEADING: &str = "Global options";

/// Options of every command.
#[derive(Debug, Clone, clap::Args)]
pub struct Global {
    /// Use this context instead of the current one (or set ROADSTEAD_CONTEXT)
    #[arg(long, global = true, help_heading = HEADING, env = "ROADSTEAD_CONTEXT", hide_env = true, value_name = "NAME")]
    pub context: Option<String>,
    /// Connect to the agent at this socket, overriding the context (or set ROADSTEAD_AGENT)
    #[arg(long, global = true, help_heading = HEADING, env = "ROADSTEAD_AGENT", hide_env = true, value_name = "SOCKET")]
    pub agent_socket: Option<std::path::PathBuf>,
    /// Output format: table or json
    #[arg(long, short = 'o', global = true, value_enum, value_name = "FORMAT", default_value_t = Format::Table)]
    #[arg(hide_possible_values = true, help_heading = HEADING)]
    pub output: Format,
    /// Allow stale reads from any controller; works even without a leader
    #[arg(long, global = true, help_heading = HEADING)]
    pub stale: bool,
    /// Set by [`OnHost`]: the node whose agent is meant.
    #[arg(skip)]
    pub node: Option<String>,
    /// Set by `ctl compose`: the project whose services are meant, and no container of a host.
    #[arg(skip)]
    pub project: Option<ProjectFlags>,
}

impl Global {
    /// The same options for the agent of this node of the cluster.
    #[must_use]
    pub fn on_node(&self, node: &str) -> Self {
        Self { node: Some(node.to_owned()), ..self.clone() }
    }
}

/// The option `--node`.
pub(crate) fn node_option() -> Arg {
    // clap takes the variable for the option, but it only says where the local agent is.
    let conflict = std::env::var_os("ROADSTEAD_AGENT").is_none().then_some("agent_socket");
    Arg::new("node")
        .long("node")
        .value_name("NODE")
        .conflicts_with_all(conflict)
        .help("Run the command on this cluster node instead of the local host")
        .help_heading(HEADING)
        .display_order(100)
}

/// A group of commands for one host: this one, or a node of the cluster.
#[derive(Debug, clap::Args)]
#[command(mut_arg("node", |_| node_option().global(true)))]
pub struct OnHost<C: Subcommand> {
    #[arg(long)]
    pub(crate) node: Option<String>,
    /// What to do there.
    #[command(subcommand)]
    pub command: C,
}

impl<C: Subcommand> OnHost<C> {
    /// The global options with the host that is meant.
    pub fn scope<'g>(&self, global: &'g mut Global) -> &'g Global {
        global.node.clone_from(&self.node);
        global
    }
}

/// A top-level command for one host: this one, or a node of the cluster.
#[derive(Debug, clap::Args)]
#[command(mut_arg("node", |_| node_option()))]
pub struct Short<A: clap::Args> {
    #[arg(long)]
    node: Option<String>,
    /// Its own arguments.
    #[command(flatten)]
    pub args: A,
}

impl<A: clap::Args> Short<A> {
    /// The global options with the host that is meant.
    pub fn scope<'g>(&self, global: &'g mut Global) -> &'g Global {
        global.node.clone_from(&self.node);
        global
    }
}
