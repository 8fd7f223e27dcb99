//! pasta, which carries the outgoing traffic of the agent's network namespace over ordinary sockets of the host.
//!
//! It forwards no ports: while it runs it can be told of none, and those that it finds itself it opens on all of the
//! host's addresses, also if they were published on one. The agent relays them.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::holder::NETWORK;
use super::is_installed;

const TUN: &str = "/dev/net/tun";
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// With link-local addresses, the namespace hides no network that the host reaches, and the host may change networks.
const OPTIONS: &str = "--foreground --quiet --config-net --no-map-gw --ns-ifname tap0 --mtu 1500 \
                       --address 169.254.2.2 --netmask 24 --gateway 169.254.2.1 \
                       --tcp-ports none --udp-ports none --tcp-ns none --udp-ns none";
/// Versions before 2025 want to copy an interface, and find none on a host without a default route.
const OFFLINE: &str = "--ipv4-only --interface lo --mac-addr 02:00:00:00:00:01";

/// What an administrator still has to do.
pub(super) fn lacks() -> Vec<String> {
    let mut lacks = Vec::new();
    if !is_installed("pasta") {
        lacks.push("install pasta (package passt)".to_owned());
    }
    if File::options().read(true).write(true).open(TUN).is_err() {
        lacks.push(format!("let users open {TUN} (modprobe tun; chmod 666 {TUN})"));
    }
    lacks
}

/// A running pasta, which ends with this value.
#[derive(Debug)]
pub(super) struct Pasta(Child);

impl Pasta {
    /// Returns once the namespace is connected.
    pub(super) fn start(run_dir: &Path) -> io::Result<Self> {
        Self::start_with(run_dir, "").or_else(|_| Self::start_with(run_dir, OFFLINE))
    }

    fn start_with(run_dir: &Path, options: &str) -> io::Result<Self> {
        let log = run_dir.join("pasta.log");
        let pid_file = run_dir.join("pasta.pid");
        File::create(&pid_file)?;
        let mut command = Command::new("pasta");
        command.args(OPTIONS.split_whitespace().chain(options.split_whitespace()));
        command.arg("--pid").arg(&pid_file).arg("--netns").arg(run_dir.join(NETWORK));
        let mut pasta = Self(command.stdout(Stdio::null()).stderr(File::create(&log)?).spawn()?);
        let deadline = Instant::now() + START_TIMEOUT;
        while pasta.is_running() && Instant::now() < deadline {
            if fs::metadata(&pid_file)?.len() > 0 {
                return Ok(pasta);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Err(io::Error::other(fs::read_to_string(log)?.lines().last().unwrap_or("it gave no reason")))
    }

    pub(super) fn is_running(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for Pasta {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}
