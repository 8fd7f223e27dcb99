//! pasta or slirp4netns, which carries the outgoing traffic of the agent's network namespace over sockets of the host.
//!
//! It forwards no ports: a running pasta can be told of none, and those that it finds itself it opens on all of the
//! host's addresses, also if they were published on one. The agent relays them.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use agent_node::rootless::NETWORK;
use rustix::pty::{self, OpenptFlags};

use super::is_installed;

const TUN: &str = "/dev/net/tun";
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Debian 13's. That of Debian 12 repeats received data, or stalls, once a client has closed its half of a connection.
const OLDEST_PASTA: &str = "20250503";

// Both take the namespace, and a file that they write to when they are ready. With link-local addresses the namespace
// hides no network that the host reaches, and the host may change networks.
const PASTA: &str = r#"exec pasta --foreground --quiet --config-net --no-map-gw --ns-ifname tap0 --mtu 1500 \
    --address 169.254.2.100 --netmask 24 --gateway 169.254.2.2 \
    --tcp-ports none --udp-ports none --tcp-ns none --udp-ns none --netns "$0" --pid "$1""#;
// Its sandbox mounts over /tmp, which must not be shared with the agent then.
const SLIRP: &str = r#"exec unshare --mount --propagation slave slirp4netns --configure --enable-sandbox --enable-seccomp \
    --disable-host-loopback --disable-dns --cidr 169.254.2.0/24 \
    --ready-fd 3 --exit-fd 4 --netns-type path "$0" tap0 3>"$1" 4<&0"#;

fn has_recent_pasta() -> bool {
    let Ok(output) = Command::new("pasta").arg("--version").output() else { return false };
    is_recent(&String::from_utf8_lossy(&output.stdout))
        || version_on_terminal().is_ok_and(|text| is_recent(&text))
}

/// Debian 13's pasta exits without flushing its output, so it prints its version only to a terminal.
fn version_on_terminal() -> io::Result<String> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let master = pty::openpt(flags)?;
    pty::unlockpt(&master)?;
    let terminal = pty::ioctl_tiocgptpeer(&master, flags)?;
    Command::new("pasta").arg("--version").stdout(terminal).stderr(Stdio::null()).status()?;
    let mut version = String::new();
    BufReader::new(File::from(master)).read_line(&mut version)?;
    Ok(version)
}

/// Versions are dates, which each distribution writes in its own way.
fn is_recent(version: &str) -> bool {
    let version = version.replace('_', "");
    let date = version.split(|c: char| !c.is_ascii_digit()).find(|digits| digits.len() == OLDEST_PASTA.len());
    date.is_some_and(|date| date >= OLDEST_PASTA)
}

/// The setup steps that an administrator still has to take.
pub(super) fn lacks() -> Vec<String> {
    let mut lacks = Vec::new();
    if !has_recent_pasta() && !is_installed("slirp4netns") {
        lacks.push("install pasta of May 2025 or later (package passt) or slirp4netns".to_owned());
    }
    if File::options().read(true).write(true).open(TUN).is_err() {
        lacks.push(format!("let users open {TUN} (modprobe tun; chmod 666 {TUN})"));
    }
    lacks
}

/// The running program, which ends with this value.
#[derive(Debug)]
pub(super) struct Uplink(Child);

impl Uplink {
    /// Returns once the namespace is connected.
    pub(super) fn start(run_dir: &Path) -> io::Result<Self> {
        let log = run_dir.join("uplink.log");
        let ready = run_dir.join("uplink.ready");
        File::create(&ready)?;
        let mut command = Command::new("sh");
        command
            .args(["-c", if has_recent_pasta() { PASTA } else { SLIRP }])
            .arg(run_dir.join(NETWORK))
            .arg(&ready);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(File::create(&log)?);
        let mut uplink = Self(command.spawn()?);
        let deadline = Instant::now() + START_TIMEOUT;
        while uplink.is_running() && Instant::now() < deadline {
            if fs::metadata(&ready)?.len() > 0 {
                return Ok(uplink);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Err(io::Error::other(format!("see {}", log.display())))
    }

    pub(super) fn is_running(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for Uplink {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_date_is_found_in_the_versions_of_distributions() {
        for recent in ["0.0~git20250503.587980c-2", "0^20250919.g623dbf6-1.fc42.x86_64", "2026_01_20.386b5f5"]
        {
            assert!(super::is_recent(&format!("pasta {recent}\nCopyright")), "{recent}");
        }
        for old in ["unknown version", "0.0~git20240220.1e6f92b-1", ""] {
            assert!(!super::is_recent(&format!("pasta {old}")), "{old}");
        }
    }
}
