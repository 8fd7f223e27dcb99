//! A container's network endpoints, as `POST /containers/create` and `POST /networks/{name}/connect` request them.

use std::collections::BTreeMap;
use std::str::FromStr;

use agent_engine::isolation::NetworkMode;
use agent_engine::network::spec::EndpointSpec;
use serde::Deserialize;

use crate::error::ApiError;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct NetworkingConfig {
    endpoints_config: BTreeMap<String, Endpoint>,
}

/// Docker's `EndpointSettings`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Endpoint {
    #[serde(rename = "IPAMConfig")]
    addresses: Addresses,
    links: Vec<String>,
    aliases: Vec<String>,
    mac_address: String,
    driver_opts: BTreeMap<String, String>,
    gw_priority: i32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Addresses {
    #[serde(rename = "IPv4Address")]
    ipv4: String,
    #[serde(rename = "IPv6Address")]
    ipv6: String,
    #[serde(rename = "LinkLocalIPs")]
    link_local: Vec<String>,
}

/// Parses a link (`db`, `db:store`, or `/db:/web/store` as `inspect` shows it) into a container and its alias.
pub(super) fn link(text: &str) -> (String, String) {
    let (container, alias) = text.split_once(':').unwrap_or((text, text));
    let alias = alias.rsplit('/').next().unwrap_or_default();
    (container.trim_start_matches('/').to_owned(), alias.to_owned())
}

impl Endpoint {
    /// The engine's specification of this endpoint on `network`.
    pub(crate) fn on(self, network: &str) -> Result<EndpointSpec, ApiError> {
        let wrong = |text: String| ApiError::BadRequest(format!("network {network}: {text}"));
        let link_local = self.addresses.link_local.iter().filter_map(|text| address(text).transpose());
        Ok(EndpointSpec {
            network: network.to_owned(),
            aliases: self.aliases,
            links: self.links.iter().map(|text| link(text)).collect(),
            ipv4: address(&self.addresses.ipv4).map_err(wrong)?,
            ipv6: address(&self.addresses.ipv6).map_err(wrong)?,
            link_local: link_local.collect::<Result<_, _>>().map_err(wrong)?,
            mac: mac(&self.mac_address).map_err(wrong)?,
            gateway_priority: self.gw_priority,
            options: self.driver_opts,
        })
    }
}

fn address<A: FromStr>(text: &str) -> Result<Option<A>, String> {
    if text.is_empty() {
        Ok(None)
    } else {
        text.parse().map(Some).map_err(|_| format!("invalid address {text:?}"))
    }
}

fn mac(text: &str) -> Result<Option<[u8; 6]>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let bytes: Option<Vec<u8>> = text
        .split([':', '-'])
        .map(|part| u8::from_str_radix(part, 16).ok().filter(|_| part.len() == 2))
        .collect();
    let bytes = bytes.and_then(|bytes| <[u8; 6]>::try_from(bytes).ok());
    bytes.map(Some).ok_or_else(|| format!("invalid MAC address {text:?}"))
}

/// A new container's network mode and endpoints: the network of `NetworkMode` first, the others by name. The list is
/// empty for the default bridge without settings.
pub(super) fn of(
    mode: &str,
    config: NetworkingConfig,
    mac_address: &str,
) -> Result<(NetworkMode, Vec<EndpointSpec>), ApiError> {
    let shared = match mode {
        "none" => Some(NetworkMode::None),
        "host" => Some(NetworkMode::Host),
        mode => mode.strip_prefix("container:").map(|name| NetworkMode::Container(name.to_owned())),
    };
    if let Some(shared) = shared {
        let others = config.endpoints_config.keys().find(|name| *name != mode);
        return match others {
            Some(name) => Err(ApiError::BadRequest(format!(
                "network mode {mode} cannot be combined with network {name}"
            ))),
            None => Ok((shared, Vec::new())),
        };
    }
    let first = network_name(mode);
    let mut named = config
        .endpoints_config
        .into_iter()
        .map(|(name, endpoint)| (network_name(&name).to_owned(), endpoint));
    let mut endpoints: Vec<(String, Endpoint)> = named.by_ref().collect();
    // The default bridge gives way to networks that the client names.
    let is_replaced = first == "bridge" && !endpoints.is_empty();
    if !is_replaced && !endpoints.iter().any(|(name, _)| name == first) {
        endpoints.push((first.to_owned(), Endpoint::default()));
    }
    endpoints.sort_by(|one, other| (one.0 != first, &one.0).cmp(&(other.0 != first, &other.0)));
    if endpoints[0].1.mac_address.is_empty() {
        mac_address.clone_into(&mut endpoints[0].1.mac_address);
    }
    let specs: Vec<EndpointSpec> =
        endpoints.into_iter().map(|(name, endpoint)| endpoint.on(&name)).collect::<Result<_, _>>()?;
    let default = EndpointSpec { network: "bridge".to_owned(), ..EndpointSpec::default() };
    Ok((NetworkMode::Bridge, if specs == [default] { Vec::new() } else { specs }))
}

fn network_name(name: &str) -> &str {
    if matches!(name, "" | "default") { "bridge" } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body;

    fn on(mode: &str, config: &str) -> Result<(NetworkMode, Vec<EndpointSpec>), String> {
        let config = format!(r#"{{"EndpointsConfig":{config}}}"#);
        of(mode, body::read(config.as_bytes()).unwrap(), "").map_err(|error| error.to_string())
    }

    #[test]
    fn the_network_of_the_mode_comes_first() {
        let (mode, specs) =
            on("web", r#"{"app":{"Aliases":["db"]},"web":{"IPAMConfig":{"IPv4Address":"10.5.0.7"}}}"#)
                .unwrap();
        assert_eq!(mode, NetworkMode::Bridge);
        assert_eq!(specs.iter().map(|spec| spec.network.as_str()).collect::<Vec<_>>(), ["web", "app"]);
        assert_eq!((specs[0].ipv4, specs[1].aliases.len()), (Some([10, 5, 0, 7].into()), 1));
        assert_eq!(on("web", "{}").unwrap().1.len(), 1);
    }

    #[test]
    fn the_default_network_needs_no_word() {
        for (mode, config) in
            [("", "{}"), ("default", r#"{"default":{"Links":null}}"#), ("bridge", r#"{"bridge":{}}"#)]
        {
            assert_eq!(on(mode, config), Ok((NetworkMode::Bridge, Vec::new())), "{mode}");
        }
        assert_eq!(on("bridge", r#"{"bridge":{"Aliases":["a"]}}"#).unwrap().1.len(), 1);
    }

    #[test]
    fn a_shared_network_has_no_other_beside_it() {
        assert_eq!(on("host", r#"{"host":{}}"#), Ok((NetworkMode::Host, Vec::new())));
        assert_eq!(on("container:a", "{}"), Ok((NetworkMode::Container("a".into()), Vec::new())));
        assert!(on("none", r#"{"app":{}}"#).unwrap_err().contains("app"));
        assert!(on("app", r#"{"app":{"IPAMConfig":{"IPv4Address":"x"}}}"#).is_err());
        assert!(on("app", r#"{"app":{"MacAddress":"02:42"}}"#).is_err());
    }
}
