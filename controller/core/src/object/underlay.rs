//! The settings of the network between the hosts.

use serde::{Deserialize, Serialize};

use crate::spec::Subnet;

/// Whether nodes encrypt what they send each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Encryption {
    /// Only on encrypted networks, as in clusters from before this setting.
    #[default]
    Off,
    /// On each path as soon as that works. Plain packets of nodes are still accepted.
    Switching,
    /// Always, except within a trusted network.
    On,
}

/// The cluster's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// See [`Encryption`].
    pub encryption: Encryption,
    /// Two nodes within one of these use plain VXLAN.
    pub trusted_networks: Vec<Subnet>,
}

/// A change of the [`Settings`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// What is `None` stays.
    Set {
        /// Whether to encrypt.
        encrypt: Option<bool>,
        /// All trusted networks.
        trusted_networks: Option<Vec<Subnet>>,
    },
    /// All nodes have switched, so plain packets are refused from now on.
    FinishSwitch,
}

impl Settings {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
