//! `ctl volume export`.

use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use proto::Streaming;
use proto::v1::{ExportVolumeRequest, ExportVolumeResponse};

use super::{cluster, rename};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;
use crate::output::progress::Progress;

/// Save a volume as a tar archive
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Volume name; one that is in use is copied on its node first, so the archive is of one instant
    name: String,
    /// File to write, or - for standard output
    #[arg(default_value = "-")]
    file: PathBuf,
}

pub(super) async fn run(global: &Global, Args { name, file }: Args) -> Result<ExitCode, CommandError> {
    let is_to_output = file == Path::new("-");
    if is_to_output && io::stdout().is_terminal() {
        return Err(super::usage("an archive is not written to a terminal; name a file"));
    }
    let known = cluster::known_if_any(global).await?.unwrap_or_default();
    let there = match known.iter().find(|volume| volume.name == name && global.node.is_none()) {
        Some(volume) => global.on_node(&volume.node),
        None if super::means_cluster(global)? => return Err(rename::unknown(&name)),
        None => global.clone(),
    };
    let pieces = super::volumes(&there)
        .await?
        .export_volume(ExportVolumeRequest { name: name.clone() })
        .await?
        .into_inner();
    let failed = |error: io::Error| {
        CommandError::new(Kind::Environment, format!("cannot write {}: {error}", file.display()))
    };
    if is_to_output {
        receive(&name, pieces, |data| output::bytes(data, false).map_err(failed)).await?;
    } else if file.metadata().is_ok_and(|found| !found.is_file()) {
        let mut device = std::fs::File::create(&file).map_err(failed)?;
        receive(&name, pieces, |data| device.write_all(data).map_err(failed)).await?;
    } else {
        // Beside an older archive, which stays until this one is whole.
        let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
        let mut beside = tempfile::NamedTempFile::new_in(folder.unwrap_or(Path::new("."))).map_err(failed)?;
        receive(&name, pieces, |data| beside.write_all(data).map_err(failed)).await?;
        beside.as_file().sync_all().map_err(failed)?;
        beside.persist(&file).map_err(|error| failed(error.error))?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn receive(
    name: &str,
    mut pieces: Streaming<ExportVolumeResponse>,
    mut write: impl FnMut(&[u8]) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let mut progress = Progress::start(name);
    let mut bytes = 0;
    while let Some(piece) = pieces.message().await? {
        write(&piece.data)?;
        bytes += piece.data.len() as u64;
        progress.set(bytes >> 20, piece.expected_bytes.max(bytes) >> 20, "MiB copied");
    }
    progress.finish();
    Ok(())
}
