//! The agent's command line. Parsing only: whether the host can do what is
//! asked is [`crate::preflight`]'s business.

pub(crate) mod docker_socket;
mod generic;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use agent_engine::ImageGc;
use agent_engine::image::{RegistrySettings, SettingsError};
use agent_engine::network::overlay::DATA_PORT;
use agent_identity::JoinToken;
use agent_membership::options::DEFAULT_LISTEN;
use agent_monitoring::prometheus;
use agent_routes::{floating, router};
use clap::Parser;
use proto::v1::GenericResource;

use self::docker_socket::DockerSocket;
use self::generic::Stock;

/// The file of registries when none is named.
const REGISTRIES: &str = "/etc/roadstead/registries.toml";

/// Run containers on this host, standalone or as a node of a cluster.
#[derive(Debug, Clone, Parser)]
#[command(name = "agent", version, disable_help_subcommand = true)]
pub struct Config {
    /// What to do instead of running containers.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Directory for persistent data: images, containers, logs and the node's certificate; without root,
    /// ~/.local/share/roadstead/agent
    #[arg(long, value_name = "DIR", default_value = "/var/lib/roadstead/agent")]
    pub data_dir: PathBuf,
    /// Directory for sockets and network namespaces; empty after a reboot; without root, $XDG_RUNTIME_DIR/roadstead
    #[arg(long, value_name = "DIR", default_value = "/run/roadstead")]
    pub run_dir: PathBuf,
    /// Address on which the node's API listens for controllers, once the node has joined a cluster
    #[arg(long, value_name = "IP:PORT", default_value_t = DEFAULT_LISTEN)]
    pub listen: SocketAddr,
    /// Address that controllers and other nodes use to reach this node's API [default: --listen, or the local
    /// address that routes to the controller]
    #[arg(long, value_name = "HOST:PORT", value_parser = host_port)]
    pub advertise: Option<String>,
    /// Address on which this node receives overlay network traffic from other nodes [default: the address of
    /// --advertise, or the local address that routes to the controller]
    #[arg(long, value_name = "IP")]
    pub data_address: Option<IpAddr>,
    /// UDP port for overlay network traffic; must be the same on all nodes
    #[arg(long, value_name = "PORT", default_value_t = DATA_PORT, value_parser = clap::value_parser!(u16).range(1..))]
    pub data_port: u16,
    /// How routes are served.
    #[command(flatten)]
    pub router: router::Options,
    /// How floating addresses are held.
    #[command(flatten)]
    pub floating: floating::Options,
    /// How metrics are served.
    #[command(flatten)]
    pub prometheus: prometheus::Options,
    /// Name of this node in the cluster [default: the hostname]
    #[arg(long, value_name = "NODE")]
    pub name: Option<String>,
    /// IPv4 subnet for this host's containers
    #[arg(long, value_name = "CIDR", default_value = "10.213.0.0/16")]
    pub subnet: String,
    /// IPv6 subnet for this host's containers; `auto` picks a private range unique to this host
    /// [default: none]
    #[arg(long, value_name = "CIDR")]
    pub ipv6_subnet: Option<String>,
    /// Bridge interface that containers are attached to; created if missing
    #[arg(long, value_name = "NAME", default_value = "roadstead0")]
    pub bridge: String,
    /// Default host address for the published ports of standalone containers [default: all addresses]
    #[arg(long, value_name = "ADDRESS")]
    pub publish_address: Option<IpAddr>,
    /// Default of --security-opt no-new-privileges for services and for containers created with ctl; true
    /// stops programs such as sudo from gaining privileges
    #[arg(
        long,
        value_name = "true|false",
        env = "ROADSTEAD_NO_NEW_PRIVILEGES",
        action = clap::ArgAction::Set,
        default_value_t = true
    )]
    pub no_new_privileges: bool,
    /// Work as a laptop's virtual machine: containers that mount a shared folder get the host's users, and published
    /// ports are visible to its port forwarder [default: true in Lima and WSL 2]
    #[arg(long, value_name = "true|false")]
    pub desktop: Option<bool>,
    /// Set a node label for placement constraints; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE")]
    pub labels: Vec<Label>,
    /// Advertise a generic resource that tasks can request, as a count or a list of named units; a unit named
    /// after a device gives the task that device; may be repeated
    #[arg(long = "generic-resource", alias = "node-generic-resource", value_name = "KIND=NUMBER|NAME,NAME")]
    pub generic_resources: Vec<Stock>,
    /// Join the cluster of the controller at this address; needed only once, together with --token
    #[arg(long, value_name = "HOST:PORT", value_parser = host_port)]
    pub join: Option<String>,
    /// Join token from `ctl cluster token`; used once, after which the node authenticates with its
    /// certificate
    #[arg(
        long,
        value_name = "RDST1-...",
        env = "ROADSTEAD_JOIN_TOKEN",
        hide_env_values = true,
        requires = "join"
    )]
    pub token: Option<JoinToken>,
    /// User that runs the controller while this node is a manager, after `docker swarm init`, `ctl cluster init`
    /// or a promotion [default: root]
    #[arg(long, value_name = "NAME")]
    pub controller_user: Option<String>,
    /// Option for the controller while this node is a manager, such as --controller-arg=--metrics=0.0.0.0:7481; may be
    /// repeated. A change restarts the controller
    #[arg(long = "controller-arg", value_name = "OPTION", allow_hyphen_values = true)]
    pub controller_args: Vec<String>,
    /// TOML file with registry mirrors, certificates and the trust rules of this host
    /// [default: /etc/roadstead/registries.toml, if it exists]
    #[arg(long, value_name = "FILE")]
    pub registries: Option<PathBuf>,
    /// Allow plain HTTP and unverified certificates for this registry or address range; may be repeated
    #[arg(long = "insecure-registry", value_name = "HOST:PORT")]
    pub insecure_registries: Vec<String>,
    /// Directory of Container Device Interface (CDI) specifications; may be repeated, and later directories
    /// take precedence [default: /etc/cdi and /var/run/cdi]
    #[arg(long = "cdi-spec-dir", value_name = "DIR")]
    pub cdi_spec_dirs: Vec<PathBuf>,
    /// Directory in which volume plugins have their sockets or .spec files; may be repeated [default:
    /// /run/docker/plugins, /etc/docker/plugins and /usr/lib/docker/plugins]
    #[arg(long = "plugin-dir", value_name = "DIR")]
    pub plugin_dirs: Vec<PathBuf>,
    /// Number of container networks to set up in advance, once the first container has needed one; with 0, each
    /// is set up on demand
    #[arg(
        long = "spare-networks",
        visible_alias = "network-pool",
        value_name = "NUMBER",
        env = "ROADSTEAD_NETWORK_POOL",
        default_value_t = 8,
        value_parser = clap::value_parser!(u8).range(..=64)
    )]
    pub network_pool: u8,
    /// Maximum number of tasks that the cluster may place on this node
    #[arg(long, value_name = "NUMBER", default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub max_tasks: u32,
    /// How long to keep the logs of removed tasks; 0 keeps none
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = container_spec::notation::duration)]
    pub task_logs_max_age: Duration,
    /// Disk space for the logs of removed tasks; they get less when the disk fills
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = container_spec::notation::size)]
    pub task_logs_max_size: u64,
    /// Disk usage, in percent, at which garbage collection starts to remove unused images that can be pulled
    /// again; 0 disables it [default: 85 in a cluster, otherwise 0]
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(..=100))]
    pub image_gc_high: Option<u8>,
    /// Disk usage, in percent, at which image garbage collection stops
    #[arg(long, value_name = "PERCENT", default_value_t = 80, value_parser = clap::value_parser!(u8).range(..=100))]
    pub image_gc_low: u8,
    /// Time between disk usage checks for image garbage collection
    #[arg(long, value_name = "DURATION", default_value = "5m")]
    #[arg(value_parser = |text: &str| container_spec::notation::seconds_in::<u32>(text, 1..=u64::MAX))]
    pub image_gc_interval: u32,
    /// Exempt images from garbage collection for this long after they were last pulled or used
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = container_spec::notation::seconds::<u32>)]
    pub image_gc_spare: u32,
    /// Maximum number of layers of service images sent to other nodes at once; 0 disables both sending layers
    /// to other nodes and fetching layers from them
    #[arg(long, value_name = "NUMBER", default_value_t = 16, value_parser = clap::value_parser!(u16).range(..=1024))]
    pub peer_streams: u16,
    /// Rate limit for all layers sent to other nodes combined, in MiB per second
    #[arg(long, value_name = "MIB", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub peer_rate: u32,
    /// Do not set the host's cgroup mount option favordynmods; without it, containers take a few milliseconds
    /// longer to start
    #[arg(long)]
    pub no_favor_dynmods: bool,
    /// Serve the Docker API on this socket instead of docker.sock in the run directory; may be repeated.
    /// ",scope=read" makes the socket read-only. ",optional" adds it to the other sockets, unless another
    /// engine already listens there. tcp://IP:PORT,certs=DIR serves clients that have a TLS certificate
    #[arg(long = "docker-socket", value_name = "PATH[,OPTIONS]")]
    pub docker_sockets: Vec<DockerSocket>,
    /// Group whose members may use the Docker API sockets; this access is equivalent to root
    #[arg(long, value_name = "NAME", default_value = "docker")]
    pub docker_group: String,
    /// Default log driver for containers created through the Docker API
    #[arg(long, value_name = "DRIVER", default_value = "json-file", value_parser = ["journald", "json-file", "local", "none", "syslog"])]
    pub docker_log_driver: String,
    /// Apply no-new-privileges to containers created through the Docker API, which stops programs such as
    /// sudo from gaining privileges
    #[arg(long)]
    pub docker_no_new_privileges: bool,
    /// Exit when standard input is closed
    #[arg(long)]
    pub exit_with_stdin: bool,
    /// Stop all containers and their keeper process when the agent exits; by default they keep running
    #[arg(long)]
    pub stop_containers_on_exit: bool,
}

