//! Published ports, both ways.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use proto::v1::published_port::Mode;
use proto::v1::{self, Protocol};

use super::model;
use super::value::{choice, word};
use crate::error::ApiError;

const PROTOCOLS: [(&str, Protocol); 3] =
    [("tcp", Protocol::Tcp), ("udp", Protocol::Udp), ("sctp", Protocol::Sctp)];
const MODES: [(&str, Mode); 2] = [("ingress", Mode::Mesh), ("host", Mode::Host)];
/// Where Swarm takes ports from when the client names none.
const AUTOMATIC: RangeInclusive<u32> = 30_000..=32_767;

/// Swarm has no ranges.
pub(super) fn show(port: &v1::PublishedPort) -> impl Iterator<Item = model::Port> {
    (0..port.count.max(1)).map(|step| model::Port {
        name: String::new(),
        protocol: word(&PROTOCOLS, port.protocol()).to_owned(),
        target_port: port.target.saturating_add(step),
        published_port: port.published.saturating_add(step),
        publish_mode: word(&MODES, port.mode()).to_owned(),
    })
}

/// Swarm's ports have no address, so each keeps the one that it had `before`.
pub(super) fn read_all(
    asked: &[model::Port],
    before: &[v1::PublishedPort],
) -> Result<Vec<v1::PublishedPort>, ApiError> {
    let mut known: Vec<(&v1::PublishedPort, u32)> =
        before.iter().flat_map(|old| show(old).map(move |port| (old, port.published_port))).collect();
    let mut ports = Vec::new();
    for port in asked {
        let mut port = read(port)?;
        let place = known.iter().position(|(old, number)| {
            let protocol =
                if old.protocol() == Protocol::Unspecified { Protocol::Tcp } else { old.protocol() };
            *number == port.published && protocol == port.protocol()
        });
        if let Some(place) = place {
            port.address.clone_from(&known.remove(place).0.address);
        }
        ports.push(port);
    }
    Ok(ports)
}

fn read(port: &model::Port) -> Result<v1::PublishedPort, ApiError> {
    Ok(v1::PublishedPort {
        protocol: choice("protocol", &PROTOCOLS, &port.protocol)?.into(),
        published: port.published_port,
        target: port.target_port,
        mode: choice("publish mode", &MODES, &port.publish_mode)?.into(),
        ..v1::PublishedPort::default()
    })
}

/// Fills in the published ports that are 0: with the one that was chosen `before`, else with a free one.
pub(in crate::swarm) fn choose_ports(
    spec: &mut v1::ServiceSpec,
    before: Option<&v1::Service>,
    services: &[v1::Service],
) -> Result<(), ApiError> {
    let numbers = |ports: &[v1::PublishedPort]| -> BTreeSet<u32> {
        ports.iter().flat_map(show).map(|port| port.published_port).collect()
    };
    let taken: BTreeSet<u32> = services
        .iter()
        .filter_map(|service| service.spec.as_ref())
        .flat_map(|spec| numbers(&spec.ports))
        .collect();
    let old = before.and_then(|service| service.spec.as_ref()).map_or(&[][..], |spec| &spec.ports);
    let mut own = numbers(&spec.ports);
    for port in spec.ports.iter_mut().filter(|port| port.published == 0) {
        let wanted = (port.target, port.protocol);
        let same = old.iter().filter(|old| (old.target, old.protocol) == wanted);
        let kept = same.clone().map(|old| old.published).filter(|number| AUTOMATIC.contains(number));
        let free = AUTOMATIC.filter(|number| !taken.contains(number));
        let none =
            || ApiError::Conflict("no port from 30000 to 32767 is free; name a published port".to_owned());
        port.published = kept.chain(free).find(|number| !own.contains(number)).ok_or_else(none)?;
        if let Some(old) = same.clone().find(|old| old.published == port.published) {
            port.address.clone_from(&old.address);
        }
        own.insert(port.published);
    }
    Ok(())
}
