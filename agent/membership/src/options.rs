//! The agent's flags that decide how it joins a cluster.

use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use agent_identity::JoinToken;

/// The address of the node's API when none is named.
pub const DEFAULT_LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 7444);

/// The agent's flags of the same names; `agent --help` describes them.
#[derive(Debug, Clone)]
pub struct Options {
    pub data_dir: PathBuf,
    pub run_dir: PathBuf,
    pub listen: SocketAddr,
    pub advertise: Option<String>,
    pub data_address: Option<IpAddr>,
    pub data_port: u16,
    pub bridge: String,
    pub join: Option<String>,
    pub token: Option<JoinToken>,
    pub controller_user: Option<String>,
    pub controller_args: Vec<String>,
}

#[cfg(test)]
impl Default for Options {
    fn default() -> Self {
        Self {
            data_dir: PathBuf::new(),
            run_dir: PathBuf::new(),
            listen: DEFAULT_LISTEN,
            advertise: None,
            data_address: None,
            data_port: 4789,
            bridge: "roadstead0".to_owned(),
            join: None,
            token: None,
            controller_user: None,
            controller_args: Vec::new(),
        }
    }
}
