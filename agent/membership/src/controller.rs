//! The controller process of a manager. Like the keeper it outlives the agent, which finds it again by the process ID in its
//! data directory.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, chown, lchown};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use prost::Message as _;
use proto::v1::{RestorePlan, RestoreSource};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tracing::{info, warn};

use super::Files;
use super::addresses::Addresses;
use crate::Options;

safe_text::message_error! {
    /// The controller has refused the options of `--controller-arg`.
    InvalidOptions
}

/// Where the program is looked for, from the agent's own directory: the agent's package has a copy of the same version.
const PROGRAMS: [&str; 2] = ["../libexec/roadstead/controller", "controller"];
/// Replaying a long log can take longer; the controller is then left to go on.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// restic tries a store that does not answer for many minutes.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(180);
const REHEARSE: &str = "--rehearse";
/// It hands over the leadership first.
const STOP_TIMEOUT: Timespec = Timespec { tv_sec: 10, tv_nsec: 0 };
/// At this size the log is moved to `controller.log.1`.
const MAX_LOG_BYTES: u64 = 16 << 20;
/// The controller's exit code when its address is taken.
const CANNOT_LISTEN: i32 = 3;
/// As in Swarm, a manager that is away stays a manager. Only the user's options follow this one.
const LAST_OWN_OPTION: &str = "--remove-dead-after=0";

/// Why the controller does not do what it should.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("a manager needs the program `controller`, which is not in {}: install it there", .0.display())]
    NoProgram(PathBuf),
    #[error(
        "there is no user {0} to run the controller as: create it, or change the agent's --controller-user"
    )]
    NoUser(String),
    #[error("cannot run the controller: {0}")]
    System(#[from] io::Error),
    #[error("the controller cannot listen on {0}: the port is in use, or the address is not this host's")]
    Listen(std::net::SocketAddr),
    /// In its own words.
    #[error("{0}")]
    Failed(String),
}

/// How a controller begins.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Begin<'a> {
    Resume,
    Init { address_pools: &'a [String] },
    Join { token: &'a str, controllers: &'a [String] },
}

/// The controller of one agent, whether it runs or not.
#[derive(Debug)]
pub struct Controller {
    data_dir: PathBuf,
    log: PathBuf,
    /// The agent's directory, as of its start: once its file has been replaced, the kernel names it differently.
    programs: PathBuf,
    user: Option<String>,
    /// From `--controller-arg`.
    options: Vec<String>,
}

impl Controller {
    /// Nothing is touched yet.
    pub fn new(options: &Options) -> Self {
        let files = Files::new(options);
        let agent = std::env::current_exe().unwrap_or_default();
        Self {
            data_dir: files.path("controller"),
            log: files.path("controller.log"),
            programs: agent.parent().map(Path::to_owned).unwrap_or_default(),
            user: options.controller_user.clone(),
            options: options.controller_args.clone(),
        }
    }

    /// Has the program parse the user's options, so that a typing error stops no running controller.
    pub async fn check_options(&self) -> Result<(), InvalidOptions> {
        if self.options.is_empty() {
            return Ok(());
        }
        let mut command = Command::new(self.program().map_err(|error| error.to_string())?);
        // With the options that the agent sets, which must not be repeated.
        command.args([
            "--data-dir=/",
            "--listen=127.0.0.1:1",
            "--advertise=a:1",
            "--name=a",
            LAST_OWN_OPTION,
        ]);
        let output =
            command.args(&self.options).arg("--help").output().await.map_err(|error| error.to_string())?;
        let message = String::from_utf8_lossy(&output.stderr);
        let reason = message.lines().next().unwrap_or_default().trim_start_matches("error: ");
        if output.status.success() { Ok(()) } else { Err(reason.into()) }
    }

    /// Whether this node has a cluster's state or keys.
    pub(super) fn has_data(&self) -> bool {
        ["ca/root.pem", "raft"].iter().any(|name| self.data_dir.join(name).exists())
    }

    /// Whether it waits for the unlock key.
    pub(super) fn is_locked(&self) -> bool {
        self.data_dir.join("unlock.sock").exists()
    }

