//! `ctl system df`.

use std::process::ExitCode;

use proto::v1::images_client::ImagesClient;
use proto::v1::volumes_client::VolumesClient;
use proto::v1::{DiskUsageRequest, ListTrashRequest};

use crate::error::CommandError;
use crate::global::Global;
use crate::output::rows::{self, ContainerSpaceRow, ImageSpaceRow, SpaceRow, VolumeSpaceRow};
use crate::output::shape::{self, Shape};
use crate::output::{self, Format};

/// Show the disk usage of images, containers and volumes
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Show the disk usage of each image, container and volume
    #[arg(long, short = 'v')]
    verbose: bool,
    /// Output format: table, json, a Go template with Docker's field names such as '{{.Type}} {{.Size}}', or
    /// table TEMPLATE
    #[arg(long, value_name = "FORMAT", value_parser = shape::shape, conflicts_with = "verbose")]
    format: Option<Shape>,
}

/// Prints a line for each kind, or for each object.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut client = ImagesClient::new(crate::cmd::host(global).await?);
    let usage = client.disk_usage(DiskUsageRequest {}).await?.into_inner();
    if !args.verbose {
        match &args.format {
            Some(shape) => shape::print(shape, &SpaceRow::all(&usage))?,
            None => output::list(global.output, &SpaceRow::all(&usage)),
        }
        note_trash(global).await;
        return Ok(ExitCode::SUCCESS);
    }

    let images: Vec<ImageSpaceRow> = usage.images.iter().map(ImageSpaceRow::from).collect();
    let containers: Vec<ContainerSpaceRow> = usage.containers.iter().map(ContainerSpaceRow::from).collect();
    let volumes: Vec<VolumeSpaceRow> = usage.volumes.iter().map(VolumeSpaceRow::from).collect();
    match global.output {
        Format::Json => output::json(&serde_json::json!({
            "images": images, "containers": containers, "volumes": volumes,
            "image_bytes": usage.image_bytes,
            "image_unused_bytes": usage.image_unused_bytes,
            "garbage_bytes": usage.garbage_bytes,
        })),
        Format::Table => {
            output::list(Format::Table, &images);
            output::line("");
            output::list(Format::Table, &containers);
            output::line("");
            output::list(Format::Table, &volumes);
        }
    }
    note_trash(global).await;
    Ok(ExitCode::SUCCESS)
}

/// Docker's table has no row for the trash, so its size is a note. An agent that does not tell it is no error.
async fn note_trash(global: &Global) {
    let Ok(host) = crate::cmd::host(global).await else { return };
    let Ok(trash) = VolumesClient::new(host).list_trash(ListTrashRequest {}).await else { return };

    let size: u64 = trash.get_ref().entries.iter().filter_map(|entry| entry.used_bytes).sum();
    if size > 0 {
        output::note(&format!("the trash takes another {}; see `ctl volume trash`", rows::bytes(size)));
    }
}
