//! `ctl image import`.

use std::path::{Path, PathBuf};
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
    #[command(flatten)]
    options: Options,
    /// Tar archive to import, or - for standard input
    file: PathBuf,
    /// Name for the new image
    #[arg(default_value = "", hide_default_value = true)]
    image: String,
}

/// The options that `ctl image import` and `ctl import` share.
#[derive(Debug, Default, PartialEq, Eq, clap::Args)]
pub(in crate::cmd) struct Options {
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
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    from_archive(global, &args.file, args.image, args.options).await
}

/// Creates the image, unnamed if `image` is empty, and prints its ID.
///
/// # Errors
/// When the archive can't be read or unpacked; no image is created then.
pub(in crate::cmd) async fn from_archive(
    global: &Global,
    file: &Path,
    image: String,
    options: Options,
) -> Result<ExitCode, CommandError> {
    let text = file.to_string_lossy();
    if text.starts_with("http://") || text.starts_with("https://") {
        return Err(CommandError::new(Kind::Usage, format!("{text} is a URL; only files can be imported"))
            .hint(format!("fetch it yourself:  curl {text} | ctl image import - NAME")));
    }
    let path = (text != "-").then_some(file);
    let source = archive::open(path, "ctl image import - NAME < FILE")?;
    let mut client = super::images(global).await?;
    let message = |message| ImportImageRequest { message: Some(message) };
    let open = ImportImageOpen {
        image,
        message: options.message,
        changes: options.change,
        platform: options.platform,
    };
    let piece = move |data| message(Message::Archive(data));
    let last = message(Message::Complete(true));
    let (requests, reading) = archive::messages(source, message(Message::Open(open)), piece, last);
    let answer = client.import_image(requests).await;
    archive::finish(reading).await?;
    output::line(&answer?.into_inner().id);
    Ok(ExitCode::SUCCESS)
}
