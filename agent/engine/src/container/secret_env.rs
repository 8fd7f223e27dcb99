//! Secrets that a task has as environment variables. Besides the engine's memory, the only copy is a file in the
//! container's own memory, where an agent that was restarted finds them again for exec and health checks.

use std::fs::File;
use std::io::{self, Read};

use rustix::fs::{Mode, OFlags, ResolveFlags};

use super::MemoryFile;
use super::record::Entry;

/// In the container. `/dev` is writable even if its root is not.
const PATH: &str = "/dev/.secret-env";
/// More than the kernel passes to a program.
const MAX_BYTES: u64 = 8 << 20;

impl MemoryFile {
    /// Gives a container these `NAME=value` variables, which must not contain a NUL byte, without recording them.
    pub fn of_variables(variables: &[String]) -> Self {
        Self { path: PATH.to_owned(), uid: 0, gid: 0, mode: 0, content: variables.join("\0").into_bytes() }
    }
}

/// The variables among the files that a container is started with, which its entry keeps for exec.
pub(super) fn remember(entry: &Entry, files: &[MemoryFile]) -> Vec<String> {
    let variables = files.iter().filter(|file| file.path == PATH).flat_map(|file| parse(&file.content));
    entry.live().secret_env.insert(variables.collect()).clone()
}

/// The variables of a running container.
pub(super) fn of_running(entry: &Entry) -> Vec<String> {
    let pid = {
        let live = entry.live();
        if let Some(variables) = &live.secret_env {
            return variables.clone();
        }
        live.record.life.pid.filter(|_| live.record.config.task.is_some())
    };
    // Most tasks have none.
    let Some(Ok(content)) = pid.map(read) else { return Vec::new() };
    entry.live().secret_env.insert(parse(&content)).clone()
}

/// The container may have put anything in the file's place.
fn read(pid: i32) -> io::Result<Vec<u8>> {
    let root = File::open(format!("/proc/{pid}/root"))?;
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_SYMLINKS;
    let found =
        File::from(confined::openat2(&root, PATH, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), resolve)?);
    if !found.metadata()?.is_file() {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut content = Vec::new();
    let reopened = File::open(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&found)))?;
    reopened.take(MAX_BYTES).read_to_end(&mut content)?;
    Ok(content)
}

fn parse(content: &[u8]) -> Vec<String> {
    String::from_utf8_lossy(content)
        .split('\0')
        .filter(|text| text.contains('='))
        .map(str::to_owned)
        .collect()
}