impl Config {
    /// The flags for joining and leaving a cluster.
    pub fn membership(&self) -> agent_membership::Options {
        agent_membership::Options {
            data_dir: self.data_dir.clone(),
            run_dir: self.run_dir.clone(),
            listen: self.listen,
            advertise: self.advertise.clone(),
            data_address: self.data_address,
            data_port: self.data_port,
            bridge: self.bridge.clone(),
            join: self.join.clone(),
            token: self.token.clone(),
            controller_user: self.controller_user.clone(),
            controller_args: self.controller_args.clone(),
        }
    }

    /// The flags that the overlay network needs.
    pub fn overlay(&self) -> agent_overlay::Options {
        agent_overlay::Options {
            data_dir: self.data_dir.clone(),
            run_dir: self.run_dir.clone(),
            data_port: self.data_port,
            listen: self.listen,
        }
    }

    /// Where the Node API is answered on this host.
    pub fn agent_socket(&self) -> PathBuf {
        self.run_dir.join("agent.sock")
    }

    /// What is known of registries: the file, and on top of it `--insecure-registry`.
    pub fn registry_settings(&self) -> Result<RegistrySettings, SettingsError> {
        let usual = Path::new(REGISTRIES);
        let settings = match &self.registries {
            Some(file) => RegistrySettings::read(file)?,
            None if usual.exists() => RegistrySettings::read(usual)?,
            None => RegistrySettings::default(),
        };
        Ok(settings.with_insecure(self.insecure_registries.iter().cloned()))
    }

