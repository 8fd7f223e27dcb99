//! `ctl image save`.

use std::ffi::OsStr;
use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use proto::v1::SaveImagesRequest;

use crate::archive::Whole;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::flag::{self, OutputFlag};
use crate::output::{self};

/// Save images to a tar archive in OCI image layout, which `docker load` can also read
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Write to this file instead of standard output
    #[arg(long, short = 'f', value_name = "FILE")]
    file: Option<PathBuf>,
    /// Save only the variant for this platform
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    /// Image names or IDs
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

impl OutputFlag for Args {
    const VALUE_NAME: &str = "FILE";
    const HELP: &str = "Same as --file, for any file name but table and json";

    fn set_output(&mut self, value: &OsStr) -> Result<(), String> {
        flag::set_file(&mut self.file, value)
    }
}

/// Writes them. A file appears under its name once it is whole.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if args.file.is_none() && std::io::stdout().is_terminal() {
        return Err(CommandError::new(Kind::Usage, "refusing to write an archive to a terminal")
            .hint("write it to a file with --file, or redirect the output"));
    }
    let mut client = super::images(global).await?;
    let request = SaveImagesRequest { images: args.images, platform: args.platform };
    let mut pieces = client.save_images(request).await?.into_inner();
    let Some(path) = args.file else {
        while let Some(piece) = pieces.message().await? {
            if output::bytes(&piece.archive, false).is_err() {
                return Ok(ExitCode::from(output::READER_GONE));
            }
        }
        return Ok(ExitCode::SUCCESS);
    };
    let failed =
        |error: std::io::Error| CommandError::new(Kind::Environment, format!("{}: {error}", path.display()));
    let mut file = Whole::at(&path).map_err(failed)?;
    while let Some(piece) = pieces.message().await? {
        file.write_all(&piece.archive).map_err(failed)?;
    }
    file.finish().map_err(failed)?;
    Ok(ExitCode::SUCCESS)
}
