//! Runs the programs that do the work. They end with the agent, and those that read what containers or other nodes wrote
//! see nothing of the host but its programs.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::mpsc;

use agent_runtime::capabilities::CapSet;
use agent_runtime::process::confine::{Bind, Confinement, MemoryFile};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::watch;

use crate::Error;
use crate::error::{NO_SPACE, says_full};

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// How much of the end of a program's errors is kept.
const MAX_SAID_BYTES: usize = 600;
/// What a confined program sees of the host, read-only.
const SYSTEM: [&str; 6] = ["/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc/ld.so.cache"];
/// What a program needs of the agent's environment to reach a server.
const NETWORK_VARIABLES: [&str; 8] = [
    "HTTPS_PROXY",
    "HTTP_PROXY",
    "NO_PROXY",
    "https_proxy",
    "http_proxy",
    "no_proxy",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
];
/// What it needs of the host for that: name servers, its own user, and the CAs as each distribution keeps them.
const NETWORK_FILES: [&str; 13] = [
    "/etc/resolv.conf",
    "/etc/hosts",
    "/etc/nsswitch.conf",
    "/etc/passwd",
    "/etc/group",
    "/etc/localtime",
    "/etc/ssl/certs",
    "/etc/ssl/cert.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/certs",
    "/etc/pki/ca-trust",
    "/etc/ca-certificates",
    "/var/lib/ca-certificates",
];

/// A program of the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tool {
    program: &'static str,
    package: &'static str,
}

pub(crate) const BTRFS: Tool = Tool { program: "btrfs", package: "btrfs-progs" };
pub(crate) const MKFS_BTRFS: Tool = Tool { program: "mkfs.btrfs", package: "btrfs-progs" };
pub(crate) const MKFS_XFS: Tool = Tool { program: "mkfs.xfs", package: "xfsprogs" };
pub(crate) const XFS_GROWFS: Tool = Tool { program: "xfs_growfs", package: "xfsprogs" };
pub(crate) const LOSETUP: Tool = Tool { program: "losetup", package: "mount" };
pub(crate) const RSYNC: Tool = Tool { program: "rsync", package: "rsync" };
pub(crate) const FIND: Tool = Tool { program: "find", package: "findutils" };
pub(crate) const RESTIC: Tool = Tool { program: "restic", package: "restic" };
pub(crate) const TAR: Tool = Tool { program: "tar", package: "tar" };
/// For stacks that follow a repository.
pub const GIT: Tool = Tool { program: "git", package: "git" };
/// For those of them that use SSH.
pub const SSH: Tool = Tool { program: "ssh", package: "openssh-client" };
/// Deploys their commits.
pub const CTL: Tool = Tool { program: "ctl", package: "roadstead-ctl" };

pub(crate) const SETPRIV: Tool = Tool { program: "setpriv", package: "util-linux" };

impl Tool {
    /// Where it is installed.
    pub fn find(self) -> Result<PathBuf, Error> {
        let beside_agent =
            std::env::current_exe().ok().filter(|_| self == CTL).map(|agent| agent.with_file_name(""));
        let found = beside_agent
            .into_iter()
            .chain(std::env::split_paths(PATH))
            .map(|dir| dir.join(self.program))
            .find(|path| path.is_file());
        found.ok_or(Error::MissingTool { program: self.program, package: self.package })
    }

    /// Runs it with the whole host in view.
    pub(crate) fn command(self) -> Result<Run, Error> {
        Ok(Run::new(self.program, Command::new(self.find()?)))
    }

    /// Runs it with the whole host in view, for long: it dies with the agent.
    pub(crate) fn supervised(self) -> Result<Run, Error> {
        let mut command = Command::new(SETPRIV.find()?);
        command.args(["--pdeathsig", "KILL", "--no-new-privs"]).arg(self.find()?);
        Ok(Run::new(self.program, command))
    }

    /// Runs it in a sandbox, without a network and with only these capabilities. The caller adds what it is to see.
    pub fn confined(self, capabilities: &[&str]) -> Result<Run, Error> {
        let program = self.find()?;
        let capabilities = CapSet(capabilities.iter().fold(0, |all, name| all | CapSet::named(name).0));
        let mut run = Run::new(self.program, Command::new(&program));
        run.confinement = Some(Confinement {
            binds: Vec::new(),
            capabilities,
            directory: "/".into(),
            is_networked: false,
            shares_pids: false,
            files: Vec::new(),
        });
        // It may be a link to elsewhere.
        Ok(run.show(SYSTEM).show(program.canonicalize()))
    }
}

