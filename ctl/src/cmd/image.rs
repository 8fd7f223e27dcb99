//! `ctl image`: the images of this host, one file per verb, on this host or on a node.

mod archive;
mod build;
mod distribute;
mod history;
pub(super) mod import;
mod inspect;
mod list;
mod load;
pub(super) mod prune;
mod pull;
mod push;
mod remove;
mod save;
mod tag;
mod verify;

pub use self::pull::fetch;

use std::process::ExitCode;

use proto::v1::images_client::ImagesClient;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::flag::WithOutputFlag;

pub use list::Args as ListArgs;
pub use remove::Args as RemoveArgs;

/// The arguments of `ctl image build` and `ctl builder build`.
pub type BuildArgs = WithOutputFlag<build::Args>;

/// Manage images on this host
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Build an image from a Dockerfile
    Build(Box<BuildArgs>),
    /// List images
    #[command(visible_alias = "list")]
    Ls(list::Args),
    /// Pull an image from a registry
    Pull(pull::Args),
    /// Push an image to a registry
    Push(push::Args),
    /// Send an image to the cluster, so that services can use it without a registry
    Distribute(distribute::Args),
    /// Show details of images as JSON
    Inspect(inspect::Args),
    /// Explain whether the trust rules let an image run
    Verify(verify::Args),
    /// Show the build history of an image
    History(history::Args),
    /// Add a tag to an image
    Tag(tag::Args),
    /// Remove or untag images
    #[command(visible_alias = "remove")]
    Rm(remove::Args),
    /// Save images to a tar archive
    Save(WithOutputFlag<save::Args>),
    /// Load images from a tar archive
    Load(load::Args),
    /// Create an image from a tar archive of a file system
    Import(import::Args),
    /// Remove dangling images, or all unused images with --all
    Prune(prune::Args),
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Build(args) => build::run(global, args.0).await,
        Command::Ls(args) => list::run(global, args).await,
        Command::Pull(args) => pull::run(global, args).await,
        Command::Push(args) => push::run(global, args).await,
        Command::Distribute(args) => distribute::run(global, args).await,
        Command::Inspect(args) => inspect::run(global, args).await,
        Command::Verify(args) => verify::run(global, args).await,
        Command::History(args) => history::run(global, args).await,
        Command::Tag(args) => tag::run(global, args).await,
        Command::Rm(args) => remove::run(global, args).await,
        Command::Save(args) => save::run(global, args.0).await,
        Command::Load(args) => load::run(global, args).await,
        Command::Import(args) => import::run(global, args).await,
        Command::Prune(args) => prune::run(global, args).await,
    }
}

/// All about one image.
pub(super) async fn inspect_one(global: &Global, name: &str) -> Result<serde_json::Value, CommandError> {
    inspect::one(&mut images(global).await?, name.to_owned(), String::new()).await
}

/// A client for what can be done with images beyond pulling and listing them.
async fn images(global: &Global) -> Result<ImagesClient, CommandError> {
    super::host(global).await.map(ImagesClient::new)
}
