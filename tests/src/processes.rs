//! Finds and signals the processes that a test has started.

use std::path::Path;

use nix::sys::signal::Signal;
use nix::unistd::Pid;

/// Sends a signal by its name, such as `TERM`. The process may have exited.
pub fn kill(pid: u32, signal: &str) {
    let signal: Signal = format!("SIG{signal}").parse().expect("the name of a signal");
    assert!(pid > 0, "0 would be the test's own process group");
    let _ = nix::sys::signal::kill(Pid::from_raw(pid.cast_signed()), signal);
}

/// All processes with their command lines.
pub fn processes() -> impl Iterator<Item = (u32, Vec<String>)> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let line = std::fs::read(entry.path().join("cmdline")).ok()?;
        let words = line.split(|byte| *byte == 0).map(|word| String::from_utf8_lossy(word).into_owned());
        Some((pid, words.filter(|word| !word.is_empty()).collect()))
    })
}

/// The programs of the cluster whose data lies below `root`, with their command lines.
pub fn processes_of(root: &Path) -> Vec<(u32, Vec<String>)> {
    let data = root.join("data").display().to_string();
    processes().filter(|(_, line)| line.iter().any(|word| word.contains(&data))).collect()
}
