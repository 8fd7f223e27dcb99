//! Options of networks, by the names that Docker has for them.

use std::collections::BTreeMap;

use super::check_bridge;
use super::error::NetworkError;
use super::link::HOST_PREFIX;
use super::spec::{Driver, NetworkSpec};

/// What interfaces of networks are called, before the first twelve digits of the id.
pub(crate) const PREFIX: &str = "rn-";

const MTU: &str = "com.docker.network.driver.mtu";
const NAME: &str = "com.docker.network.bridge.name";
const MASQUERADE: &str = "com.docker.network.bridge.enable_ip_masquerade";
const BETWEEN: &str = "com.docker.network.bridge.enable_icc";
const PARENT: &str = "parent";
const MODE: &str = "macvlan_mode";

/// The smallest that IPv4 works with, and IPv6.
const MIN_MTU: [u32; 2] = [68, 1280];

/// What a network's options say.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Options {
    /// Largest packet, in bytes; the kernel's choice when `None`.
    pub(super) mtu: Option<u32>,
    /// Name of the bridge's interface; made from the id when `None`.
    pub(super) bridge: Option<String>,
    /// Containers appear to the world under the host's addresses.
    pub(super) masquerade: bool,
    /// Containers on it cannot reach each other.
    pub(super) isolated: bool,
    /// The host's interface that a macvlan network is on.
    pub(super) parent: Option<String>,
}

impl Options {
    /// Reads the options of a network.
    ///
    /// # Errors
    /// [`NetworkError::Rule`] for one that is unknown or says what cannot be.
    pub(super) fn parse(spec: &NetworkSpec) -> Result<Self, NetworkError> {
        let rule = |text: String| NetworkError::Rule { name: spec.name.clone(), rule: text };
        let known: &[&str] = match spec.driver {
            Driver::Bridge => &[MTU, NAME, MASQUERADE, BETWEEN],
            Driver::Macvlan => &[MTU, PARENT, MODE],
            Driver::Overlay => &[MTU],
            _ => &[],
        };
        if let Some(unknown) = spec.options.keys().find(|name| !known.contains(&name.as_str())) {
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(rule(format!("option {unknown:?} is unknown; supported options: {known}")));
        }
        let flag = |name: &str| match spec.options.get(name).map(|value| value.to_ascii_lowercase()) {
            None => Ok(true),
            Some(value) if value == "true" || value == "1" => Ok(true),
            Some(value) if value == "false" || value == "0" => Ok(false),
            Some(value) => Err(rule(format!("option {name} must be true or false, not {value:?}"))),
        };
        if let Some(mode) = spec.options.get(MODE).filter(|mode| *mode != "bridge") {
            return Err(rule(format!("option {MODE} must be bridge, not {mode:?}")));
        }
        let bridge = spec.options.get(NAME).filter(|name| !name.is_empty()).cloned();
        if let Some(name) = &bridge {
            check_bridge(name)?;
            if let Some(own) = [HOST_PREFIX, PREFIX].into_iter().find(|own| name.starts_with(own)) {
                return Err(rule(format!(
                    "interface names that start with {own} are reserved for the engine"
                )));
            }
        }
        Ok(Self {
            mtu: mtu(&spec.options, spec.ipv6).map_err(rule)?,
            bridge,
            masquerade: flag(MASQUERADE)?,
            isolated: !flag(BETWEEN)?,
            parent: spec.options.get(PARENT).filter(|name| !name.is_empty()).cloned(),
        })
    }
}

fn mtu(options: &BTreeMap<String, String>, ipv6: bool) -> Result<Option<u32>, String> {
    let Some(text) = options.get(MTU).filter(|text| *text != "0") else { return Ok(None) };
    let smallest = MIN_MTU[usize::from(ipv6)];
    let fits = text.parse().ok().filter(|mtu| (smallest..=65_535).contains(mtu));
    fits.map(Some).ok_or_else(|| format!("option {MTU} must be {smallest} to 65535, not {text:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(pairs: &[(&str, &str)]) -> Result<Options, String> {
        let options = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let spec = NetworkSpec { name: "n".into(), options, ..NetworkSpec::default() };
        Options::parse(&spec).map_err(|error| error.to_string())
    }

    #[test]
    fn options_say_what_docker_says_by_them() {
        let options = parse(&[(MTU, "1400"), (NAME, "web0"), (MASQUERADE, "false"), (BETWEEN, "0")]).unwrap();
        assert_eq!((options.mtu, options.bridge.as_deref()), (Some(1400), Some("web0")));
        assert!(!options.masquerade && options.isolated);
        let plain = parse(&[]).unwrap();
        assert!(plain.masquerade && !plain.isolated && plain.mtu.is_none());
    }

    #[test]
    fn a_network_of_the_cluster_says_how_large_its_packets_are() {
        let options = [(MTU.to_owned(), "1300".to_owned())].into();
        let spec = NetworkSpec { driver: Driver::Overlay, options, ..NetworkSpec::default() };
        assert_eq!(Options::parse(&spec).unwrap().mtu, Some(1300));
    }

    #[test]
    fn what_would_be_ignored_is_refused() {
        for bad in
            [(MTU, "12"), (MTU, "x"), (NAME, "a/b"), (NAME, "rs0"), (BETWEEN, "maybe"), ("colour", "red")]
        {
            let error = parse(&[bad]).unwrap_err();
            assert!(error.contains(bad.1) || error.contains(bad.0) || error.contains("rs"), "{error}");
        }
    }
}
