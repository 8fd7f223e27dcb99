//! `ctl network connect`.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::process::ExitCode;

use proto::v1::{ConnectNetworkRequest, EndpointSpec};

use crate::cmd::container::refused::{LINK_LOCAL, List, Refusal, Refused, valued};
use crate::cmd::volume::pair;
use crate::error::CommandError;
use crate::global::Global;

/// Connect a container to a network
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Add a DNS alias for the container on the network
    #[arg(long, value_name = "NAME")]
    alias: Vec<String>,
    /// Static IPv4 address of the container
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<Ipv4Addr>,
    /// Static IPv6 address of the container
    #[arg(long, value_name = "ADDRESS")]
    ip6: Option<Ipv6Addr>,
    /// Gateway priority: the network with the highest priority provides the default route (default 0)
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 0,
        hide_default_value = true,
        allow_negative_numbers = true
    )]
    gw_priority: i32,
    /// Set a network driver option: KEY=VALUE
    #[arg(long, value_name = "OPTION", value_parser = pair)]
    driver_opt: Vec<(String, String)>,
    /// Accepted for Docker's sake: containers on a network find each other by name anyway
    #[arg(long, value_name = "CONTAINER", value_parser = link, hide = true)]
    link: Vec<String>,
    #[command(flatten)]
    refused: Refused<OfConnect>,
    /// Network name or ID
    network: String,
    /// Container name or ID
    container: String,
}

/// Accepts `NAME` and `NAME:NAME`. Another alias would have to resolve for one container only.
fn link(text: &str) -> Result<String, String> {
    match text.split_once(':') {
        Some((name, alias)) if name != alias => Err(format!(
            "a link cannot have an alias; connect {name} with `ctl network connect --alias {alias}` instead"
        )),
        _ => Ok(text.to_owned()),
    }
}

/// Options of Docker's that make no sense here.
#[derive(Debug, Default)]
struct OfConnect;

impl List for OfConnect {
    const ALL: &'static [Refusal] = &[valued("link-local-ip", LINK_LOCAL)];
}

/// Connects it, at once if it runs.
///
/// # Errors
/// When there is no such network or container, it is on it already, or an address is taken.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let endpoint = EndpointSpec {
        network: args.network,
        aliases: args.alias,
        ipv4: args.ip.map(|address| address.to_string()).unwrap_or_default(),
        ipv6: args.ip6.map(|address| address.to_string()).unwrap_or_default(),
        gateway_priority: args.gw_priority,
        options: args.driver_opt.into_iter().collect(),
        ..EndpointSpec::default()
    };
    let request = ConnectNetworkRequest { container: args.container, endpoint: Some(endpoint) };
    super::cluster::host(global).await?.connect_network(request).await?;
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_link_is_accepted_unless_it_renames_the_container() {
        assert!(super::link("db").is_ok() && super::link("db:db").is_ok());
        assert!(super::link("db:store").unwrap_err().contains("--alias store"));
    }
}