    /// Where device specifications are looked for.
    pub fn cdi_dirs(&self) -> Vec<PathBuf> {
        match self.cdi_spec_dirs.as_slice() {
            [] => agent_engine::cdi::DIRECTORIES.map(PathBuf::from).to_vec(),
            given => given.to_vec(),
        }
    }

    /// Where volume plugins are looked for.
    pub fn plugin_dirs(&self) -> Vec<PathBuf> {
        match self.plugin_dirs.as_slice() {
            [] => agent_engine::storage::plugin::DIRECTORIES.map(PathBuf::from).to_vec(),
            given => given.to_vec(),
        }
    }

    /// When unused images go by themselves. Alone, a host keeps what it has: nobody may be there to bring it again.
    pub fn image_gc(&self, in_cluster: bool) -> Option<ImageGc> {
        let high = self.image_gc_high.unwrap_or(if in_cluster { 85 } else { 0 });
        (high > 0).then(|| ImageGc {
            high,
            low: self.image_gc_low.min(high),
            every: Duration::from_secs(self.image_gc_interval.into()),
            spare: Duration::from_secs(self.image_gc_spare.into()),
        })
    }

    /// How layers are shared with other nodes; `None` if they are not.
    pub fn sharing(&self) -> Option<Sharing> {
        let sharing = Sharing { streams: self.peer_streams.into(), rate: u64::from(self.peer_rate) << 20 };
        (sharing.streams > 0).then_some(sharing)
    }

    /// What the node has of each kind of generic resource.
    pub fn generic_resources(&self) -> Vec<GenericResource> {
        generic::sum(&self.generic_resources)
    }