/// A command line that is being put together.
#[derive(Debug)]
pub struct Run {
    program: &'static str,
    /// For its arguments, variables and streams.
    pub command: Command,
    confinement: Option<Confinement>,
}

impl Run {
    fn new(program: &'static str, mut command: Command) -> Self {
        command.env_clear().env("PATH", PATH).env("LC_ALL", "C").kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Self { program, command, confinement: None }
    }

    fn confine(mut self, change: impl FnOnce(&mut Confinement)) -> Self {
        self.confinement.as_mut().map(change);
        self
    }

    /// Lets a confined program read `source` at `target`.
    #[must_use]
    pub fn read_only(self, source: &Path, target: impl Into<PathBuf>) -> Self {
        self.confine(|sandbox| {
            sandbox.binds.push(Bind { source: source.to_owned(), target: target.into(), is_writable: false });
        })
    }

    /// Lets it write there too.
    #[must_use]
    pub fn writable(self, source: &Path, target: impl Into<PathBuf>) -> Self {
        self.confine(|sandbox| {
            sandbox.binds.push(Bind { source: source.to_owned(), target: target.into(), is_writable: true });
        })
    }

    /// Lets it read those of these paths that the host has.
    pub(crate) fn show(self, paths: impl IntoIterator<Item: AsRef<Path>>) -> Self {
        paths
            .into_iter()
            .filter(|path| path.as_ref().exists())
            .fold(self, |run, path| run.read_only(path.as_ref(), path.as_ref()))
    }

    /// Sets its working directory.
    #[must_use]
    pub fn within(self, directory: impl Into<PathBuf>) -> Self {
        self.confine(|sandbox| sandbox.directory = directory.into())
    }

    /// Gives it a file that is only in memory.
    #[must_use]
    pub fn file(self, target: impl Into<PathBuf>, mode: u32, content: impl Into<Vec<u8>>) -> Self {
        self.confine(|sandbox| {
            sandbox.files.push(MemoryFile { target: target.into(), mode, content: content.into() });
        })
    }

