//! `ctl registry`: the cluster's own registry.

mod list;
mod settings;
mod token;

use std::process::ExitCode;

use proto::v1;
use serde_json::json;

use crate::error::CommandError;
use crate::global::Global;
use crate::output;

type Client = v1::cluster_registry_client::ClusterRegistryClient;

/// Manage the cluster's own image registry
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Serve a registry under a host name on every router, or change its settings
    #[command(visible_alias = "update")]
    Enable(settings::EnableArgs),
    /// Stop serving the registry; its images and tokens are kept
    Disable,
    /// Show the registry's settings
    Info,
    /// List repositories
    #[command(visible_alias = "list")]
    Ls,
    /// List the tags of a repository, the newest first
    Tags {
        /// Also list manifests without a tag
        #[arg(long, short = 'a')]
        all: bool,
        /// Repository, such as shop/web
        repository: String,
    },
    /// Remove tags, and the images that no other tag names
    #[command(visible_alias = "remove")]
    Rm {
        /// Remove whole repositories
        #[arg(long)]
        all: bool,
        /// REPOSITORY:TAG or REPOSITORY@DIGEST
        #[arg(required = true, value_name = "REFERENCE")]
        references: Vec<String>,
    },
    /// Keep only the newest tags of repositories, and those that services can roll back to
    Retain {
        /// Repository, namespace, or * for all; the most specific rule applies
        repositories: String,
        /// How many tags to keep in each, or "all"
        #[arg(value_parser = settings::tag_count)]
        count: u32,
    },
    /// Manage tokens: the passwords for `docker login`
    #[command(subcommand)]
    Token(token::Command),
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    let client = &mut super::Target::from(global).registry().await?;
    let format = global.output;
    match command {
        Command::Enable(args) => settings::enable(client, format, args).await?,
        Command::Disable => settings::change(client, format, |settings| settings.host.clear()).await?,
        Command::Info => settings::show(format, &settings::get(client).await?),
        Command::Ls => list::repositories(client, format).await?,
        Command::Tags { all, repository } => list::tags(client, format, repository, all).await?,
        Command::Rm { all, references } => {
            for image in references {
                client
                    .remove_registry_image(v1::RemoveRegistryImageRequest { image: image.clone(), all })
                    .await?;
                output::result(format, &image, &json!({ "removed": image }));
            }
        }
        Command::Retain { repositories, count } => {
            let rule = |settings: &mut v1::RegistrySettings| {
                let scope = container_spec::image::namespace(&repositories, &settings.host);
                settings.keep_tags.insert(scope.to_owned(), count);
            };
            settings::change(client, format, rule).await?;
        }
        Command::Token(command) => token::run(client, format, command).await?,
    }
    Ok(ExitCode::SUCCESS)
}
