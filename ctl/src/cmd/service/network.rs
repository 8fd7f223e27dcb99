//! `--network` of services, in both of Docker's notations.

use proto::v1::{ServiceNetwork, service_spec::EndpointMode};

/// Reads `NAME` or `name=NAME,alias=OTHER`.
///
/// # Errors
/// With the notation that is expected.
pub(super) fn read(text: &str) -> Result<ServiceNetwork, String> {
    if !text.contains('=') {
        return Ok(ServiceNetwork { network: text.to_owned(), aliases: Vec::new() });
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
