//! `--ssh ID[=SOCKET|KEY[,KEY...]]`: the SSH agent that a build may ask. Key files get one of their own.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::error::{CommandError, Kind};
use crate::platform;

/// Says when the keys are loaded, then lives as long as its input. The agent follows it, even if `ctl` is killed.
const LOAD: &str = r#"ssh-add -q -- "$@" && echo && exec cat"#;

/// An `ssh-agent` with the keys of one build.
#[derive(Debug)]
pub(super) struct OwnAgent {
    loader: Child,
    _directory: TempDir,
}

impl Drop for OwnAgent {
    fn drop(&mut self) {
        // Waiting closes its input.
        let _ = self.loader.wait();
    }
}

/// The ID and the agent's socket. An agent that had to be started is added to `own`.
pub(super) fn agent(text: &str, own: &mut Vec<OwnAgent>) -> Result<(String, PathBuf), CommandError> {
    let refused = |why: &str| CommandError::new(Kind::Usage, format!("--ssh {text}: {why}"));
    let (id, paths) = text.split_once('=').unwrap_or((text, ""));
    let path: PathBuf = if paths.is_empty() { platform::ssh_agent() } else { paths.into() };
    if platform::is_socket(&path) {
        return Ok((id.to_owned(), path));
    }
    if paths.is_empty() {
        return Err(refused("no SSH agent is running").hint(format!(
            "start one and add your key (eval $(ssh-agent); ssh-add), or name the key:  --ssh {id}=FILE"
        )));
    }
    if let Some(missing) = paths.split(',').find(|key| !Path::new(key).is_file()) {
        return Err(refused(&format!("{missing} is neither the socket of an SSH agent nor a key file")));
    }
    if cfg!(windows) {
        return Err(refused("key files cannot be used on Windows")
            .hint(format!("load the key with ssh-add, and give:  --ssh {id}")));
    }
    let directory = tempfile::tempdir().map_err(|error| CommandError::file(&std::env::temp_dir(), &error))?;
    let socket = directory.path().join("agent");
    let mut command = Command::new("ssh-agent");
    command.arg("-a").arg(&socket).args(["sh", "-c", LOAD, "sh"]).args(paths.split(','));
    let mut loader = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(|error| {
        CommandError::new(Kind::Environment, format!("--ssh {text}: cannot run ssh-agent: {error}"))
            .hint("install OpenSSH's client, such as Debian's openssh-client")
    })?;
    let is_loaded = loader.stdout.take().is_some_and(|mut output| output.read_exact(&mut [0]).is_ok());
    own.push(OwnAgent { loader, _directory: directory });
    if is_loaded { Ok((id.to_owned(), socket)) } else { Err(refused("ssh-add cannot load the key")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_files_get_an_agent_for_the_time_of_the_build() {
        let directory = tempfile::tempdir().unwrap();
        let key = directory.path().join("a key").display().to_string();
        let made = Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-C", "ours", "-f", &key])
            .status();
        assert!(made.unwrap().success());
        let mut own = Vec::new();
        let (id, socket) = agent(&format!("git={key}"), &mut own).unwrap();
        let listed = Command::new("ssh-add").arg("-l").env("SSH_AUTH_SOCK", &socket).output().unwrap();
        assert!(id == "git" && String::from_utf8_lossy(&listed.stdout).contains(" ours "), "{listed:?}");
        assert!(agent(&format!("git={key}.pub"), &mut own).unwrap_err().message.contains("cannot load"));
        assert!(
            agent(&format!("git={key},/none"), &mut own).unwrap_err().message.contains("/none is neither")
        );
        drop(own);
        assert!(!socket.exists());
    }
}
