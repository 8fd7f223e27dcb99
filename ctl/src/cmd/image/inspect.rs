//! `ctl image inspect`.

use std::process::ExitCode;

use proto::v1::InspectImageRequest;
use proto::v1::images_client::ImagesClient;
use serde_json::Value;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::shape::{self, Shape};

/// Show details of images as JSON
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Inspect the variant for this platform instead of the host's
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    /// Output format: json, or a Go template applied to each image, such as '{{.Config.Cmd}}'
    #[arg(long, short = 'f', value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
    /// Image names or IDs
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

/// Prints each image.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut client = super::images(global).await?;
    let mut all: Vec<Value> = Vec::new();
    for image in args.images {
        all.push(one(&mut client, image, args.platform.clone()).await?);
    }
    shape::documents(args.format.as_ref(), &all)?;
    Ok(ExitCode::SUCCESS)
}

/// All about one image.
pub(super) async fn one(
    client: &mut ImagesClient,
    image: String,
    platform: String,
) -> Result<Value, CommandError> {
    let json = client.inspect_image(InspectImageRequest { image, platform }).await?.into_inner().json;
    let document = serde_json::from_str(&json);
    document.map_err(|error| CommandError::internal(format!("the agent sent invalid JSON: {error}")))
}
