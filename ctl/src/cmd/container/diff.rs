//! `ctl container diff`: what a container changed.

use std::process::ExitCode;

use proto::v1::container_files_client::ContainerFilesClient;
use proto::v1::file_change::Kind;
use proto::v1::{FileChange, ListChangesRequest};
use safe_text::printable_path;
use serde::Serialize;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Format};

/// List the files that a container has added, changed or deleted
///
/// A: added, C: changed, D: deleted. Files in volumes are not included.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Container name or ID
    pub(super) container: String,
}

#[derive(Debug, Serialize)]
struct Row {
    kind: &'static str,
    path: String,
}

/// Lists the changes.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut files = ContainerFilesClient::new(crate::cmd::host(global).await?);
    let request = ListChangesRequest { container: args.container };
    let mut answers = files.list_changes(request).await?.into_inner();
    let mut rows = Vec::new();
    while let Some(answer) = answers.message().await? {
        for change in answer.changes {
            match global.output {
                Format::Json => rows.push(row(&change)),
                Format::Table => {
                    let Row { kind, path } = row(&change);
                    if output::bytes(format!("{kind} {path}\n").as_bytes(), false).is_err() {
                        return Ok(ExitCode::from(output::READER_GONE));
                    }
                }
            }
        }
    }
    if global.output == Format::Json {
        output::json(&rows);
    }
    Ok(ExitCode::SUCCESS)
}

fn row(change: &FileChange) -> Row {
    let kind = match change.kind() {
        Kind::Added => "A",
        Kind::Changed => "C",
        Kind::Deleted => "D",
    };
    Row { kind, path: printable_path(&change.path) }
}
