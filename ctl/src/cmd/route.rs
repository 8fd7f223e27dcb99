//! `ctl route`: the commands for routes in one group. They are also under `ctl service` and `ctl cluster`.

use std::process::ExitCode;

use super::cluster::{certificates, routing};
use super::service;
use crate::error::CommandError;
use crate::global::Global;

/// Manage routes: the HTTPS addresses of services, and their certificates
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List routes, with the state of their certificates
    #[command(visible_alias = "list")]
    Ls(service::route::Args),
    /// Show which nodes serve routes, and where certificates come from
    Settings {
        /// Print the root certificate of the internal CA for routes instead, in PEM
        #[arg(long)]
        root_certificate: bool,
    },
    /// Change which nodes serve routes, and where certificates come from
    #[command(group = clap::ArgGroup::new("changes").required(true).multiple(true))]
    Update(Box<routing::Settings>),
    /// Replace the certificates of routes now, with new keys, and wait until that is done
    Renew(certificates::Args),
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Ls(args) => return service::route::run(global, args).await,
        Command::Settings { root_certificate } => routing::show(global, root_certificate).await?,
        Command::Update(settings) => routing::update(global, *settings).await?,
        Command::Renew(args) => certificates::renew(global, args).await?,
    }
    Ok(ExitCode::SUCCESS)
}
