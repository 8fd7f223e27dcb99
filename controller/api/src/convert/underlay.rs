//! The settings of the network between the hosts, and what agents report of it.

use controller_core::SpecError;
use controller_core::finding::{NodeHealth, PathFault};
use controller_core::network::underlay::Underlay;
use controller_core::object::underlay::{Change, Encryption};
use controller_core::spec::Subnet;
use proto::v1;
use proto::v1::node_path::State;

use super::broken;
use super::node::cut;

const MAX_PATHS: usize = 320;
const MAX_PROBLEMS: usize = 32;
const MAX_ID_BYTES: usize = 64;

/// The settings and relays as a message.
pub fn to_wire(underlay: &Underlay) -> v1::Underlay {
    let encryption = match underlay.settings.encryption {
        Encryption::Off => v1::Encryption::Off,
        Encryption::Switching => v1::Encryption::Switching,
        Encryption::On => v1::Encryption::On,
    };
    v1::Underlay {
        encryption: encryption.into(),
        trusted_networks: underlay.settings.trusted_networks.iter().map(ToString::to_string).collect(),
        relays: underlay.relays.iter().copied().map(u32::from).collect(),
    }
}

/// Parses a change of the settings.
pub fn change(request: &v1::SetUnderlayRequest) -> Result<Change, SpecError> {
    let parse = |text: &str| {
        text.parse::<Subnet>().map_err(|error| broken("trusted_networks", cut(error.to_string())))
    };
    let texts = request.trusted_networks.iter().map(|text| text.trim()).filter(|text| !text.is_empty());
    let networks = texts.map(parse).collect::<Result<_, _>>()?;
    Ok(Change::Set {
        encrypt: request.encrypt,
        trusted_networks: request.sets_trusted_networks.then_some(networks),
    })
}

/// Without what a broken agent sends beyond the limits.
pub fn bounded(report: v1::NodeHealth) -> v1::NodeHealth {
    let paths = report.paths.iter().filter(|path| path.node.len().max(path.relay.len()) <= MAX_ID_BYTES);
    let problem = |problem: v1::NodeProblem| v1::NodeProblem {
        subject: cut(problem.subject),
        summary: cut(problem.summary),
    };
    v1::NodeHealth {
        paths: paths.take(MAX_PATHS).cloned().collect(),
        problems: report.problems.into_iter().take(MAX_PROBLEMS).map(problem).collect(),
        ..report
    }
}

/// The problems and broken paths in a node's report.
pub fn health(report: &v1::NodeHealth) -> NodeHealth {
    let fault = |path: &v1::NodePath| {
        let port = if path.is_encrypted { report.tunnel_port } else { report.data_port };
        let fault = match path.state() {
            State::Down => PathFault::Down(port),
            State::LosesLargePackets => PathFault::LosesLargePackets(port),
            _ if path.is_switching => PathFault::NotSwitched(report.tunnel_port),
            State::NoDirectTunnel => PathFault::NoDirectTunnel(report.tunnel_port),
            State::Up if !path.relay.is_empty() => PathFault::Relayed(port),
            State::Up | State::Unknown => return None,
        };
        Some((path.node.parse().ok()?, fault))
    };
    NodeHealth {
        encryption: match report.encryption() {
            v1::Encryption::Off => Encryption::Off,
            v1::Encryption::Switching => Encryption::Switching,
            v1::Encryption::On => Encryption::On,
        },
        faults: report.paths.iter().filter_map(fault).collect(),
        problems: report.problems.iter().map(|problem| problem.summary.clone()).collect(),
        is_userspace: report.is_userspace && report.paths.iter().any(|path| path.is_encrypted),
        dial_error: None,
    }
}
