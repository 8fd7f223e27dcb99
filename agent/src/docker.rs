//! Where Docker's clients are answered: sockets of this host, each with all of the engine's power or only that to look, and
//! addresses for clients with a certificate.

mod remote;

use std::convert::Infallible;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_docker::{Cluster, Scope, Settings};
use agent_engine::Engine;
use agent_identity::server::{self, ServerError};
use agent_membership::Swarm;
use rustls::ServerConfig;
use tokio::net::{TcpListener, UnixListener};
use tokio_stream::wrappers::UnixListenerStream;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::config::Config;
use crate::config::docker_socket::{DockerSocket, Place};

/// The sockets of this agent: those that are asked for, and its own in the run directory unless one is to take its place.
fn wanted(config: &Config) -> Vec<DockerSocket> {
    let mut sockets = config.docker_sockets.clone();
    if sockets.iter().all(|socket| socket.optional || socket.file().is_none()) {
        let place = Place::File(config.run_dir.join("docker.sock"));
        sockets.push(DockerSocket { place, scope: Scope::All, optional: false });
    }
    // /var/run is /run: of two words for one socket the stricter one counts.
    sockets.sort_by_key(|socket| socket.optional);
    let mut seen = Vec::new();
    sockets.retain(|socket| {
        let place = match &socket.place {
            Place::File(path) => Place::File(real(path)),
            network => network.clone(),
        };
        let is_new = !seen.contains(&place);
        seen.push(place);
        is_new
    });
    sockets
}

fn real(path: &Path) -> PathBuf {
    let folder = path.parent().and_then(|folder| folder.canonicalize().ok());
    match (folder, path.file_name()) {
        (Some(folder), Some(name)) => folder.join(name),
        _ => path.to_owned(),
    }
}

/// Sees to it that they can be made.
pub fn make_way(config: &Config) -> Result<(), ServerError> {
    wanted(config).iter().filter(|socket| !socket.optional).try_for_each(|socket| match &socket.place {
        Place::File(path) => server::make_way(path),
        Place::Network(_, keys) => remote::config(keys).map(drop),
    })
}

#[derive(Debug)]
enum Door {
    File(UnixListener),
    Network(TcpListener, Arc<ServerConfig>),
}

/// Sockets that are open, and go with this value.
#[derive(Debug)]
pub struct DockerSockets {
    open: Vec<(Scope, Door)>,
    settings: Settings,
    paths: Vec<PathBuf>,
}

impl DockerSockets {
    /// Opens them, for members of the group too, where the host has it.
    pub fn open(config: &Config, node: Swarm) -> Result<Self, ServerError> {
        let group = group(&config.docker_group).filter(|_| !agent_engine::is_rootless());
        let mut open = Vec::new();
        let mut paths = Vec::new();
        for socket in wanted(config) {
            let door = match &socket.place {
                Place::File(path) => server::bind_unix(path).map(Door::File),
                Place::Network(address, keys) => remote::open(*address, keys),
            };
            let door = match door {
                Ok(door) => door,
                Err(error) if socket.optional => {
                    info!(%error, "skipping an optional Docker API socket");
                    continue;
                }
                Err(error) => return Err(error),
            };
            info!(place = ?socket.place, scope = ?socket.scope, "serving the Docker API");
            if let Some(path) = socket.file() {
                if let Some(error) = group.and_then(|group| chown(path, None, Some(group)).err()) {
                    warn!(socket = %path.display(), %error, "only root can use the socket");
                }
                paths.push(path.to_owned());
            }
            open.push((socket.scope, door));
        }
        Ok(Self {
            open,
            settings: Settings {
                log_driver: config.docker_log_driver.clone(),
                no_new_privileges: config.docker_no_new_privileges,
                scope: Scope::All,
                cluster: Cluster::new(node),
            },
            paths,
        })
    }

    /// Answers until told to end.
    pub async fn serve(mut self, engine: Engine, builder: agent_build::Builder, stop: CancellationToken) {
        let serve = std::mem::take(&mut self.open).into_iter().map(|(scope, door)| {
            let settings = Settings { scope, ..self.settings.clone() };
            let engine = engine.clone();
            let builder = builder.clone();
            let stop = stop.clone();
            async move {
                let told = stop.clone().cancelled_owned();
                match door {
                    Door::File(listener) => {
                        agent_docker::serve(
                            UnixListenerStream::new(listener),
                            engine,
                            builder,
                            settings,
                            told,
                        )
                        .await;
                    }
                    Door::Network(listener, config) => {
                        let config = move || Ok::<_, Infallible>(Arc::clone(&config));
                        let clients = server::secured(listener, config, stop);
                        agent_docker::serve(clients, engine, builder, settings, told).await;
                    }
                }
            }
        });
        futures::future::join_all(serve).await;
    }
}

impl Drop for DockerSockets {
    fn drop(&mut self) {
        for path in &self.paths {
            let _ = std::fs::remove_file(path);
        }
    }
}

/// The number of a group of this host.
fn group(name: &str) -> Option<u32> {
    let groups = std::fs::read_to_string("/etc/group").unwrap_or_default();
    number_of(&groups, name)
}

fn number_of(groups: &str, name: &str) -> Option<u32> {
    let line = groups.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    line.split(':').nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    fn paths(words: &[&str]) -> Vec<(String, bool)> {
        let config = Config::parse_from([&["agent"], words].concat());
        let shown = |socket: DockerSocket| {
            (socket.file().map_or_else(String::new, |path| path.display().to_string()), socket.optional)
        };
        wanted(&config).into_iter().map(shown).collect()
    }

    #[test]
    fn an_optional_socket_stands_beside_the_agent_s_own() {
        let own = ("/run/roadstead/docker.sock".to_owned(), false);
        assert_eq!(paths(&[]), std::slice::from_ref(&own));
        assert_eq!(
            paths(&["--docker-socket", "/x/docker.sock,optional"]),
            [own, ("/x/docker.sock".to_owned(), true)]
        );
        assert_eq!(
            paths(&["--docker-socket", "/x/a.sock,optional", "--docker-socket", "/x/a.sock"]),
            [("/x/a.sock".to_owned(), false)]
        );
    }

    #[test]
    fn a_socket_has_a_path_and_words() {
        let read: DockerSocket = "/run/look.sock,scope=read".parse().unwrap();
        assert_eq!((read.scope, read.optional), (Scope::Read, false));
        for wrong in ["", ",optional", "/a,scope=some", "/a,often", "/a,certs=/b"] {
            assert!(wrong.parse::<DockerSocket>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn nobody_is_answered_over_the_network_without_a_certificate() {
        let socket: DockerSocket = "tcp://0.0.0.0:2376,certs=/etc/x".parse().unwrap();
        assert_eq!(socket.place, Place::Network("0.0.0.0:2376".parse().unwrap(), "/etc/x".into()));
        let refused = "tcp://0.0.0.0:2375".parse::<DockerSocket>().unwrap_err();
        assert!(refused.contains("root access to this host"), "{refused}");
        assert!("tcp://everywhere:2376,certs=/etc/x".parse::<DockerSocket>().is_err());
        assert_eq!(paths(&["--docker-socket", "tcp://[::]:1,certs=/x"]).len(), 2, "beside the agent's own");
    }

    #[test]
    fn groups_are_found_by_their_whole_name() {
        let groups = "dockers:x:7:\nroot:x:0:\ndocker:x:998:ann,ben\n";
        assert_eq!((number_of(groups, "docker"), number_of(groups, "ann")), (Some(998), None));
    }
}
