//! Changes files in the container of one task, through a controller.

use std::io::Seek as _;
use std::path::{Path, PathBuf};

use container_spec::windows::slashed;
use proto::v1::container_files_client::ContainerFilesClient;
use proto::v1::exec_client::ExecClient;
use proto::v1::exec_session_response::Message as Answer;
use proto::v1::write_files_request::Message;
use proto::v1::{
    ExecSessionRequest, ExecSpec, Task, WriteFilesOpen, WriteFilesRequest, exec_session_request,
};
use tokio::io::AsyncReadExt as _;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;

use super::scan::Changes;
use crate::client::Client;
use crate::connect::Host;
use crate::deploy::project_files::snapshot::Snapshot;
use crate::error::{CommandError, Kind};
use crate::event::Event;

/// Paths for one `rm`.
const MAX_PATHS: usize = 100;
/// Bytes of an archive in one message.
const CHUNK_BYTES: usize = 256 << 10;

/// Applies changes of `source` to `target` in the task's container, then runs `exec` there.
pub(super) async fn update(
    client: &Client,
    task: &Task,
    source: &Path,
    target: &Path,
    changes: &Changes,
    exec: Option<&ExecSpec>,
) -> Result<(), CommandError> {
    let host = client.target.on_node(&task.node_id).host().await?;
    for paths in changes.delete.chunks(MAX_PATHS) {
        let paths = paths.iter().map(|path| slashed(&below(target, path)));
        let command = ["rm", "-rf", "--"].map(str::to_owned).into_iter().chain(paths).collect();
        run(client, &host, task, ExecSpec { command, user: "0".to_owned(), ..ExecSpec::default() }).await?;
    }
    if !changes.copy.is_empty() {
        let source = source.to_owned();
        let target = target.to_owned();
        let paths = changes.copy.clone();
        let packed = tokio::task::spawn_blocking(move || pack(&source, &target, &paths)).await;
        let packed = packed.map_err(std::io::Error::other).flatten();
        let file = packed.map_err(|error| CommandError::new(Kind::Environment, error.to_string()))?;
        extract(
            &host,
            WriteFilesOpen { container: task.id.clone(), path: "/".into(), ..WriteFilesOpen::default() },
            file,
        )
        .await?;
    }
    match exec {
        Some(exec) => run(client, &host, task, exec.clone()).await,
        None => Ok(()),
    }
}

/// Applies changes of a project's folder to the volume that the task has at `target`, as a deploy would.
pub(super) async fn merge(
    client: &Client,
    task: &Task,
    source: &Path,
    target: &Path,
    changes: &Changes,
) -> Result<(), CommandError> {
    let mut snapshot = Snapshot::default();
    for name in &changes.copy {
        snapshot.add_entry(source, name);
    }
    let packed =
        tokio::task::spawn_blocking(move || snapshot.pack()).await.map_err(std::io::Error::other).flatten();
    let (layer, _) = packed.map_err(|error| CommandError::new(Kind::Environment, error.to_string()))?;
    let open = WriteFilesOpen {
        container: task.id.clone(),
        path: slashed(target).into(),
        keep_owners: true,
        is_project_folder: true,
        deleted: changes.delete.iter().map(|path| slashed(path)).collect(),
    };
    extract(&client.target.on_node(&task.node_id).host().await?, open, layer.file).await
}

/// Sends an archive to a container.
async fn extract(host: &Host, open: WriteFilesOpen, archive: std::fs::File) -> Result<(), CommandError> {
    let (requests, stream) = tokio::sync::mpsc::channel(4);
    let sending = async move {
        let mut archive = tokio::fs::File::from_std(archive);
        let mut message = Message::Open(open);
        loop {
            let is_last = matches!(message, Message::Complete(_));
            // An agent that takes no more says why in its answer.
            if requests.send(WriteFilesRequest { message: Some(message) }).await.is_err() || is_last {
                return Ok(());
            }
            let mut data = Vec::with_capacity(CHUNK_BYTES);
            message = match archive.read_buf(&mut data).await {
                Ok(0) => Message::Complete(true),
                Ok(_) => Message::Archive(data),
                Err(error) => {
                    return Err(CommandError::new(
                        Kind::Environment,
                        format!("cannot read the archive: {error}"),
                    ));
                }
            };
        }
    };
    let mut files = ContainerFilesClient::new(host.clone());
    let writing = async { Ok(files.write_files(ReceiverStream::new(stream)).await?) };
    tokio::try_join!(sending, writing).map(drop)
}

/// Joins two paths, without the slash that joining an empty path adds.
fn below(base: &Path, path: &Path) -> PathBuf {
    base.components().chain(path.components()).collect()
}

/// On Windows, `tar` would make a script of the project a file that cannot be run.
fn append(builder: &mut tar::Builder<std::fs::File>, from: &Path, to: &Path) -> std::io::Result<()> {
    let metadata = from.symlink_metadata()?;
    if !cfg!(windows) || !metadata.is_file() {
        return builder.append_path_with_name(from, to);
    }
    let data = std::fs::read(from)?;
    let mut header = tar::Header::new_gnu();
    header.set_metadata(&metadata);
    header.set_mode(crate::platform::attributes(from, &metadata).mode & 0o777);
    header.set_size(data.len() as u64);
    builder.append_data(&mut header, to, data.as_slice())
}

/// An archive for the container's root directory, in a file without a name.
fn pack(source: &Path, target: &Path, paths: &[PathBuf]) -> std::io::Result<std::fs::File> {
    let mut builder = tar::Builder::new(tempfile::tempfile()?);
    builder.sparse(false);
    for path in paths {
        builder.follow_symlinks(path.as_os_str().is_empty());
        let from = below(source, path);
        let to = below(target.strip_prefix("/").unwrap_or(target), path);
        match append(&mut builder, &from, &to) {
            // The next scan finds it deleted.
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

/// Runs a command to its end; its output is reported as events.
async fn run(client: &Client, host: &Host, task: &Task, spec: ExecSpec) -> Result<(), CommandError> {
    let program = spec.command.first().cloned().unwrap_or_default();
    let start = exec_session_request::Message::Start(ExecSpec { container: task.id.clone(), ..spec });
    let requests =
        tokio_stream::once(ExecSessionRequest { message: Some(start) }).chain(tokio_stream::pending());
    let mut answers = ExecClient::new(host.clone()).session(requests).await?.into_inner();
    while let Some(answer) = answers.message().await? {
        match answer.message {
            Some(Answer::Output(said)) => client.report(Event::ExecOutput(&said.data)),
            Some(Answer::Exited(end)) if end.exit_code == 0 => return Ok(()),
            Some(Answer::Exited(end)) => {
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