    /// Gives it the host's network, with its name servers, proxies and CAs.
    #[must_use]
    pub fn networked(mut self) -> Self {
        self.command
            .envs(NETWORK_VARIABLES.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        let named = ["SSL_CERT_FILE", "SSL_CERT_DIR"].into_iter().filter_map(std::env::var_os);
        let authorities = named.flat_map(|paths| std::env::split_paths(&paths).collect::<Vec<_>>());
        self.confine(|sandbox| sandbox.is_networked = true).show(NETWORK_FILES).show(authorities)
    }

    /// See [`Confinement::shares_pids`].
    pub(crate) fn with_host_pids(self) -> Self {
        self.confine(|sandbox| sandbox.shares_pids = true)
    }

    /// Has a shell script start the program, as its `"$@"`. Comes before any argument or variable.
    #[must_use]
    pub fn through(self, script: &str) -> Self {
        let shell = Self::new(self.program, Command::new("/bin/sh"));
        Self { confinement: self.confinement, ..shell }
            .args(["-c", script, "sh"])
            .arg(self.command.as_std().get_program())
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

    /// Starts it.
    pub fn spawn(mut self) -> Result<Running, Error> {
        let arguments: Vec<&OsStr> = self.command.as_std().get_args().collect();
        tracing::debug!(program = self.program, ?arguments, "running a program");
        let (parent, dropped) = mpsc::channel();
        let spawned = match self.confinement {
            Some(confinement) => spawn_confined(self.command, confinement, dropped),
            None => self.command.spawn(),
        };
        let mut child = spawned.map_err(Error::host("run", Path::new(self.program)))?;
        if let Some(pid) = child.id() {
            // It must not inherit the agent's protection from the OOM killer. This fails if it has ended already.
            let _ = std::fs::write(format!("/proc/{pid}/oom_score_adj"), "0");
        }
        let (say, said) = watch::channel(String::new());
        tokio::spawn(tail(child.stderr.take(), say));
        Ok(Running { program: self.program, child, said, _parent: parent })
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

/// Spawns from a new thread, which lasts until the sender of `dropped` is.
fn spawn_confined(
    mut command: Command,
    confinement: Confinement,
    dropped: mpsc::Receiver<()>,
) -> std::io::Result<Child> {
    let runtime = tokio::runtime::Handle::current();
    let (result, spawned) = mpsc::channel();
    std::thread::Builder::new().name("sandbox".into()).spawn(move || {
        let _runtime = runtime.enter();
        let child = confinement.enter(command.as_std_mut()).and_then(|_entered| command.spawn());
        // It holds the ends of the program's pipes.
        drop(command);
        result.send(child).ok().and_then(|()| dropped.recv().ok())
    })?;
    spawned.recv().map_err(std::io::Error::other)?
}

/// A program that runs. Dropping it kills the program.
#[derive(Debug)]
pub struct Running {
    program: &'static str,
    child: Child,
    said: watch::Receiver<String>,
    /// Keeps the thread that has started a confined program.
    _parent: mpsc::Sender<()>,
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

    /// Its input, if that is a pipe.
    pub fn stdin(&mut self) -> Option<ChildStdin> {
        self.child.stdin.take()
    }

    /// Waits for its end.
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
///
/// A full disk is always mentioned: restic reports it once, and then an error for each file that it has not written.
async fn tail(stream: Option<impl AsyncRead + Unpin>, say: watch::Sender<String>) {
    let Some(mut stream) = stream else { return };
    let mut kept = Vec::with_capacity(8 * MAX_SAID_BYTES);
    let mut is_cut = false;
    let mut was_full = false;

    while stream.read_buf(&mut kept).await.is_ok_and(|count| count > 0) {
        was_full |= says_full(&String::from_utf8_lossy(&kept));
        is_cut |= kept.len() > MAX_SAID_BYTES;
        kept.drain(..kept.len().saturating_sub(MAX_SAID_BYTES));

        let text = String::from_utf8_lossy(&kept);
        let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        let mut line = lines.join("; ").replace(char::is_control, " ");
        if is_cut {
            line.insert_str(0, "...");
        }
        if was_full && !says_full(&line) {
            line = format!("{NO_SPACE}; {line}");
        }
        say.send_replace(line);
    }
}

/// Writes all of the file system of `path` to its disk.
pub async fn sync(path: &Path) -> Result<(), Error> {
    on_file("sync", path, |file| Ok(rustix::fs::syncfs(file)?)).await
}

/// Writes one file and its name to the disk, without waiting for what others have written to that file system.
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
    blocking(action, path, move |path| work(&std::fs::File::open(path)?)).await
}

/// Does slow work on another thread. It goes on to its end if the caller gives up.
pub(crate) async fn blocking<T: Send + 'static>(
    action: &'static str,
    path: &Path,
    work: impl FnOnce(&Path) -> std::io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    let owned = path.to_owned();
    let done = tokio::task::spawn_blocking(move || work(&owned)).await;
    done.unwrap_or_else(|error| Err(error.into())).map_err(Error::host(action, path))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SH: Tool = Tool { program: "sh", package: "dash" };

    #[tokio::test]
    async fn a_full_disk_is_not_drowned_by_the_errors_that_follow_from_it() {
        let script = "exec >&2; echo write: No space left on device; yes no such file | head -n 5000; exit 1";
        let error = SH.supervised().unwrap().args(["-c", script]).output().await.unwrap_err();
        assert!(error.is_full(), "{error}");
        assert!(error.to_string().len() < 2 * MAX_SAID_BYTES);
    }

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

    /// Each child inherits, until it executes its program, the files that other threads are writing for their sandboxes.
    #[tokio::test(flavor = "multi_thread", worker_threads = 8)]
    async fn confined_programs_start_at_the_same_time() {
        let run = async || {
            let sandbox = SH.confined(&[]).unwrap().file("/data", 0o600, vec![0; 1 << 20]);
            sandbox.args(["-c", "wc -c </data"]).output().await.unwrap()
        };
        let runs: tokio::task::JoinSet<_> = (0..100).map(|_| run()).collect();
        assert_eq!(runs.join_all().await, ["1048576\n"; 100]);
    }

    #[tokio::test]
    async fn a_confined_program_reaches_only_what_it_was_given() {
        let dir = tempfile::tempdir().unwrap();
        let run = async |script: &str| {
            let sandbox = FIND.confined(&["CAP_CHOWN", "CAP_MKNOD", "CAP_SYS_ADMIN"]).unwrap();
            sandbox
                .writable(dir.path(), "/volume")
                .read_only(dir.path(), "/source")
                .through(script)
                .output()
                .await
        };
        assert_eq!(run("echo $$ >/volume/f; chown 999 /volume/f; cat /source/f").await.unwrap(), "1\n");
        for script in [
            "cat /etc/passwd",
            "touch /source/g",
            "touch /usr/g",
            "touch /g",
            "chmod 666 /dev/null",
            "chmod 600 /volume/f",
            "mknod /volume/zero c 1 5 && head -c 1 /volume/zero",
            "mount -o remount,bind,rw /source",
            "test -w /proc/sys/kernel/core_pattern",
        ] {
            assert!(run(script).await.is_err(), "{script}");
        }
    }
}