    /// The labels by key; the last of two with the same key counts.
    pub fn labels(&self) -> BTreeMap<String, String> {
        self.labels.iter().map(|label| (label.key.clone(), label.value.clone())).collect()
    }
}

/// What the program does instead, with the options of the agent that is meant.
#[derive(Debug, Clone, PartialEq, Eq, clap::Subcommand)]
pub enum Command {
    /// Stop all containers on this host, then the agent, and wait until they have exited; containers with a
    /// restart policy start again when the agent next starts
    Shutdown,
    /// Run a program with the user IDs of your rootless containers, to read or delete their files
    Unshare {
        /// Program to run
        program: std::ffi::OsString,
        /// Its arguments
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<std::ffi::OsString>,
    },
}

/// How much of layers goes to other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sharing {
    /// Layers at once.
    pub streams: usize,
    /// Bytes a second, all together.
    pub rate: u64,
}

/// One `key=value`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Label {
    /// Before the first `=`.
    pub key: String,
    /// After it; may be empty.
    pub value: String,
}

impl FromStr for Label {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((key, value)) if !key.is_empty() => {
                Ok(Self { key: key.to_owned(), value: value.to_owned() })
            }
            _ => Err("expected a label as key=value".to_owned()),
        }
    }
}

fn host_port(text: &str) -> Result<String, String> {
    let rule = || "expected host:port, for instance 10.0.0.5:7443".to_owned();
    let (host, port) = text.rsplit_once(':').ok_or_else(rule)?;
    let port: u16 = port.parse().map_err(|_| rule())?;
    if host.is_empty() || port == 0 {
        return Err(rule());
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(arguments: &[&str]) -> Result<Config, clap::Error> {
        Config::try_parse_from(std::iter::once("agent").chain(arguments.iter().copied()))
    }

    #[test]
    fn every_length_of_time_may_be_a_duration() {
        cli_reference::durations::check(&<Config as clap::CommandFactory>::command());
    }

    #[test]
    fn the_reference_is_current() {
        cli_reference::check(<Config as clap::CommandFactory>::command(), cli_reference::Layout::OnePage);
    }

    #[test]
    fn the_defaults_are_those_of_a_single_host() {
        let config = parse(&[]).unwrap();
        assert_eq!(config.data_dir, PathBuf::from("/var/lib/roadstead/agent"));
        assert_eq!(config.listen.port(), 7444);
        assert!(config.join.is_none() && !config.exit_with_stdin);
    }

    #[test]
    fn images_go_by_themselves_in_clusters_and_where_that_is_wished() {
        let gc = |arguments: &[&str], in_cluster| {
            parse(arguments).unwrap().image_gc(in_cluster).map(|gc| (gc.high, gc.low))
        };
        assert_eq!((gc(&[], false), gc(&[], true)), (None, Some((85, 80))));
        assert_eq!(gc(&["--image-gc-high", "70"], false), Some((70, 70)));
        assert_eq!(gc(&["--image-gc-high", "0"], true), None);
        assert!(parse(&["--image-gc-high", "101"]).is_err());
    }

    #[test]
    fn layers_are_shared_unless_that_is_turned_off() {
        let sharing = |arguments: &[&str]| parse(arguments).unwrap().sharing();
        assert_eq!(sharing(&["--peer-rate", "3"]), Some(Sharing { streams: 16, rate: 3 << 20 }));
        assert_eq!(sharing(&["--peer-streams", "0"]), None);
        assert!(parse(&["--peer-rate", "0"]).is_err());
    }

    #[test]
    fn what_cannot_be_meant_is_refused() {
        assert!(parse(&["--label", "zone"]).is_err());
        assert!(parse(&["--label", "=a"]).is_err());
        assert!(parse(&["--join", "controller"]).is_err());
        assert!(parse(&["--listen", "7444"]).is_err());
        assert!(parse(&["--token", "RDST1-00-x", "--join", "a:1"]).is_err(), "a short hash");
    }

    #[test]
    fn the_options_of_the_agent_that_is_meant_stand_before_what_is_to_be_done() {
        assert_eq!(parse(&["--run-dir", "/run/x", "shutdown"]).unwrap().command, Some(Command::Shutdown));
        assert!(parse(&["shut"]).is_err());
    }

    #[test]
    fn labels_are_collected_by_key() {
        let config = parse(&["--label", "zone=a", "--label", "disk=", "--label", "zone=b"]).unwrap();
        assert_eq!(
            config.labels(),
            BTreeMap::from([("disk".into(), String::new()), ("zone".into(), "b".into())])
        );
    }
}
