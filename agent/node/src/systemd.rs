//! Tells systemd how this program is: datagrams to `$NOTIFY_SOCKET`, which is unset everywhere else.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Sends `READY=1`, if systemd listens.
pub fn ready() {
    tell("READY=1\nSTATUS=");
}

/// Reports why the agent ends, for `systemctl status`.
pub fn failed(why: &str) {
    tell(&format!("STATUS={}", why.replace('\n', " ")));
}

/// Nobody has to listen.
fn tell(what: &str) {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let address = match path.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
        _ => SocketAddr::from_pathname(&path),
    };
    let told = address.and_then(|address| UnixDatagram::unbound()?.send_to_addr(what.as_bytes(), &address));
    if let Err(error) = told {
        tracing::warn!(%error, what, "cannot notify systemd");
    }
}

/// How long systemd may take to say what it is doing.
const ANSWER: std::time::Duration = std::time::Duration::from_secs(5);

/// Whether systemd is switching this host off. Its own client is asked: the answer comes over D-Bus, for which this program
/// has no other use.
pub(crate) async fn host_goes_down() -> bool {
    if !std::path::Path::new("/run/systemd/system").exists() {
        return false;
    }
    let mut question = tokio::process::Command::new("systemctl");
    question.arg("is-system-running").stdin(std::process::Stdio::null()).kill_on_drop(true);
    let answer = tokio::time::timeout(ANSWER, question.output()).await;
    matches!(answer, Ok(Ok(output)) if output.stdout.trim_ascii() == b"stopping")
}
