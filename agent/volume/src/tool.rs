//! Runs the programs that do the work. They end with the agent, and those that read what containers or other nodes wrote
//! see nothing of the host but its programs.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::watch;

use crate::Error;

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// How much of the end of a program's errors is kept.
const MAX_SAID_BYTES: usize = 600;
/// What a confined program sees of the host, read-only.
const SYSTEM: [&str; 6] = ["/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc/ld.so.cache"];

/// A program of the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tool {
    program: &'static str,
    package: &'static str,
}

pub(crate) const BTRFS: Tool = Tool { program: "btrfs", package: "btrfs-progs" };
pub(crate) const MKFS: Tool = Tool { program: "mkfs.btrfs", package: "btrfs-progs" };
pub(crate) const LOSETUP: Tool = Tool { program: "losetup", package: "mount" };
pub(crate) const RSYNC: Tool = Tool { program: "rsync", package: "rsync" };
pub(crate) const FIND: Tool = Tool { program: "find", package: "findutils" };
pub(crate) const RESTIC: Tool = Tool { program: "restic", package: "restic" };
pub(crate) const TAR: Tool = Tool { program: "tar", package: "tar" };
pub(crate) const BWRAP: Tool = Tool { program: "bwrap", package: "bubblewrap" };
pub(crate) const SETPRIV: Tool = Tool { program: "setpriv", package: "util-linux" };

impl Tool {
    /// Where it is installed.
    pub(crate) fn find(self) -> Result<PathBuf, Error> {
        let found = std::env::split_paths(PATH).map(|dir| dir.join(self.program)).find(|path| path.is_file());
        found.ok_or(Error::MissingTool { program: self.program, package: self.package })
    }

    /// Runs it with the whole host in view.
    pub(crate) fn command(self) -> Result<Run, Error> {
        Ok(Run::new(self, Command::new(self.find()?)))
    }

    /// Runs it with the whole host in view, for long: it dies with the agent.
    pub(crate) fn supervised(self) -> Result<Run, Error> {
        // `bwrap --dev-bind / /` would remount every mount of the host, and fail if one is removed meanwhile.
        let mut command = Command::new(SETPRIV.find()?);
        command.args(["--pdeathsig", "KILL", "--no-new-privs"]).arg(self.find()?);
        Ok(Run::new(self, command))
    }

    /// Starts a sandbox for it, without a network and with only these capabilities. The caller adds its mounts and then
    /// the command line.
    pub(crate) fn confined(self, capabilities: &[&str]) -> Result<Run, Error> {
        self.find()?;
        let mut command = Command::new(BWRAP.find()?);
        command.args([
            "--die-with-parent",
            "--new-session",
            "--unshare-net",
            "--unshare-pid",
            "--unshare-ipc",
        ]);
        command.args(["--dev", "/dev", "--proc", "/proc", "--cap-drop", "ALL"]);
        for path in SYSTEM {
            command.args(["--ro-bind-try", path, path]);
        }
        for capability in capabilities {
            command.args(["--cap-add", capability]);
        }
        Ok(Run::new(self, command))
    }
}

/// A command line that is being put together.
#[derive(Debug)]
pub(crate) struct Run {
    program: &'static str,
    pub(crate) command: Command,
}

impl Run {
    fn new(tool: Tool, mut command: Command) -> Self {
        command.env_clear().env("PATH", PATH).env("LC_ALL", "C").kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Self { program: tool.program, command }
    }

    pub(crate) fn arg(mut self, argument: impl AsRef<OsStr>) -> Self {
        self.command.arg(argument);
        self
    }

    pub(crate) fn args(mut self, arguments: impl IntoIterator<Item: AsRef<OsStr>>) -> Self {
        self.command.args(arguments);
        self
    }

    pub(crate) fn stdin(mut self, stdin: impl Into<Stdio>) -> Self {
        self.command.stdin(stdin);
        self
    }

    pub(crate) fn stdout(mut self, stdout: impl Into<Stdio>) -> Self {
        self.command.stdout(stdout);
        self
    }

    pub(crate) fn spawn(mut self) -> Result<Running, Error> {
        let arguments: Vec<&OsStr> = self.command.as_std().get_args().collect();
        tracing::debug!(program = self.program, ?arguments, "running a program");
        let mut child = self.command.spawn().map_err(Error::host("run", Path::new(self.program)))?;
        if let Some(pid) = child.id() {
            // It must not inherit the agent's protection from the OOM killer. This fails if it has ended already.
            let _ = std::fs::write(format!("/proc/{pid}/oom_score_adj"), "0");
        }
        let (say, said) = watch::channel(String::new());
        tokio::spawn(tail(child.stderr.take(), say));
        Ok(Running { program: self.program, child, said })
    }

