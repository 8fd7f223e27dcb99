//! Which networks a container is on, and how.

use std::net::{Ipv4Addr, Ipv6Addr};

use container_spec::isolation::{Modes, NetworkMode};
use proto::v1::EndpointSpec;

use super::notation;
use crate::error::{CommandError, Kind};

/// Most networks of one container.
const MAX_NETWORKS: usize = 64;

/// Networks of a container.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Network")]
pub(super) struct Endpoints {
    /// Connect to a network, or use the mode none, host or container:NAME; long form:
    /// name=NETWORK,alias=NAME,ip=ADDRESS,...
    #[arg(long, visible_alias = "net", value_name = "NETWORK", value_parser = network)]
    network: Vec<EndpointSpec>,
    /// Add a DNS alias for the container on the network
    #[arg(long, visible_alias = "net-alias", value_name = "NAME")]
    network_alias: Vec<String>,
    /// Static IPv4 address of the container
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<Ipv4Addr>,
    /// Static IPv6 address of the container
    #[arg(long, value_name = "ADDRESS")]
    ip6: Option<Ipv6Addr>,
    /// Static MAC address of the container, such as 02:42:ac:11:00:02
    #[arg(long, value_name = "ADDRESS", default_value = "", hide_default_value = true)]
    mac_address: String,
}

/// Reads a name, or Docker's fields: name, alias, ip, ip6, mac-address, gw-priority and driver-opt.
fn network(text: &str) -> Result<EndpointSpec, String> {
    let mut endpoint = EndpointSpec::default();
    if !text.contains('=') {
        text.trim().clone_into(&mut endpoint.network);
        return Ok(endpoint);
    }
    for field in notation::fields(text)? {
        let (key, value) = field
            .split_once('=')
            .ok_or_else(|| format!("invalid field '{field}' must be a key=value pair"))?;
        let key = key.trim().to_ascii_lowercase();
        let value = value.trim();
        match key.as_str() {
            "name" => value.clone_into(&mut endpoint.network),
            "alias" => endpoint.aliases.push(value.to_owned()),
            "ip" => endpoint.ipv4 = address::<Ipv4Addr>(&key, value)?,
            "ip6" => endpoint.ipv6 = address::<Ipv6Addr>(&key, value)?,
            "mac-address" => value.clone_into(&mut endpoint.mac),
            "gw-priority" => {
                let number = value.parse();
                endpoint.gateway_priority =
                    number.map_err(|_| format!("{key}: {value:?} is not an integer"))?;
            }
            "driver-opt" => {
                let pair =
                    value.split_once('=').ok_or_else(|| format!("{key}: {value:?} is not KEY=VALUE"))?;
                endpoint.options.insert(pair.0.to_owned(), pair.1.to_owned());
            }
            "link-local-ip" => return Err(format!("{key} is not taken: {}", super::refused::LINK_LOCAL)),
            _ => return Err(format!("unexpected key '{key}' in '{text}'")),
        }
    }
    if endpoint.network.is_empty() {
        return Err(format!("{text:?} names no network; add name=NETWORK"));
    }
    Ok(endpoint)
}

fn address<A: std::str::FromStr + ToString>(key: &str, text: &str) -> Result<String, String> {
    let address = text.parse::<A>().map_err(|_| format!("{key}: {text:?} is not a valid address"))?;
    Ok(address.to_string())
}

/// Whether it is no network but a choice of whose network namespace there is.
fn is_mode(network: &str) -> bool {
    matches!(network, "none" | "host") || network.starts_with("container:")
}

impl Endpoints {
    /// The networks that it joins; none if a mode is named instead, which is stored in `network_mode`.
    pub(super) fn read(mut self, network_mode: &mut NetworkMode) -> Result<Vec<EndpointSpec>, CommandError> {
        let wrong = |text: String| CommandError::new(Kind::Usage, text);
        if self.network.len() > MAX_NETWORKS {
            return Err(wrong(format!(
                "a container is on at most {MAX_NETWORKS} networks, not {}",
                self.network.len()
            )));
        }
        self.add_to_first().map_err(wrong)?;
        if let Some(mode) = self.network.iter().find(|one| is_mode(&one.network)) {
            if self.network.len() > 1 {
                return Err(wrong(format!(
                    "--network {} cannot be combined with other networks",
                    mode.network
                )));
            }
            if *mode != (EndpointSpec { network: mode.network.clone(), ..EndpointSpec::default() }) {
                let text = format!(
                    "with --network {} a container has no addresses or names of its own",
                    mode.network
                );
                return Err(wrong(text));
            }
            let modes = Modes { network: &mode.network, ..Modes::default() }.parse();
            *network_mode = modes.map_err(|error| notation::invalid(&error))?.network;
            return Ok(Vec::new());
        }
        Ok(self.network)
    }

    /// What is said of no network in particular is meant for the first, as in Docker.
    fn add_to_first(&mut self) -> Result<(), String> {
        let given = EndpointSpec {
            aliases: std::mem::take(&mut self.network_alias),
            ipv4: self.ip.map(|address| address.to_string()).unwrap_or_default(),
            ipv6: self.ip6.map(|address| address.to_string()).unwrap_or_default(),
            mac: std::mem::take(&mut self.mac_address),
            ..EndpointSpec::default()
        };
        if given == EndpointSpec::default() {
            return Ok(());
        }
        if self.network.is_empty() {
            self.network.push(EndpointSpec { network: "bridge".to_owned(), ..EndpointSpec::default() });
        }
        let first = &mut self.network[0];
        for (option, own, value) in [
            ("ip", &mut first.ipv4, given.ipv4),
            ("ip6", &mut first.ipv6, given.ipv6),
            ("mac-address", &mut first.mac, given.mac),
        ] {
            if !value.is_empty() && !own.is_empty() {
                return Err(format!("--{option} and {option}= of --network contradict each other"));
            }
            if !value.is_empty() {
                *own = value;
            }
        }
        first.aliases.extend(given.aliases);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        endpoints: Endpoints,
    }

    fn read(flags: &str) -> Result<Vec<EndpointSpec>, String> {
        let line =
            Line::try_parse_from(format!("run {flags}").split(' ')).map_err(|error| error.to_string())?;
        line.endpoints.read(&mut NetworkMode::default()).map_err(|error| error.to_string())
    }

    #[test]
    fn flags_without_a_network_apply_to_the_first() {
        let short = read("--net a --network b --ip 10.0.0.2 --network-alias x").unwrap();
        assert_eq!(short, read("--network name=a,ip=10.0.0.2,alias=x --network b").unwrap());
        assert_eq!(short[0].ipv4, "10.0.0.2");
        assert_eq!(read("--ip 10.0.0.2").unwrap()[0].network, "bridge");
        assert_eq!(read("--network host").unwrap(), []);
    }

    #[test]
    fn contradictions_and_malformed_fields_are_refused() {
        for (flags, reason) in [
            ("--network host --network a", "cannot be combined"),
            ("--network none --ip 10.0.0.2", "no addresses"),
            ("--network name=a,ip=10.0.0.2 --ip 10.0.0.3", "contradict"),
            ("--network alias=x", "names no network"),
            ("--network name=a,ip=::1", "not a valid address"),
            ("--network name=a,colour=red", "unexpected key"),
        ] {
            let error = read(flags).unwrap_err();
            assert!(error.contains(reason), "{flags}: {error}");
        }
    }
}
