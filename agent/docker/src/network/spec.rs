//! The body of `POST /networks/create`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_engine::network::spec::{AddressPool, Driver, NetworkSpec, is_foreign_option};
use serde::Deserialize;

use crate::error::ApiError;
use crate::swarm::network::INGRESS_OPTION;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct CreateRequest {
    name: String,
    driver: String,
    scope: String,
    internal: bool,
    attachable: bool,
    ingress: bool,
    config_only: bool,
    config_from: Source,
    #[serde(rename = "IPAM")]
    addresses: Addresses,
    #[serde(rename = "EnableIPv4")]
    ipv4: Option<bool>,
    #[serde(rename = "EnableIPv6")]
    ipv6: bool,
    options: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Source {
    network: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Addresses {
    driver: String,
    config: Vec<Pool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Pool {
    subnet: String,
    #[serde(rename = "IPRange")]
    range: String,
    gateway: String,
    auxiliary_addresses: BTreeMap<String, String>,
}

impl CreateRequest {
    /// The engine's specification of the network.
    pub(super) fn spec(self) -> Result<NetworkSpec, ApiError> {
        let wrong = |text: String| ApiError::BadRequest(text);
        let driver = match self.driver.as_str() {
            "" | "default" | "bridge" => Driver::Bridge,
            "macvlan" => Driver::Macvlan,
            "overlay" => Driver::Overlay,
            other => return Err(ApiError::NoSuchDriver(other.to_owned())),
        };
        for (word, is_asked) in [
            ("config-only", self.config_only),
            ("config-from", !self.config_from.network.is_empty()),
            ("ingress", self.ingress && driver != Driver::Overlay),
        ] {
            if is_asked {
                return Err(ApiError::NotSupported(format!("{word} of a network")));
            }
        }
        if !matches!(self.addresses.driver.as_str(), "" | "default") {
            return Err(ApiError::NoSuchPlugin(self.addresses.driver));
        }
        if driver != Driver::Overlay && matches!(self.scope.as_str(), "swarm" | "global") {
            return Err(wrong(format!(
                "a {} network is local to this host and cannot span the cluster",
                driver.name()
            )));
        }
        let mut options = self.options;
        options.extend(self.ingress.then(|| (INGRESS_OPTION.to_owned(), "true".to_owned())));
        // Clients send empty IPAM entries, which mean nothing.
        let pools = self.addresses.config.into_iter().filter(|pool| !pool.is_empty());
        Ok(NetworkSpec {
            name: self.name,
            driver,
            no_ipv4: self.ipv4 == Some(false),
            ipv6: self.ipv6,
            pools: pools.map(Pool::read).collect::<Result<_, _>>()?,
            internal: self.internal,
            attachable: self.attachable,
            labels: self.labels,
            options,
        })
    }
}

/// Removes the bridge options that Docker ignores too, or that ask for the default. Returns a warning that names them.
pub(super) fn drop_ineffective_options(spec: &mut NetworkSpec) -> String {
    let is_bridge = spec.driver == Driver::Bridge;
    let dropped = spec.options.extract_if(.., |name, value| {
        let is_default = matches!(
            (name.trim_start_matches("com.docker.network."), value.as_str()),
            ("bridge.host_binding_ipv4", "0.0.0.0")
                | ("bridge.gateway_mode_ipv4" | "bridge.gateway_mode_ipv6", "nat")
                | ("bridge.default_bridge" | "bridge.inhibit_ipv4", "false")
                | ("container_iface_prefix", "eth")
        );
        is_bridge && (is_default || is_foreign_option(name))
    });
    dropped.map(|(name, _)| format!("Option {name:?} has no effect")).collect::<Vec<_>>().join("; ")
}

impl Pool {
    fn is_empty(&self) -> bool {
        self.subnet.is_empty()
            && self.range.is_empty()
            && self.gateway.is_empty()
            && self.auxiliary_addresses.is_empty()
    }

    fn read(self) -> Result<AddressPool, ApiError> {
        fn parse<T: std::str::FromStr>(kind: &str, text: &str) -> Result<T, ApiError> {
            text.parse().map_err(|_| ApiError::BadRequest(format!("invalid {kind} {text:?}")))
        }
        fn given<T: std::str::FromStr>(kind: &str, text: &str) -> Result<Option<T>, ApiError> {
            if text.is_empty() { Ok(None) } else { parse(kind, text).map(Some) }
        }
        let reserved = |(name, text): (String, String)| {
            Ok::<_, ApiError>((name, parse::<IpAddr>("auxiliary address", &text)?))
        };
        Ok(AddressPool {
            subnet: parse("subnet", &self.subnet)?,
            gateway: given("gateway address", &self.gateway)?,
            range: given("ip-range", &self.range)?,
            reserved: self.auxiliary_addresses.into_iter().map(reserved).collect::<Result<_, _>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body;

    fn read(text: &str) -> Result<NetworkSpec, String> {
        let asked: CreateRequest = body::read(text.as_bytes()).map_err(|error| error.to_string())?;
        asked.spec().map_err(|error| error.to_string())
    }

    #[test]
    fn what_docker_network_create_sends_is_understood() {
        let spec = read(
            r#"{"Name":"app","CheckDuplicate":true,"Driver":"bridge","Scope":"","EnableIPv4":null,"EnableIPv6":true,
                "IPAM":{"Driver":"default","Options":{},"Config":[{"Subnet":"10.5.0.0/16","Gateway":"10.5.0.9",
                "AuxiliaryAddresses":{"printer":"10.5.0.3"}},{}]},"Internal":true,"Attachable":false,"Ingress":false,
                "ConfigOnly":false,"ConfigFrom":null,"Options":{"com.docker.network.driver.mtu":"1400"},"Labels":{}}"#,
        )
        .unwrap();
        assert_eq!((spec.pools.len(), spec.ipv6, spec.no_ipv4, spec.internal), (1, true, false, true));
        assert_eq!(spec.pools[0].gateway, Some([10, 5, 0, 9].into()));
    }

    #[test]
    fn what_cannot_be_had_is_refused_by_name() {
        for (text, word) in [
            (r#"{"Name":"a","Driver":"ipvlan"}"#, "ipvlan"),
            (r#"{"Name":"a","ConfigOnly":true}"#, "config-only"),
            (r#"{"Name":"a","IPAM":{"Driver":"dhcp"}}"#, "dhcp"),
            (r#"{"Name":"a","Scope":"swarm"}"#, "cluster"),
            (r#"{"Name":"a","IPAM":{"Config":[{"Subnet":"10.5"}]}}"#, "10.5"),
            (r#"{"Name":"a","IPAM":{"Config":[{"Gateway":"10.5.0.1"}]}}"#, "subnet"),
        ] {
            let refusal = read(text).unwrap_err();
            assert!(refusal.contains(word), "{text}: {refusal}");
        }
    }
}