    /// Runs it to its end, and answers what it printed.
    pub(crate) async fn output(self) -> Result<String, Error> {
        let mut running = self.spawn()?;
        let mut printed = Vec::new();
        let read = running.stdout().read_to_end(&mut printed).await;
        read.map_err(Error::host("read the output of", Path::new(running.program)))?;
        running.finish().await?;
        Ok(String::from_utf8_lossy(&printed).into_owned())
    }
}

/// A program that runs. Dropping it kills the program.
#[derive(Debug)]
pub struct Running {
    program: &'static str,
    child: Child,
    said: watch::Receiver<String>,
}

impl Running {
    /// Its output; empty when it is asked for again.
    pub fn stdout(&mut self) -> Box<dyn AsyncRead + Send + Unpin> {
        let boxed = |stdout: ChildStdout| Box::new(stdout) as Box<dyn AsyncRead + Send + Unpin>;
        self.child.stdout.take().map_or_else(|| Box::new(tokio::io::empty()) as _, boxed)
    }

    /// The end of its errors so far.
    pub(crate) fn said(&self) -> watch::Receiver<String> {
        self.said.clone()
    }

    pub(crate) fn stdin(&mut self) -> Option<ChildStdin> {
        self.child.stdin.take()
    }

    /// Waits for its end.
    ///
    /// # Errors
    /// What it said, unless its exit code is 0.
    pub async fn finish(self) -> Result<(), Error> {
        self.finish_with(&[]).await.map(drop)
    }

    /// As [`Running::finish`]; answers the exit code, which may also be one of `tolerated`.
    pub(crate) async fn finish_with(mut self, tolerated: &[i32]) -> Result<i32, Error> {
        let status: ExitStatus =
            self.child.wait().await.map_err(Error::host("wait for", Path::new(self.program)))?;
        if let Some(code) = status.code().filter(|code| *code == 0 || tolerated.contains(code)) {
            return Ok(code);
        }
        while self.said.changed().await.is_ok() {}
        let said = Some(self.said.borrow().clone())
            .filter(|said| !said.is_empty())
            .unwrap_or_else(|| status.to_string());
        Err(Error::Tool { program: self.program, said })
    }
}

/// Publishes the end of a stream, as one line.
async fn tail(stream: Option<impl AsyncRead + Unpin>, say: watch::Sender<String>) {
    let Some(mut stream) = stream else { return };
    let mut kept = Vec::with_capacity(8 * MAX_SAID_BYTES);
    while stream.read_buf(&mut kept).await.is_ok_and(|count| count > 0) {
        kept.drain(..kept.len().saturating_sub(MAX_SAID_BYTES));
        let text = String::from_utf8_lossy(&kept);
        let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        say.send_replace(lines.join("; ").replace(char::is_control, " "));
    }
}

/// Writes all of the file system of `path` to its disk.
///
/// # Errors
/// When the disk fails.
pub async fn sync(path: &Path) -> Result<(), Error> {
    on_file("sync", path, |file| Ok(rustix::fs::syncfs(file)?)).await
}

/// Writes one file and its name to the disk, without waiting for what others have written to that file system.
///
/// # Errors
/// When the disk fails.
pub async fn sync_file(path: &Path) -> Result<(), Error> {
    on_file("sync", path, std::fs::File::sync_all).await?;
    on_file("sync", path.parent().unwrap_or(path), std::fs::File::sync_all).await
}

/// Does something slow to a file or directory that exists.
pub(crate) async fn on_file(
    action: &'static str,
    path: &Path,
    work: impl FnOnce(&std::fs::File) -> std::io::Result<()> + Send + 'static,
) -> Result<(), Error> {
    let owned = path.to_owned();
    let done = tokio::task::spawn_blocking(move || work(&std::fs::File::open(owned)?)).await;
    done.unwrap_or_else(|error| Err(error.into())).map_err(Error::host(action, path))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SH: Tool = Tool { program: "sh", package: "dash" };

    #[tokio::test]
    async fn a_supervised_program_gets_no_copy_of_the_host_s_mounts() {
        let readlink = SH.supervised().unwrap().args(["-c", "readlink /proc/self/ns/mnt"]);
        let theirs = readlink.output().await.unwrap();
        assert_eq!(Path::new(theirs.trim()), std::fs::read_link("/proc/self/ns/mnt").unwrap());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_supervised_program_dies_with_its_parent() {
        let start = async {
            let mut running = SH.supervised().unwrap().args(["-c", "echo; exec sleep 30"]).spawn().unwrap();
            running.stdout().read_u8().await.unwrap();
            running
        };
        // To the kernel, the parent is the thread that started it.
        let runtime = tokio::runtime::Handle::current();
        let running = std::thread::spawn(move || runtime.block_on(start)).join().unwrap();
        let error = running.finish().await.unwrap_err();
        assert!(error.to_string().contains("SIGKILL"), "{error}");
    }

    #[test]
    fn a_missing_program_is_named_with_its_package() {
        let error = Tool { program: "no-such-program", package: "its-package" }.find().unwrap_err();
        assert!(error.to_string().contains("no-such-program") && error.to_string().contains("its-package"));
    }
}
