//! `ctl stack backup` and `restore`: old spellings of `ctl backup create` and `restore`, which ask nothing.

use std::process::ExitCode;

use clap::builder::NonEmptyStringValueParser;
use proto::v1::{BackUpRequest, RestoreRequest};

use crate::cmd::folder::StackName;
use crate::cmd::volume::restore::{When, in_place};
use crate::error::CommandError;
use crate::global::Global;

/// Back up all volumes of a stack at one instant
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Stack name (default: that of the Compose file in this or a parent directory)
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    stack: Option<String>,
}

/// Return all volumes of a stack to their backups
#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    when: When,
    /// Stack name; what its volumes have now stays in the trash for a day
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    stack: String,
}

pub(super) async fn run(global: &Global, Args { stack }: Args) -> Result<ExitCode, CommandError> {
    let stack = StackName { stack }.find(global).await?;
    crate::cmd::backup::create::back_up(global, BackUpRequest { stack, volume: String::new() }).await?;
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn restore(
    global: &Global,
    RestoreArgs { when, stack }: RestoreArgs,
) -> Result<ExitCode, CommandError> {
    in_place(global, RestoreRequest { stack, ..RestoreRequest::default() }, &when, &[]).await?;
    Ok(ExitCode::SUCCESS)
}
