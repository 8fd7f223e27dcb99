//! The command line of the controller and what follows from it.
//!
//! Nothing is opened or bound here; a wrong value is refused before anything
//! was touched.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use controller_ca::keys;
use controller_core::Subnet;
use controller_core::object::dashboard::DashboardUrl;

/// Run a Roadstead controller, which stores the cluster state and schedules tasks on nodes.
///
/// Without a command, it resumes from its data directory, or creates a new cluster if the directory is empty.
#[derive(Debug, Clone, Parser)]
#[command(
    name = "controller",
    version,
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true
)]
pub struct Cli {
    /// What else to do than to go on.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// How to run.
    #[command(flatten)]
    pub config: Option<Config>,
}

/// How a controller begins.
#[derive(Debug, Clone, Subcommand)]
pub enum Command {
    /// Create a new cluster in an empty data directory and run the controller
    Init(Config),
    /// Join a cluster with a token from `ctl cluster token --role controller` and run the controller; resumes
    /// if it has already joined
    Join(Join),
    /// Turn this controller into a single-controller cluster after quorum is permanently lost; the controller
    /// must be stopped
    Recover(Recover),
    /// Restore the cluster's state from a backup of `ctl backup create` into an empty data directory
    Restore(Restore),
    /// Unlock a controller that is waiting for the unlock key; prompts for the key or reads it from standard
    /// input
    Unlock(Place),
    /// Manage keys generated before any controller runs, for automated deployments where nobody can hand out
    /// join tokens
    #[command(subcommand)]
    Keys(keys::Command),
}

/// How to join.
#[derive(Debug, Clone, Args)]
pub struct Join {
    /// Join token, or @FILE to read it from a file
    #[arg(long, value_name = "TOKEN")]
    pub token: String,
    /// Addresses of existing controllers of the cluster
    #[arg(required = true, value_name = "HOST:PORT", value_parser = host_and_port)]
    pub controllers: Vec<String>,
    /// How to run.
    #[command(flatten)]
    pub config: Config,
}

/// Which controller is meant.
#[derive(Debug, Clone, Args)]
pub struct Place {
    /// Data directory of the controller
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
}

/// What to recover.
#[derive(Debug, Clone, Args)]
pub struct Recover {
    /// Which controller is to go on.
    #[command(flatten)]
    pub place: Place,
    /// File containing the unlock key, or - for standard input, if the cluster has autolock enabled
    #[arg(long, value_name = "FILE")]
    pub unlock_key_file: Option<PathBuf>,
}

/// What to restore.
#[derive(Debug, Clone, Args)]
pub struct Restore {
    /// Backup file, a directory to restore the newest backup from, or the destination of `ctl backup enable`
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// File containing the backup's passphrase; with --secret-file, the password that it had before `ctl backup password`
    #[arg(long, value_name = "FILE", required_unless_present = "secret_file")]
    pub passphrase_file: Option<PathBuf>,
    /// The secret file of `ctl backup enable`: restore the whole cluster, with its images and volumes
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// With --secret-file: restore this backup instead of the latest; --dry-run lists them
    #[arg(long, value_name = "ID", requires = "secret_file")]
    pub backup: Option<String>,
    /// With --secret-file: read and check all that a restore needs, and change nothing
    #[arg(long, requires = "secret_file")]
    pub dry_run: bool,
    /// With --secret-file: restore a copy that leaves the old cluster and its backups alone, and sends no alerts
    #[arg(long, requires = "secret_file")]
    pub rehearse: bool,
    /// With --secret-file: give up no old node by itself, but wait for it or for `ctl node add --replace`; and fail if the
    /// old cluster answers
    #[arg(long, requires = "secret_file", conflicts_with = "rehearse")]
    pub wait_for_hosts: bool,
    /// For agents: write the message RestorePlan to standard output, and change nothing
    #[arg(long, hide = true, requires = "secret_file")]
    pub plan: bool,
    /// Succeed without changes if the data directory already contains a cluster; for deployments that run
    /// restore before every start
    #[arg(long)]
    pub if_empty: bool,
    /// Which controller is to go on from it.
    #[command(flatten)]
    pub place: Place,
}

/// How a controller runs.
#[derive(Debug, Clone, Parser)]
pub struct Config {
    /// Directory for the Raft log, the snapshots and the cluster's keys; created if missing.
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,

    /// Address to listen on.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7443")]
    pub listen: SocketAddr,

    /// Address that agents, clients and other controllers use to reach this controller, if it differs from
    /// --listen.
    #[arg(long, value_name = "HOST:PORT", value_parser = host_and_port)]
    pub advertise: Option<String>,

    /// Address pool for networks created without a subnet, such as "10.64.0.0/10" or "fd00:64::/48"; may be
    /// repeated. Must not overlap with networks that the hosts can reach, or with the hosts' own bridges.
    #[arg(long = "default-addr-pool", visible_alias = "network-pool", value_name = "CIDR")]
    pub network_pool: Vec<Subnet>,

    /// Program that publishes the TXT records of ACME DNS-01 challenges, called as "PROGRAM present|cleanup NAME
    /// VALUE". Give it to every controller.
    #[arg(long, value_name = "PROGRAM")]
    pub acme_dns_hook: Option<PathBuf>,

    /// Name of this controller [default: the hostname]
    #[arg(long)]
    pub name: Option<String>,

    /// Remove a controller that has been unreachable for this long, if at least three other voting
    /// controllers remain; 0 disables removal.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = container_spec::notation::seconds::<u64>)]
    pub remove_dead_after: u64,

