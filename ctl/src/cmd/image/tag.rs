//! `ctl image tag`.

use std::process::ExitCode;

use proto::v1::TagImageRequest;

use crate::error::CommandError;
use crate::global::Global;

/// Add a tag to an image; if another image has that tag, the tag is moved
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Image name or ID
    image: String,
    /// New name for the image, with an optional tag
    name: String,
}

/// Gives it the name.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let request = TagImageRequest { image: args.image, name: args.name };
    super::images(global).await?.tag_image(request).await?;
    Ok(ExitCode::SUCCESS)
}
