//! `ctl container port`.

use std::process::ExitCode;

use proto::v1::{InspectContainerRequest, Protocol};

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, rows::PortRow};

/// List the published ports of a container
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Container name or ID
    pub(super) container: String,
    /// Show only the mappings of this container port: PORT[/udp]
    #[arg(value_parser = target)]
    port: Option<(u32, Protocol)>,
}

fn target(text: &str) -> Result<(u32, Protocol), String> {
    container_spec::port::exposed(text)
        .map(|(port, protocol)| (port.into(), protocol.into()))
        .map_err(Into::into)
}

/// Lists them, or only what leads to one port.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut agent = crate::cmd::agent(global).await?;
    let request = InspectContainerRequest { container: args.container, size: false };
    let found = agent.inspect_container(request).await?.into_inner().container.unwrap_or_default();
    let runs = matches!(found.state.as_str(), "running" | "paused");
    let has_ipv6 = !found.address_ipv6.is_empty();
    let rows = found.ports.iter().filter(|_| runs).flat_map(|port| PortRow::all(port, has_ipv6));
    let rows: Vec<PortRow> = match args.port {
        Some((target, protocol)) => rows.filter_map(|row| row.leading_to(target, protocol)).collect(),
        None => rows.collect(),
    };
    if let Some((target, protocol)) = args.port
        && rows.is_empty()
    {
        let protocol = output::rows::protocol(protocol);
        let message = format!("port {target}/{protocol} of container {} is not published", found.name);
        return Err(CommandError::new(Kind::NotFound, message));
    }
    match global.output {
        output::Format::Json => output::json(&rows),
        output::Format::Table => {
            for row in &rows {
                output::line(&if args.port.is_some() { row.host() } else { row.to_string() });
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_a_number_and_perhaps_a_protocol() {
        assert_eq!(target("80"), Ok((80, Protocol::Tcp)));
        assert_eq!(target("53/udp"), Ok((53, Protocol::Udp)));
        for text in ["", "0", "x", "80/icmp", "70000"] {
            assert!(target(text).is_err(), "{text}");
        }
    }
}