    /// Key file from `controller keys make`. Create the cluster with it if this controller is the founder and
    /// no other controller responds; otherwise retry joining until it succeeds. Also keeps the file's join
    /// tokens valid
    #[arg(long, value_name = "FILE")]
    pub keys: Option<PathBuf>,

    /// Serve the health checks /livez, /startupz and /readyz on this address, over plain HTTP
    /// [default: disabled]
    #[arg(long, value_name = "IP:PORT")]
    pub health: Option<SocketAddr>,

    /// Serve Prometheus metrics (/metrics) and the agents to scrape (/targets) on this address, over plain HTTP
    /// [default: disabled]
    #[arg(long, value_name = "IP:PORT")]
    pub metrics: Option<SocketAddr>,

    /// Serve the dashboard for a team at https://HOST[:PORT] (port 7480 by default), with a certificate as for a
    /// route; users log in with `ctl dashboard --link` [default: disabled]
    #[arg(long, value_name = "URL")]
    pub dashboard: Option<DashboardUrl>,

    /// Address on which the dashboard listens [default: the IP address of --listen, and the port of --dashboard]
    #[arg(long, value_name = "IP:PORT", requires = "dashboard")]
    pub dashboard_listen: Option<SocketAddr>,

    /// File containing the unlock key, if the cluster has autolock enabled [default: wait for
    /// `controller unlock`]
    #[arg(long, value_name = "FILE")]
    pub unlock_key_file: Option<PathBuf>,

    /// Shut down gracefully when standard input is closed, so that the controller never outlives its parent.
    #[arg(long)]
    pub exit_with_stdin: bool,
}

impl Config {
    /// The Raft log and snapshots.
    pub fn raft_dir(&self) -> PathBuf {
        self.data_dir.join("raft")
    }

    /// The cluster's root key and certificate.
    pub fn ca_dir(&self) -> PathBuf {
        self.data_dir.join("ca")
    }

    /// The first administrator's client certificate.
    pub fn admin_dir(&self) -> PathBuf {
        self.data_dir.join("admin")
    }

    /// What other programs are told to connect to, when this is where it listens.
    pub fn advertised(&self, listening: SocketAddr) -> String {
        let mut address = listening;
        if address.ip().is_unspecified() {
            address.set_ip(outward().unwrap_or(address.ip()));
        }
        self.advertise.clone().unwrap_or_else(|| address.to_string())
    }

    /// What people call this controller.
    pub fn name(&self) -> String {
        // Not from /proc/sys, which the systemd unit hides.
        let host = || rustix::system::uname().nodename().to_string_lossy().into_owned();
        self.name.clone().unwrap_or_else(host)
    }

    /// How long a silent voter is kept.
    pub fn dead_voter_timeout(&self) -> Option<Duration> {
        Some(self.remove_dead_after).filter(|seconds| *seconds > 0).map(Duration::from_secs)
    }
}

/// The address from which this host talks to others. Nothing is sent.
fn outward() -> Option<IpAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect("192.0.2.1:9").ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Accepts `host:port` with a port of 1 to 65535.
fn host_and_port(text: &str) -> Result<String, String> {
    let (host, port) = text.rsplit_once(':').ok_or("expected HOST:PORT, as in 192.0.2.7:7443")?;
    match port.parse::<u16>() {
        Ok(port) if port > 0 && !host.is_empty() => Ok(text.to_owned()),
        _ => Err("expected HOST:PORT, as in 192.0.2.7:7443".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_length_of_time_may_be_a_duration() {
        cli_reference::durations::check(&<Cli as clap::CommandFactory>::command());
    }

    #[test]
    fn the_reference_is_current() {
        cli_reference::check(<Cli as clap::CommandFactory>::command(), cli_reference::Layout::OnePage);
    }

    #[test]
    fn advertised_address_needs_a_host_and_a_port() {
        for wrong in ["7443", ":7443", "host:", "host:0", "host:70000"] {
            assert!(host_and_port(wrong).is_err(), "{wrong}");
        }
        for right in ["host:1", "192.0.2.7:7443", "[::1]:7443"] {
            assert_eq!(host_and_port(right).as_deref(), Ok(right));
        }
    }

    #[test]
    fn clients_are_told_the_listening_address_unless_another_is_given() {
        let parse =
            |args: &[&str]| Config::try_parse_from(["controller", "--data-dir", "/d"].iter().chain(args));
        let at = SocketAddr::from(([127, 0, 0, 1], 9));
        assert_eq!(parse(&[]).map(|c| c.advertised(at)).ok().as_deref(), Some("127.0.0.1:9"));
        assert_eq!(parse(&["--advertise", "c:1"]).map(|c| c.advertised(at)).ok().as_deref(), Some("c:1"));
    }

    #[test]
    fn it_runs_without_a_command_and_joins_with_one() {
        let parse = |text: &str| Cli::try_parse_from(text.split(' '));
        let plain = parse("controller --data-dir /d").unwrap();
        assert!(plain.command.is_none() && plain.config.is_some());
        let join = parse("controller join --data-dir /d --token T a:1 b:2").unwrap();
        let Some(Command::Join(join)) = join.command else { panic!("{join:?}") };
        assert_eq!((join.controllers.len(), join.token.as_str()), (2, "T"));
        for wrong in
            ["controller", "controller join --data-dir /d --token T", "controller restore --data-dir /d"]
        {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
