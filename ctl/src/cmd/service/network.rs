//! `--network` of services, in both of Docker's notations.

use container_spec::isolation::NetworkMode;
use proto::v1::{ServiceNetwork, ServiceSpec, service_spec::EndpointMode};

use super::container::change_options;
use crate::cmd::container::options::shared::replace;
use crate::error::{CommandError, Kind};

/// Reads `NAME` or `name=NAME,alias=OTHER`.
///
/// # Errors
/// With the notation that is expected.
pub(super) fn read(text: &str) -> Result<ServiceNetwork, String> {
    if !text.contains('=') {
        return Ok(ServiceNetwork { addresses: Vec::new(), network: text.to_owned(), aliases: Vec::new() });
    }
    let mut network = ServiceNetwork::default();
    for field in text.split(',') {
        match field.split_once('=') {
            Some(("name", name)) => name.clone_into(&mut network.network),
            Some(("alias", alias)) => network.aliases.push(alias.to_owned()),
            _ => return Err(format!("unknown field {field:?}; expected NAME or name=NAME[,alias=OTHER]")),
        }
    }
    if network.network.is_empty() {
        return Err(format!("{text:?} names no network; expected NAME or name=NAME[,alias=OTHER]"));
    }
    Ok(network)
}

/// The mode that a name stands for, if it is not that of a network.
fn mode(name: &str) -> Option<NetworkMode> {
    match name {
        "host" => Some(NetworkMode::Host),
        "none" => Some(NetworkMode::None),
        _ => None,
    }
}

/// Takes a service off some networks, then puts it on others.
///
/// # Errors
/// As [`join`].
pub(super) fn change(
    spec: &mut ServiceSpec,
    removed: &[String],
    added: &[ServiceNetwork],
) -> Result<(), CommandError> {
    let mut is_on_ingress = spec.networks.is_empty();
    change_options(spec, |_, options| {
        let current = &mut options.isolation.namespaces.network;
        is_on_ingress &= *current == NetworkMode::Bridge;
        if removed.iter().any(|name| mode(name).as_ref() == Some(&*current)) {
            *current = NetworkMode::Bridge;
        }
        Ok(())
    })?;
    if is_on_ingress && added.iter().any(|on| mode(&on.network).is_none()) {
        spec.networks.push(ServiceNetwork {
            addresses: Vec::new(),
            network: "ingress".to_owned(),
            aliases: Vec::new(),
        });
    }
    spec.networks.retain(|on| !removed.contains(&on.network));
    join(spec, added)
}

/// Puts a service on networks, or sets the mode `host` or `none`.
pub(super) fn join(spec: &mut ServiceSpec, added: &[ServiceNetwork]) -> Result<(), CommandError> {
    let (modes, networks): (Vec<_>, Vec<_>) =
        added.iter().cloned().partition(|on| mode(&on.network).is_some());
    replace(&mut spec.networks, &networks, |on| on.network.clone());
    let has_more =
        !spec.networks.is_empty() || modes.len() > 1 || modes.iter().any(|on| !on.aliases.is_empty());
    change_options(spec, |_, options| {
        let current = &mut options.isolation.namespaces.network;
        if let Some(given) = modes.first().and_then(|on| mode(&on.network)) {
            *current = given;
        }
        if !added.is_empty() && *current != NetworkMode::Bridge && has_more {
            let text = "the networks host and none cannot be combined with other networks or with aliases";
            let hint = "keep only one; in an update, leave the others with --network-rm";
            return Err(CommandError::new(Kind::Usage, text).hint(hint));
        }
        Ok(())
    })
}

/// Where the name of a service leads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Endpoint {
    /// Resolve to one virtual IP address that load-balances across the tasks
    #[default]
    Vip,
    /// Resolve to the IP addresses of the tasks (DNS round robin)
    Dnsrr,
}

impl From<Endpoint> for EndpointMode {
    fn from(endpoint: Endpoint) -> Self {
        match endpoint {
            Endpoint::Vip => Self::Vip,
            Endpoint::Dnsrr => Self::Dnsrr,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_is_named_alone_or_with_aliases() {
        assert_eq!(read("back").expect("a name").network, "back");
        let network = read("name=back,alias=db,alias=store").expect("with aliases");
        assert_eq!((network.network.as_str(), network.aliases), ("back", vec!["db".into(), "store".into()]));
        for text in ["alias=db", "name=back,colour=red", "name=back,db"] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
