//! The flag `--docker-socket`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use agent_docker::Scope;

/// One of them, as `--docker-socket` has it: `PATH[,scope=read][,optional]` or `tcp://IP:PORT,certs=DIR[,scope=read]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerSocket {
    pub(crate) place: Place,
    pub(crate) scope: Scope,
    /// Left to another program that answers there already.
    pub(crate) optional: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Place {
    File(PathBuf),
    /// For clients whose certificate is of an authority in the directory.
    Network(SocketAddr, PathBuf),
}

impl FromStr for DockerSocket {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split(',');
        let place = words.next().filter(|place| !place.is_empty()).ok_or("a socket needs a path")?;
        let mut scope = Scope::All;
        let mut optional = false;
        let mut keys = None;
        for word in words {
            match word {
                "optional" => optional = true,
                "scope=all" => scope = Scope::All,
                "scope=read" => scope = Scope::Read,
                other => match other.strip_prefix("certs=") {
                    Some(folder) => keys = Some(PathBuf::from(folder)),
                    None => {
                        return Err(format!(
                            "{other:?} is not an option: expected scope=read, scope=all, optional or certs=DIR"
                        ));
                    }
                },
            }
        }
        let place = match (place.strip_prefix("tcp://"), keys) {
            (None, None) => Place::File(place.strip_prefix("unix://").unwrap_or(place).into()),
            (None, Some(_)) => return Err("certs= is only valid with tcp://IP:PORT".to_owned()),
            (Some(_), None) => {
                let why = "without TLS, anyone who can connect has root access to this host";
                return Err(format!(
                    "{place} needs certs=DIR with ca.pem, server-cert.pem and server-key.pem: {why}"
                ));
            }
            (Some(address), Some(keys)) => {
                let address = address.parse();
                Place::Network(address.map_err(|_| format!("write {place} as tcp://IP:PORT"))?, keys)
            }
        };
        Ok(Self { place, scope, optional })
    }
}

impl DockerSocket {
    /// As `PATH,optional`.
    pub(crate) fn optional(path: PathBuf) -> Self {
        Self { place: Place::File(path), scope: Scope::All, optional: true }
    }

    pub(crate) fn file(&self) -> Option<&Path> {
        match &self.place {
            Place::File(path) => Some(path),
            Place::Network(..) => None,
        }
    }
}
