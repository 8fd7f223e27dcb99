//! `ctl build`.

mod args;
mod output_flag;

use std::path::Path;
use std::process::ExitCode;

use ctl_client::build::{self, Outcome};
use serde_json::json;

pub(super) use self::args::Args;
use crate::client;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::build::Style;
use crate::output::{self, Format};

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let request = args.request()?;
    let client = client::with_progress(global, if args.quiet { Style::Quiet } else { args.progress });
    let built = match Box::pin(build::run(&client, &request)).await? {
        Outcome::Built(built) => built,
        Outcome::Answered(answer) => {
            output::line(if global.output == Format::Json { &answer.json } else { &answer.text }.trim_end());
            return Ok(ExitCode::from(u8::from(answer.has_findings)));
        }
    };
    write(args.iidfile.as_deref(), built.image_id.as_deref().unwrap_or_default())?;
    write(args.metadata_file.as_deref(), &format!("{:#}\n", built.metadata))?;
    match global.output {
        _ if built.used_stdout => {}
        Format::Json => {
            output::json(&json!({"id": built.image_id, "names": request.tags, "node": built.node}));
        }
        Format::Table => built.image_id.as_deref().into_iter().for_each(output::line),
    }
    Ok(ExitCode::SUCCESS)
}

fn write(path: Option<&Path>, text: &str) -> Result<(), CommandError> {
    path.map_or(Ok(()), |path| std::fs::write(path, text).map_err(|error| CommandError::file(path, &error)))
}
