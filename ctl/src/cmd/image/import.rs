//! `ctl image import`.

use std::path::PathBuf;
use std::process::ExitCode;

use proto::v1::import_image_request::Message;
use proto::v1::{ImportImageOpen, ImportImageRequest};

use super::archive;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Create an image from a tar archive of a file system (plain or gzip), as written by `container export`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Apply a Dockerfile instruction to the new image: CMD, ENTRYPOINT, ENV, EXPOSE, LABEL, ONBUILD, USER,
    /// VOLUME or WORKDIR
    #[arg(long, short = 'c', value_name = "INSTRUCTION")]
    change: Vec<String>,
    /// Commit message for the new image
    #[arg(long, short = 'm', default_value = "", hide_default_value = true)]
    message: String,
    /// Platform of the new image (default: the host's)
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    /// Tar archive to import, or - for standard input
    file: PathBuf,
    /// Name for the new image
    #[arg(default_value = "", hide_default_value = true)]
    image: String,
}

/// Makes the image and prints its id.
///
/// # Errors
/// When the archive can't be read or unpacked; no image is made then.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let text = args.file.to_string_lossy();
    if text.starts_with("http://") || text.starts_with("https://") {
        return Err(CommandError::new(Kind::Usage, format!("{text} is a URL; only files can be imported"))
            .hint(format!("fetch it yourself:  curl {text} | ctl image import - NAME")));
    }
    let path = (text != "-").then_some(args.file.as_path());
    let source = archive::open(path, "ctl image import - NAME < FILE")?;
    let mut client = super::images(global).await?;
    let message = |message| ImportImageRequest { message: Some(message) };
    let open = ImportImageOpen {
        image: args.image,
        message: args.message,
        changes: args.change,
        platform: args.platform,
    };
    let piece = move |data| message(Message::Archive(data));
    let last = message(Message::Complete(true));
    let (requests, reading) = archive::messages(source, message(Message::Open(open)), piece, last);
    let answer = client.import_image(requests).await;
    archive::finish(reading).await?;
    output::line(&answer?.into_inner().id);
    Ok(ExitCode::SUCCESS)
}
