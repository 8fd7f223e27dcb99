//! The programs under test, and those that a tier needs.

use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::wait;

/// No command of a test takes longer: it hangs, and the test must fail rather than wait with it.
const LIMIT: Duration = Duration::from_secs(300);

/// Programs that are taken from elsewhere.
static ELSEWHERE: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());

/// From now on [`ours`] answers the program in `folder`, which holds those of another version; `None`: its own again.
pub fn take(name: &str, folder: Option<&Path>) {
    let mut elsewhere = ELSEWHERE.lock();
    match folder {
        Some(folder) => _ = elsewhere.insert(name.to_owned(), folder.join(name)),
        None => _ = elsewhere.remove(name),
    }
}

/// The path of a program of this workspace, built beside the running test or in the folder `ROADSTEAD_PROGRAMS`.
///
/// # Panics
/// When it was not built.
#[track_caller]
pub fn ours(name: &str) -> PathBuf {
    if let Some(path) = ELSEWHERE.lock().get(name) {
        return path.clone();
    }
    let own = std::env::current_exe().expect("a running test has a path");
    let given = std::env::var_os("ROADSTEAD_PROGRAMS").map(PathBuf::from);
    let folder = given.as_deref().into_iter().chain(own.ancestors()).find(|path| path.join(name).is_file());
    folder.map_or_else(
        || panic!("{name} is not built: run `cargo build --workspace --bins` first"),
        |path| path.join(name),
    )
}

/// Refuses to go on without root.
///
/// # Panics
/// When the test does not run as root.
#[track_caller]
pub fn need_root() {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let uid = status
        .lines()
        .find_map(|line| line.strip_prefix("Uid:"))
        .and_then(|line| line.split_whitespace().nth(1));
    assert!(uid == Some("0"), "this test makes namespaces and mounts: run it as root");
}

/// Refuses to go on without a program of a package.
///
/// # Panics
/// When the program is not installed.
#[track_caller]
pub fn need(program: &str, package: &str) {
    let folders = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
    let found = folders.iter().any(|folder| Path::new(folder).join(program).exists());
    assert!(found, "{program} is missing: `tests/install test` installs it (package {package})");
}

/// Runs a command without input and answers its output.
///
/// # Panics
/// When it can't be started, or does not end within five minutes.
#[track_caller]
pub fn output(command: &mut Command) -> Output {
    let piped = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = piped.spawn().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
    wait_for(child, command)
}

/// Waits for a child and what it prints; one that takes too long is killed.
#[track_caller]
fn wait_for(child: Child, command: &Command) -> Output {
    let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
    let held = pid.and_then(|pid| pidfd_open(pid, PidfdFlags::empty()).ok()).expect("it is our child");
    let (ended, is_ended) = mpsc::channel::<()>();
    let watch = thread::spawn(move || {
        let hangs = is_ended.recv_timeout(LIMIT) == Err(mpsc::RecvTimeoutError::Timeout);
        hangs && pidfd_send_signal(held, Signal::KILL).is_ok()
    });
    let output = child.wait_with_output();
    drop(ended);
    assert!(!watch.join().unwrap_or(false), "{command:?} did not end within {LIMIT:?}");
    output.unwrap_or_else(|error| panic!("cannot wait for {command:?}: {error}"))
}

/// Runs a command with this on its standard input and answers its output.
///
/// # Panics
/// When it can't be started, or does not end within five minutes.
#[track_caller]
pub fn output_of(command: &mut Command, input: &[u8]) -> Output {
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = piped.spawn().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
    if let Some(mut stdin) = child.stdin.take() {
        // One that does not want it has closed it.
        let _ = stdin.write_all(input);
    }
    wait_for(child, command)
}

/// Runs a command that must succeed and answers what it printed.
///
/// # Panics
/// When it fails, with all that it said.
#[track_caller]
pub fn succeed(command: &mut Command) -> String {
    let output = output(command);
    // What it said comes first: it says more than the long line that follows, and reports are cut short.
    assert!(output.status.success(), "{}\n{}: {command:?}", said(&output).trim_end(), output.status);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs a command, and returns all that it printed: as an error if it failed.
#[track_caller]
pub fn outcome(command: &mut Command) -> Result<String, String> {
    let output = output(command);
    if output.status.success() { Ok(said(&output)) } else { Err(said(&output)) }
}

/// Waits until a child has exited, and calls `meanwhile` at each poll.
#[track_caller]
pub fn wait_for_exit(child: &mut Child, meanwhile: impl Fn()) -> ExitStatus {
    wait::closely(&format!("process {} exits", child.id()), wait::SOON, || match child.try_wait() {
        Ok(Some(status)) => Ok(status),
        other => {
            meanwhile();
            Err(format!("{other:?}"))
        }
    })
}

/// Waits for a child that somebody is about to kill.
#[track_caller]
pub(crate) fn wait_until_killed(mut child: Child) {
    let status = wait_for_exit(&mut child, || {});
    assert_eq!(status.signal(), Some(Signal::KILL.as_raw()), "{status}");
}

/// A server or client that is killed when this is dropped.
#[derive(Debug)]
pub struct Daemon(pub Child);

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Both streams of a command, for messages.
pub fn said(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}
