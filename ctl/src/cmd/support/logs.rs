//! The daemons' own logs on this machine: in systemd's journal, or in files. No call fetches those of other hosts.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use ctl_client::Target;
use proto::v1::GetInfoRequest;

use super::collect::in_time;
use super::{Content, Parts};
use crate::client::{self, Node};
use crate::context::AGENT_SOCKET;
use crate::error::{CommandError, Kind};

/// Of a longer file, the end is taken.
const MAX_FILE_BYTES: u64 = 4 << 20;
const MAX_JOURNAL_LINES: &str = "20000";
/// Assumed while the agent does not answer.
const DEFAULT_DATA_DIR: &str = "/var/lib/roadstead/agent";

pub(super) async fn local(target: &Target) -> Parts {
    let mut parts = Parts::new();
    if let Ok(socket) = target.agent_socket() {
        let info = in_time(async {
            Ok(Node::new(client::agent(&socket).await?).get_info(GetInfoRequest {}).await?)
        });
        let default = (socket == Path::new(AGENT_SOCKET)).then(|| DEFAULT_DATA_DIR.to_owned());
        let data_dir = info.await.ok().map(|info| info.into_inner().data_dir).or(default);
        // Where the router writes, the daemons of `ctl dev`, and the controller that a manager's agent runs.
        let files = ["router.log", "../logs/agent.log", "../logs/controller.log"]
            .map(|name| socket.with_file_name(name));
        let of_manager = data_dir.map(|directory| Path::new(&directory).join("swarm/controller.log"));
        for file in files.into_iter().chain(of_manager).filter(|file| file.try_exists().unwrap_or(true)) {
            parts.insert(format!("logs/{}", file.file_name().unwrap_or_default().display()), read(&file));
        }
    }
    for daemon in ["agent", "controller"] {
        if let std::collections::btree_map::Entry::Vacant(part) = parts.entry(format!("logs/{daemon}.log")) {
            part.insert(in_time(journal(&format!("roadstead-{daemon}"))).await);
        }
    }
    parts
}

async fn journal(unit: &str) -> Result<Content, CommandError> {
    let mut command = tokio::process::Command::new("journalctl");
    command.args(["--quiet", "--no-pager", "--output", "cat", "--lines", MAX_JOURNAL_LINES, "--unit", unit]);
    match command.kill_on_drop(true).output().await {
        Ok(output) if !output.stdout.is_empty() => {
            Ok(Content::Log(String::from_utf8_lossy(&output.stdout).into()))
        }
        _ => Err(CommandError::new(
            Kind::NotFound,
            "not in a journal that this user can read; name its file with --log",
        )),
    }
}

/// The end of a log file.
pub(super) fn read(path: &Path) -> Result<Content, CommandError> {
    let tail = || -> io::Result<Content> {
        let mut file = File::open(path)?;
        let skipped = file.metadata()?.len().saturating_sub(MAX_FILE_BYTES);
        if skipped > 0 {
            file.seek(SeekFrom::Start(skipped))?;
        }
        let mut bytes = Vec::new();
        file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
        // A line that has lost its beginning could be the output of a health check.
        Ok(Content::Log(
            String::from_utf8_lossy(&bytes).split_inclusive('\n').skip(usize::from(skipped > 0)).collect(),
        ))
    };
    tail().map_err(|error| CommandError::file(path, &error))
}