    /// Whether it needs the unlock key at each start.
    pub(super) fn has_locked_keys(&self) -> bool {
        self.data_dir.join("ca/locked").exists()
    }

    pub(super) fn admin_bundle(&self) -> PathBuf {
        self.data_dir.join("admin")
    }

    /// Its number in the cluster; `None` if that cannot be read.
    pub(super) fn number(&self) -> Option<u64> {
        match fs::read(self.data_dir.join("controller.json")) {
            Ok(text) => serde_json::from_slice::<serde_json::Value>(&text).ok()?["number"].as_u64(),
            // The founder has no such file.
            Err(error) => (error.kind() == io::ErrorKind::NotFound).then_some(1),
        }
    }

    /// Its process, if it runs.
    pub(super) fn pid(&self) -> Option<i32> {
        let pid = fs::read_to_string(self.data_dir.join("lock")).ok()?.trim().parse().ok()?;
        // After a reboot the number may be another program's.
        let line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let words: Vec<_> = line.split(|byte| *byte == 0).map(OsStr::from_bytes).collect();
        words.windows(2).any(|pair| pair[0] == "--data-dir" && pair[1] == self.data_dir).then_some(pid)
    }

    /// Whether an upgrade has replaced the program that this process runs, or its options have changed.
    pub(super) fn is_outdated(&self, pid: i32, addresses: Option<&Addresses>) -> bool {
        let running = fs::read_link(format!("/proc/{pid}/exe"));
        let is_replaced = running.is_ok_and(|path| path.as_os_str().as_bytes().ends_with(b" (deleted)"));
        let has_other_options = fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|line| {
            let lacks = |now: &Addresses| {
                !line.contains(&format!("--listen={}\0--advertise={}\0", now.listen, now.advertise))
            };
            addresses.is_some_and(lacks)
                || line
                    .split_terminator('\0')
                    .skip_while(|word| *word != LAST_OWN_OPTION)
                    .skip(1)
                    .ne(&self.options)
        });
        (is_replaced || has_other_options) && self.program().is_ok()
    }

    fn program(&self) -> Result<PathBuf, Error> {
        let found = PROGRAMS.iter().map(|name| self.programs.join(name)).find(|path| path.is_file());
        found.ok_or_else(|| Error::NoProgram(self.programs.clone()))
    }

    /// The program with a subcommand, as the owner of the data directory. That is created if it is missing.
    fn command(&self, subcommand: Option<&str>) -> Result<Command, Error> {
        let mut command = Command::new(self.program()?);
        if !self.data_dir.exists() {
            let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
            let find = |name: &String| ids_of(&users, name).ok_or_else(|| Error::NoUser(name.clone()));
            let (uid, gid) = self.user.as_ref().map(find).transpose()?.unzip();
            DirBuilder::new().mode(0o700).create(&self.data_dir)?;
            chown(&self.data_dir, uid, gid)?;
        }
        let owner = fs::metadata(&self.data_dir)?;
        command.uid(owner.uid()).gid(owner.gid()).current_dir("/").env_remove("ROADSTEAD_JOIN_TOKEN");
        command.args(subcommand).arg("--data-dir").arg(&self.data_dir).stdout(Stdio::null());
        Ok(command)
    }

    /// Starts it, and waits until it serves or asks for its unlock key.
    pub(super) async fn start(
        &self,
        begin: Begin<'_>,
        addresses: &Addresses,
        name: &str,
    ) -> Result<(), Error> {
        let mut command = self.command(match begin {
            Begin::Resume => None,
            Begin::Init { .. } => Some("init"),
            Begin::Join { .. } => Some("join"),
        })?;
        let token_file = self.data_dir.join("join-token");
        match begin {
            Begin::Resume => {}
            Begin::Init { address_pools } => {
                command.args(address_pools.iter().map(|pool| format!("--network-pool={pool}")));
            }
            Begin::Join { token, controllers } => {
                // Every user of the host can read a command line; only its owner can enter this directory.
                fs::write(&token_file, token)?;
                chown(&token_file, Some(fs::metadata(&self.data_dir)?.uid()), None)?;
                command.arg(format!("--token=@{}", token_file.display())).args(controllers);
            }
        }
        command
            .args([format!("--listen={}", addresses.listen), format!("--advertise={}", addresses.advertise)]);
        command.args([format!("--name={name}").as_str(), LAST_OWN_OPTION]).args(&self.options);
        // A controller that was killed leaves it behind.
        let _ = fs::remove_file(self.data_dir.join("unlock.sock"));
        let started = self.spawn(command, addresses).await;
        // There is one only after a join.
        let _ = fs::remove_file(token_file);
        started
    }

    async fn spawn(&self, mut command: Command, addresses: &Addresses) -> Result<(), Error> {
        // It says that it is ready as it would to systemd.
        let name = format!("roadstead-controller-{}-{}", std::process::id(), agent_base::now_ms());
        let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
        socket.set_nonblocking(true)?;
        let socket = tokio::net::UnixDatagram::from_std(socket)?;
        let log = File::options().append(true).create(true).mode(0o600).open(&self.log)?;
        // In a group of its own, Ctrl-C for the agent does not reach it. While the agent lives, tokio reaps it.
        command.env("NOTIFY_SOCKET", format!("@{name}")).process_group(0).stdin(Stdio::null()).stderr(log);
        let mut child = command.spawn()?;
        let mut message = [0; 16];
        let why = tokio::select! {
            ready = socket.recv(&mut message) => {
                ready?;
                info!(pid = child.id(), "started the controller");
                return Ok(());
            }
            status = child.wait() => match status?.code() {
                // The user's options may name further addresses.
                Some(CANNOT_LISTEN) if self.options.is_empty() => return Err(Error::Listen(addresses.listen)),
                _ => last_line(&fs::read(&self.log)?),
            },
            () = tokio::time::sleep(START_TIMEOUT) => {
                format!("the controller is not ready after {} s; see {}", START_TIMEOUT.as_secs(), self.log.display())
            }
        };
        Err(Error::Failed(why))
    }

    /// Runs `controller recover` or `controller unlock` to its end.
    pub(super) async fn run(&self, subcommand: &str, options: &[&str], input: &str) -> Result<(), Error> {
        let mut child = self
            .command(Some(subcommand))?
            .args(options)
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            // One that has ended says why below.
            let _ = stdin.write_all(input.as_bytes()).await;
        }
        let output = child.wait_with_output().await?;
        if output.status.success() { Ok(()) } else { Err(Error::Failed(last_line(&output.stderr))) }
    }

    /// Runs `controller restore` with one more option, and returns what it printed. It runs as the agent's user, who can
    /// read a folder with backups. The passwords reach it on pipes.
    async fn run_restore(&self, source: &RestoreSource, option: &str) -> Result<Vec<u8>, Error> {
        let (password, mut writer) = io::pipe()?;
        io::Write::write_all(&mut writer, source.old_password.as_bytes())?;
        drop(writer);

        let mut command = Command::new(self.program()?);
        command.args(["restore", "--secret-file=/dev/stdin", option]).arg("--data-dir").arg(&self.data_dir);
        if source.rehearse && option != REHEARSE {
            command.arg(REHEARSE);
        }
        if !source.backup.is_empty() {
            command.arg(format!("--backup={}", source.backup));
        }
        if !source.old_password.is_empty() {
            command.arg(format!(
                "--passphrase-file=/proc/{}/fd/{}",
                std::process::id(),
                password.as_raw_fd()
            ));
        }
        command.arg("--").arg(&source.destination).current_dir("/").kill_on_drop(true);

        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            // One that has ended says why below.
            let _ = stdin.write_all(&source.secret).await;
        }
        let Ok(output) = tokio::time::timeout(RESTORE_TIMEOUT, child.wait_with_output()).await else {
            return Err(Error::Failed(format!(
                "{} did not answer within {} minutes; check its address, the keys and this host's network",
                source.destination,
                RESTORE_TIMEOUT.as_secs() / 60
            )));
        };
        let output = output?;
        if output.status.success() {
            Ok(output.stdout)
        } else {
            Err(Error::Failed(restore_error(&output.stderr)))
        }
    }

    /// Reads a backup, and asks the old hosts.
    pub(super) async fn plan_restore(&self, source: &RestoreSource) -> Result<RestorePlan, Error> {
        let printed = self.run_restore(source, "--plan").await?;
        RestorePlan::decode(printed.as_slice())
            .map_err(|error| Error::Failed(format!("cannot read the plan: {error}")))
    }

    /// Fills the data directory from a backup.
    pub(super) async fn restore(&self, source: &RestoreSource) -> Result<(), Error> {
        // This creates the directory, for the controller's user.
        self.command(None)?;
        let owner = fs::metadata(&self.data_dir)?;

        self.run_restore(source, if source.rehearse { REHEARSE } else { "--wait-for-hosts" }).await?;
        Ok(give_to(&self.data_dir, owner.uid(), owner.gid())?)
    }

    /// Stops it, if it runs, and waits until it has exited.
    pub async fn stop(&self) {
        if self.signal(Signal::TERM).await.is_err()
            && let Err(error) = self.signal(Signal::KILL).await
        {
            warn!(%error, "cannot stop the controller");
        }
    }

    /// Fails if it has not exited in time.
    async fn signal(&self, signal: Signal) -> io::Result<()> {
        let Some(pid) = self.pid().and_then(Pid::from_raw) else { return Ok(()) };
        let waited = tokio::task::spawn_blocking(move || {
            let process = pidfd_open(pid, PidfdFlags::empty())?;
            pidfd_send_signal(&process, signal)?;
            retry_on_intr(|| poll(&mut [PollFd::new(&process, PollFlags::IN)], Some(&STOP_TIMEOUT)))
        });
        match waited.await? {
            Ok(0) => Err(io::ErrorKind::TimedOut.into()),
            Ok(_) | Err(Errno::SRCH) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Kills it, and deletes the cluster's state and keys from this host.
    pub(super) async fn erase(&self) -> io::Result<()> {
        self.signal(Signal::KILL).await?;
        // Under another name first: half of a data directory must never be started.
        let doomed = self.data_dir.with_extension("removed");
        let unless_missing = |result: io::Result<()>| match result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        };
        unless_missing(tokio::fs::remove_dir_all(&doomed).await)?;
        unless_missing(tokio::fs::rename(&self.data_dir, &doomed).await)?;
        unless_missing(tokio::fs::remove_dir_all(&doomed).await)
    }

    /// Keeps the log bounded.
    pub(super) fn rotate_log(&self) -> io::Result<()> {
        if fs::metadata(&self.log).is_ok_and(|log| log.len() > MAX_LOG_BYTES) {
            fs::copy(&self.log, self.log.with_extension("log.1"))?;
            File::options().write(true).open(&self.log)?.set_len(0)?;
        }
        Ok(())
    }
}

/// Changes the owner of all that is in a directory.
fn give_to(directory: &Path, uid: u32, gid: u32) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            give_to(&entry.path(), uid, gid)?;
        }
        lchown(entry.path(), Some(uid), Some(gid))?;
    }
    Ok(())
}

/// The controller's last line, with the reason that restic gave before it.
fn restore_error(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    let last = last_line(output);
    let last = last.trim_start_matches("controller: ");
    match text.lines().rfind(|line| line.starts_with("Fatal: ")) {
        Some(reason) => format!("{last}: {}", reason.trim_start_matches("Fatal: ")),
        None => last.to_owned(),
    }
}

fn last_line(output: &[u8]) -> String {
    String::from_utf8_lossy(output)
        .lines()
        .last()
        .unwrap_or("the controller ended without a message")
        .to_owned()
}

/// The user ID and group ID of a user in the text of `/etc/passwd`.
fn ids_of(users: &str, name: &str) -> Option<(u32, u32)> {
    let line = users.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    let mut numbers = line.split(':').skip(1).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}
