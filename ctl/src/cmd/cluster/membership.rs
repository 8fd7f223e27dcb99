//! `ctl cluster init`, `join` and `leave`: the agent of this host enters or leaves a cluster, and on a manager runs the
//! controller.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use proto::v1::local_cluster_client::LocalClusterClient;
use proto::v1::{
    InitClusterRequest, InitClusterResponse, JoinClusterRequest, LeaveClusterRequest, NodeOptions,
};

use super::restore;
use crate::cmd;
use crate::context::{self, Config, Context};
use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Format};

/// The context that `init` writes.
const CONTEXT: &str = "local";

/// The addresses of this host in the cluster.
#[derive(Debug, clap::Args)]
pub struct Addresses {
    /// Address or interface at which other hosts reach this one [default: the one that routes to the cluster,
    /// or that of the default route]
    #[arg(long, alias = "advertise-addr", value_name = "IP|INTERFACE[:PORT]")]
    advertise: Option<String>,
    /// Address on which the controller listens while this host is a manager [default: 0.0.0.0:7443]
    #[arg(long, alias = "listen-addr", value_name = "IP|INTERFACE[:PORT]")]
    listen: Option<String>,
}

impl From<Addresses> for NodeOptions {
    fn from(addresses: Addresses) -> Self {
        Self {
            listen_address: addresses.listen.unwrap_or_default(),
            advertise_address: addresses.advertise.unwrap_or_default(),
            ..Self::default()
        }
    }
}

/// The options of `init`.
#[derive(Debug, clap::Args)]
pub struct Init {
    #[command(flatten)]
    addresses: Addresses,
    /// On a manager whose cluster has lost its quorum for good: keep the cluster's state, and go on as its only
    /// manager
    #[arg(long)]
    force_new_cluster: bool,
    /// With --force-new-cluster: file with the unlock key, if the cluster has autolock
    #[arg(long, value_name = "FILE", requires = "force_new_cluster")]
    unlock_key_file: Option<PathBuf>,
    /// Private network within which traffic between nodes is not encrypted, which is faster; may be repeated
    #[arg(long, value_name = "CIDR", value_delimiter = ',', conflicts_with = "force_new_cluster")]
    trusted_network: Vec<String>,
    #[command(flatten)]
    restore: restore::Options,
}

/// The options of `join`.
#[derive(Debug, clap::Args)]
pub struct Join {
    /// Join token from `ctl cluster token` or `docker swarm join-token` (or set ROADSTEAD_JOIN_TOKEN)
    #[arg(long, env = "ROADSTEAD_JOIN_TOKEN", hide_env = true)]
    token: String,
    /// Addresses of the cluster's controllers
    #[arg(required = true, value_name = "HOST:PORT")]
    controllers: Vec<String>,
    /// Take the place of this lost node: its name, its labels, and its volumes from their copies or backups
    #[arg(long, value_name = "NODE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    replace: Option<String>,
    #[command(flatten)]
    addresses: Addresses,
}

pub(super) async fn agent(global: &Global) -> Result<LocalClusterClient, CommandError> {
    cmd::host(global).await.map(LocalClusterClient::new)
}

pub(super) fn print_node(global: &Global, node_id: &str) {
    match global.output {
        Format::Json => output::json(&serde_json::json!({ "node_id": node_id })),
        Format::Table => output::line(node_id),
    }
}

pub(super) async fn init(global: &Global, args: Init) -> Result<ExitCode, CommandError> {
    if args.restore.restore.is_some() {
        return Box::pin(restore::run(global, &args.restore, args.addresses.into())).await;
    }

    let unlock_key = args.unlock_key_file.as_deref().map(restore::read).transpose()?.unwrap_or_default();
    let request = InitClusterRequest {
        unlock_key: String::from_utf8_lossy(&unlock_key).trim_start_matches('\u{feff}').trim().to_owned(),
        node: Some(args.addresses.into()),
        force_new_cluster: args.force_new_cluster,
        trusted_networks: args.trusted_network,
        ..InitClusterRequest::default()
    };
    let made = agent(global).await?.init_cluster(request).await?.into_inner();
    print_node(global, &made.node_id);
    let address = &made.advertised_address;
    output::note("this host is the manager of the cluster; to add another, run there:");
    output::note(&format!(
        "  ctl cluster join --token TOKEN {address}   # TOKEN from `ctl cluster token` here"
    ));
    if let Err(error) = remember(global, &made) {
        output::note(&format!("warning: no context was saved for the cluster: {error}"));
    }
    Ok(ExitCode::SUCCESS)
}

/// Makes the new cluster the current context, and returns its name. Over ssh, `ctl` on the manager finds it by itself.
pub(super) fn remember(global: &Global, made: &InitClusterResponse) -> Result<Option<String>, CommandError> {
    if global.agent_socket.is_none() && Config::known()?.ssh(global.context.as_deref())?.is_some() {
        return Ok(None);
    }
    let bundle = Path::new(&made.admin_bundle);
    let local = Context {
        controllers: vec![made.local_address.clone()],
        root: bundle.join("root.pem"),
        cert: bundle.join("cert.pem"),
        key: bundle.join("key.pem"),
        agent: Some(cmd::agent_socket(global)?),
        pem: None,
        is_cluster_only: false,
    };
    let path = context::path()?;
    let mut config = Config::load(&path)?;
    // A context of that name for another cluster is kept.
    let is_free = |name: &String| config.contexts.get(name).is_none_or(|known| known.cert == local.cert);
    let numbered = (2..).map(|number: u32| format!("{CONTEXT}-{number}"));
    let name = std::iter::once(CONTEXT.to_owned()).chain(numbered).find(is_free).unwrap_or_default();
    config.contexts.insert(name.clone(), local);
    config.current.clone_from(&name);
    config.save(&path)?;
    Ok(Some(name))
}

pub(super) async fn join(global: &Global, args: Join) -> Result<ExitCode, CommandError> {
    let node = Some(args.addresses.into());
    let replaces = args.replace.clone().unwrap_or_default();
    let request = JoinClusterRequest { node, controllers: args.controllers, token: args.token, replaces };
    let joined = agent(global).await?.join_cluster(request).await?.into_inner();
    print_node(global, &joined.node_id);
    output::note(&format!(
        "this host joined the cluster as a {}",
        if joined.is_manager { "manager" } else { "worker" }
    ));
    if let Some(name) = args.replace {
        output::note(&format!(
            "it replaces node {name}, whose volumes come back now; `ctl status` on a manager shows the progress"
        ));
    }
    Ok(cmd::status::report_join(&joined.findings))
}

pub(super) async fn leave(global: &Global, force: bool) -> Result<(), CommandError> {
    agent(global).await?.leave_cluster(LeaveClusterRequest { force }).await?;
    output::note("this host has left the cluster; its volumes and images stay");
    // The certificate of the context that `init` wrote went with the controller's data.
    let Ok(path) = context::path() else { return Ok(()) };
    let mut config = Config::load(&path)?;
    let is_gone =
        |known: &Context| known.cert.ends_with("swarm/controller/admin/cert.pem") && !known.cert.exists();
    if config.contexts.get(&config.current).is_some_and(is_gone) {
        config.contexts.remove(&std::mem::take(&mut config.current));
        config.save(&path)?;
    }
    Ok(())
}
