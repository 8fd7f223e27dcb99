//! Trying what the data directory and the kernel can of layers, in a process of its own: it needs mounts and a user
//! namespace, which a process with many threads cannot have.

use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use agent_runtime::trial::{self, Trial};

/// What a program runs when its first argument is `trial`, before it has started any thread: it tries the directory
/// that the second one names and prints what it found.
pub fn trial_main() -> ExitCode {
    let Some(directory) = std::env::args_os().nth(2) else { return ExitCode::from(2) };
    let found = serde_json::to_vec(&trial::run(Path::new(&directory)));
    let told = found.map_err(io::Error::from).and_then(|text| io::stdout().write_all(&text));
    if told.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Has `program` try `directory`. Blocking.
pub(crate) fn ask(program: &Path, directory: &Path) -> io::Result<Trial> {
    let output = Command::new(program)
        .arg("trial")
        .arg(directory)
        .env_clear()
        .current_dir("/")
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!("the mount test exited with {}", output.status)));
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}
