//! Changes files in the container of one task, through a controller.

use std::io::Seek as _;
use std::path::{Path, PathBuf};

use proto::v1::container_files_client::ContainerFilesClient;
use proto::v1::exec_client::ExecClient;
use proto::v1::exec_session_response::Message as Heard;
use proto::v1::write_files_request::Message;
use proto::v1::{
    ExecSessionRequest, ExecSpec, Task, WriteFilesOpen, WriteFilesRequest, exec_session_request,
};
use tokio_stream::StreamExt as _;

use super::scan::Changes;
use crate::client::Host;
use crate::cmd::image::archive;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Paths for one `rm`.
const AT_ONCE: usize = 100;

/// Applies changes of `source` to `target` in the task's container, then runs `exec` there.
pub(super) async fn update(
    global: &Global,
    task: &Task,
    source: &Path,
    target: &Path,
    changes: &Changes,
    exec: Option<&ExecSpec>,
) -> Result<(), CommandError> {
    let host = crate::cmd::host(&Global { node: Some(task.node_id.clone()), ..global.clone() }).await?;
    for paths in changes.delete.chunks(AT_ONCE) {
        let paths = paths.iter().map(|path| below(target, path).to_string_lossy().into_owned());
        let command = ["rm", "-rf", "--"].map(str::to_owned).into_iter().chain(paths).collect();
        run(&host, task, ExecSpec { command, user: "0".to_owned(), ..ExecSpec::default() }).await?;
    }
    if !changes.copy.is_empty() {
        let source = source.to_owned();
        let target = target.to_owned();
        let paths = changes.copy.clone();
        let packed = tokio::task::spawn_blocking(move || pack(&source, &target, &paths)).await;
        let packed = packed.map_err(std::io::Error::other).flatten();
        let file = packed.map_err(|error| CommandError::new(Kind::Environment, error.to_string()))?;
        let message = |message| WriteFilesRequest { message: Some(message) };
        let open = Message::Open(WriteFilesOpen {
            container: task.id.clone(),
            path: "/".into(),
            keep_owners: false,
        });
        let piece = move |data| message(Message::Archive(data));
        let (requests, reading) =
            archive::messages(Box::new(file), message(open), piece, message(Message::Complete(true)));
        let written = ContainerFilesClient::new(host.clone()).write_files(requests).await;
        archive::finish(reading).await?;
        written?;
    }
    match exec {
        Some(exec) => run(&host, task, exec.clone()).await,
        None => Ok(()),
    }
}

/// Without the slash that joining an empty path adds.
fn below(base: &Path, path: &Path) -> PathBuf {
    base.components().chain(path.components()).collect()
}

/// An archive for the container's root directory, in a file without a name.
fn pack(source: &Path, target: &Path, paths: &[PathBuf]) -> std::io::Result<std::fs::File> {
    let mut builder = tar::Builder::new(tempfile::tempfile()?);
    builder.sparse(false);
    for path in paths {
        builder.follow_symlinks(path.as_os_str().is_empty());
        let from = below(source, path);
        let to = below(target.strip_prefix("/").unwrap_or(target), path);
        match builder.append_path_with_name(&from, to) {
            // The next look finds it deleted.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => {
                return Err(std::io::Error::other(format!("cannot copy {}: {error}", from.display())));
            }
            Ok(()) => {}
        }
    }
    let mut file = builder.into_inner()?;
    file.rewind()?;
    Ok(file)
}

/// Runs a command to its end; its output goes to standard error.
async fn run(host: &Host, task: &Task, spec: ExecSpec) -> Result<(), CommandError> {
    let program = spec.command.first().cloned().unwrap_or_default();
    let start = exec_session_request::Message::Start(ExecSpec { container: task.id.clone(), ..spec });
    let requests =
        tokio_stream::once(ExecSessionRequest { message: Some(start) }).chain(tokio_stream::pending());
    let mut answers = ExecClient::new(host.clone()).session(requests).await?.into_inner();
    while let Some(answer) = answers.message().await? {
        match answer.message {
            Some(Heard::Output(said)) => drop(output::bytes(&said.data, true)),
            Some(Heard::Exited(end)) if end.exit_code == 0 => return Ok(()),
            Some(Heard::Exited(end)) => {
                return Err(CommandError::new(
                    Kind::Run,
                    format!("{program} exited with code {}", end.exit_code),
                ));
            }
            _ => {}
        }
    }
    Err(CommandError::new(Kind::Unavailable, format!("the connection ended while {program} ran")))
}
