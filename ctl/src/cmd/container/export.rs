//! `ctl container export`: the tree of a container as an archive.

use std::ffi::OsStr;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use proto::v1::ExportContainerRequest;
use proto::v1::container_files_client::ContainerFilesClient;
use proto::v1::read_files_response::Message;

use super::copy;
use crate::archive::Whole;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::flag::{self, OutputFlag};
use crate::output::{self};

/// Export a container's file system as a tar archive
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Write to this file instead of standard output
    #[arg(long, short = 'f', value_name = "FILE")]
    file: Option<PathBuf>,
    /// Container name or ID
    pub(super) container: String,
}

impl OutputFlag for Args {
    const VALUE_NAME: &str = "FILE";
    const HELP: &str = "Same as --file, for any file name but table and json";

    fn set_output(&mut self, value: &OsStr) -> Result<(), String> {
        flag::set_file(&mut self.file, value)
    }
}

/// Exports it. What is mounted on the tree, volumes for instance, is not part of it.
///
/// # Errors
/// When there is no such container, or the archive cannot be written; there is no file then.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if args.file.is_none() {
        copy::refuse_terminal()?;
    }
    let mut files = ContainerFilesClient::new(crate::cmd::host(global).await?);
    let request = ExportContainerRequest { container: args.container, sparse: true };
    let mut answers = files.export_container(request).await?.into_inner();
    let Some(path) = args.file else {
        let copied = copy::pass_on(answers).await?;
        copied.notes.iter().for_each(|note| output::note(note));
        return Ok(ExitCode::SUCCESS);
    };
    let failed =
        |error: std::io::Error| CommandError::new(Kind::Environment, format!("{}: {error}", path.display()));
    let mut file = Whole::at(&path).map_err(failed)?;
    while let Some(answer) = answers.message().await? {
        match answer.message {
            Some(Message::Archive(piece)) => file.write_all(&piece).map_err(failed)?,
            Some(Message::Done(done)) => {
                file.finish().map_err(failed)?;
                done.notes.iter().for_each(|note| output::note(note));
                return Ok(ExitCode::SUCCESS);
            }
            Some(Message::File(_)) | None => {}
        }
    }
    Err(CommandError::new(Kind::Unavailable, "the agent ended the export before it was complete"))
}
