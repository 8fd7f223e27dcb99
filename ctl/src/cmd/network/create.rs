//! `ctl network create`.

use std::ffi::OsStr;
use std::process::ExitCode;

use proto::v1::{CreateNetworkRequest, NetworkSpec};

use super::addresses::Addresses;
use super::cluster;
use crate::cmd::container::refused::{List, Refusal, Refused, switch, valued};
use crate::cmd::volume::pair;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::flag::{self, OutputFlag};
use crate::output::{self};

/// Create a network
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Name for the new network
    name: String,
    /// Network driver: bridge or macvlan for this host, overlay for the whole cluster
    #[arg(long, short = 'd', default_value = "bridge", value_name = "DRIVER")]
    driver: String,
    /// Enable IPv6
    #[arg(long)]
    ipv6: bool,
    /// Enable IPv4 (the default); --ipv4=false disables it
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value_t = true)]
    #[arg(default_missing_value = "true", action = clap::ArgAction::Set, hide_default_value = true)]
    ipv4: bool,
    /// Block traffic from the network to the outside
    #[arg(long)]
    internal: bool,
    /// Allow standalone containers to connect to this overlay network
    #[arg(long)]
    attachable: bool,
    /// Set a label: KEY=VALUE
    #[arg(long, value_name = "LABEL", value_parser = pair)]
    label: Vec<(String, String)>,
    /// Set a driver option, such as com.docker.network.driver.mtu=1400, parent=eth0 or encrypted
    #[arg(long, value_name = "OPTION", value_parser = pair)]
    opt: Vec<(String, String)>,
    /// Its addresses.
    #[command(flatten)]
    addresses: Addresses,
    /// What is known and not taken.
    #[command(flatten)]
    refused: Refused<OfNetwork>,
}

impl OutputFlag for Args {
    const VALUE_NAME: &str = "KEY=VALUE";
    const HELP: &str = "Same as --opt, except that table or json selects the output format";

    fn set_output(&mut self, value: &OsStr) -> Result<(), String> {
        self.opt.push(pair(flag::text(value)?)?);
        Ok(())
    }
}

/// Options of Docker's that make no sense here.
#[derive(Debug, Default)]
struct OfNetwork;

impl List for OfNetwork {
    const ALL: &'static [Refusal] = &[
        valued(
            "config-from",
            "configuration-only networks are not supported; give the settings for each network",
        ),
        switch(
            "config-only",
            "configuration-only networks are not supported; give the settings for each network",
        ),
        switch("ingress", "remove the network ingress, then create an overlay network with that name"),
        valued("ipam-driver", "addresses come from the built-in IPAM; there are no other IPAM drivers"),
        valued("ipam-opt", "addresses come from the built-in IPAM, which has no options"),
        valued("scope", "the driver sets the scope: overlay networks span the cluster, all others are local"),
    ];
}

/// Creates the network and prints its id.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let spec = NetworkSpec {
        name: args.name,
        driver: args.driver,
        pools: args.addresses.pools()?,
        no_ipv4: !args.ipv4,
        ipv6: args.ipv6,
        internal: args.internal,
        attachable: args.attachable,
        labels: args.label.into_iter().collect(),
        options: args.opt.into_iter().collect(),
    };
    let is_shared = spec.driver == "overlay";
    let request = CreateNetworkRequest { spec: Some(spec) };
    let control = if is_shared { cluster::cluster(global).await? } else { None };
    let made = match control {
        Some(mut control) => control.create_network(request).await?,
        // An agent without a cluster says itself what it lacks.
        None => cluster::host(global).await?.create_network(request).await?,
    };
    output::line(&made.into_inner().network.unwrap_or_default().id);
    Ok(ExitCode::SUCCESS)
}
