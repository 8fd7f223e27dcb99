//! Where an ordinary user's agent and `ctl dev` keep their files, by the XDG Base Directory Specification. Root has
//! none of them.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

use std::path::PathBuf;

/// The user's counterpart of `/var/lib/roadstead`.
pub fn data() -> Option<PathBuf> {
    let base = variable("XDG_DATA_HOME").or_else(|| Some(variable("HOME")?.join(".local/share")))?;
    Some(base.join("roadstead"))
}

/// The user's counterpart of `/run/roadstead`.
pub fn run() -> Option<PathBuf> {
    runtime().map(|base| base.join("roadstead")).or_else(|| Some(data()?.join("run")))
}

/// Where Docker's clients look for a rootless engine.
pub fn docker_socket() -> Option<PathBuf> {
    Some(runtime()?.join("docker.sock"))
}

/// `su` leaves the variable as it was, naming another user's directory.
fn runtime() -> Option<PathBuf> {
    variable("XDG_RUNTIME_DIR").filter(|path| path.read_dir().is_ok())
}

fn variable(name: &str) -> Option<PathBuf> {
    // After `su` or `sudo -E` they are still a user's.
    #[cfg(unix)]
    if rustix::process::geteuid().is_root() {
        return None;
    }
    std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute())
}
