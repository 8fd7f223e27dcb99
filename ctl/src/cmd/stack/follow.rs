//! `ctl stack follow`, `sync` and `unfollow`.

use std::path::PathBuf;
use std::process::ExitCode;

use container_spec::notation;
use ctl_client::{Target, input};
use proto::v1::{FollowBranchRequest, PullRequestPreviews, SyncStackRequest, UnfollowBranchRequest};
use serde_json::json;

use super::deploy::{PreviewFlags, seconds};
use super::runs;
use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// Build and deploy each new commit of a git branch, and preview pull requests
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Stack name
    stack: String,
    /// The repository's address, for HTTPS or SSH
    url: String,
    /// Branch to deploy (default: the repository's default branch)
    #[arg(long, short = 'b', value_name = "NAME")]
    branch: Option<String>,
    /// The operator whose rights the deploys have (default: you)
    #[arg(long = "as", value_name = "USER")]
    user: Option<String>,
    /// Compose file, from the repository's root; repeat to merge several (default: compose.yaml)
    #[arg(long = "file", short = 'f', value_name = "PATH")]
    files: Vec<String>,
    /// Also deploy the services of this profile
    #[arg(long, value_name = "NAME")]
    profile: Vec<String>,
    /// Secret that is placed beside the Compose file as .env
    #[arg(long, value_name = "SECRET")]
    env_secret: Option<String>,
    /// Secret with TOKEN or USER:TOKEN, for a private repository and for commit statuses
    #[arg(long, value_name = "SECRET")]
    credential: Option<String>,
    /// Secret with a private SSH key, such as a deploy key
    #[arg(long, value_name = "SECRET", requires = "known_hosts")]
    ssh_key: Option<String>,
    /// File with the forge's SSH host key, as ssh-keyscan prints it
    #[arg(long, value_name = "FILE")]
    known_hosts: Option<PathBuf>,
    /// File with the certificate of the forge's private CA
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Secret with a config.json of Docker's, which has the logins for private images
    #[arg(long, value_name = "SECRET")]
    registry_secret: Option<String>,
    /// The repository's web address, if it does not follow from URL
    #[arg(long, value_name = "URL")]
    forge_url: Option<String>,
    /// Set no commit statuses
    #[arg(long)]
    no_status: bool,
    /// Time between polls (default: 1m)
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    interval: Option<u32>,
    /// The most disk space for the repository and its checkout (default: 2g)
    #[arg(long, value_name = "SIZE", value_parser = notation::size)]
    max_size: Option<u64>,
    /// Also deploy a branch whose history no longer has the deployed commit
    #[arg(long)]
    allow_force_push: bool,
    /// Accept a URL without TLS
    #[arg(long)]
    allow_http: bool,
    /// Deploy each open pull request of the repository itself as the preview STACK-pr-NUMBER
    #[arg(long = "previews")]
    preview: bool,
    /// How those are deployed.
    #[command(flatten)]
    previews: PreviewFlags,
    /// Secret that previews get as .env; they never get --env-secret
    #[arg(long, value_name = "SECRET", requires = "preview")]
    preview_env_secret: Option<String>,
    /// Do not wait until the newest commit is deployed
    #[arg(long, short = 'd')]
    detach: bool,
}

/// Poll a stack's repository now, and wait until its newest commit is deployed
#[derive(Debug, clap::Args)]
pub struct SyncArgs {
    /// Also deploy a commit that was tried before or was force-pushed, and retry failed previews
    #[arg(long, short = 'f')]
    force: bool,
    /// Deploy the commit that waits because it would leave a volume's data behind; later commits wait again
    #[arg(long)]
    leave_data: bool,
    /// Do not wait
    #[arg(long, short = 'd')]
    detach: bool,
    /// Stack name
    stack: String,
}

/// Stop following git; the stack keeps running
#[derive(Debug, clap::Args)]
pub struct UnfollowArgs {
    /// Stack name
    stack: String,
}

fn request(args: Args) -> Result<FollowBranchRequest, CommandError> {
    let read = |path: Option<PathBuf>| {
        path.map_or(Ok(String::new()), |path| {
            input::read(&path, input::MAX_BYTES)
                .and_then(|bytes| compose::decode(&bytes))
                .map_err(|error| CommandError::file(&path, &error))
        })
    };
    Ok(FollowBranchRequest {
        stack: args.stack,
        url: args.url.trim().to_owned(),
        branch: args.branch.unwrap_or_default(),
        user: args.user.unwrap_or_default(),
        files: args.files,
        profiles: args.profile,
        credential: args.credential.unwrap_or_default(),
        ssh_key: args.ssh_key.unwrap_or_default(),
        known_hosts: read(args.known_hosts)?,
        ca: read(args.ca)?,
        env_secret: args.env_secret.unwrap_or_default(),
        registry_secret: args.registry_secret.unwrap_or_default(),
        forge_url: args.forge_url.unwrap_or_default(),
        no_status: args.no_status,
        interval_seconds: args.interval.unwrap_or_default(),
        max_bytes: args.max_size.unwrap_or_default(),
        allow_force_push: args.allow_force_push,
        allow_http: args.allow_http,
        previews: args.preview.then(|| PullRequestPreviews {
            data_from: args.previews.data_from.unwrap_or_default(),
            domain: args.previews.preview_domain.unwrap_or_default(),
            env_secret: args.preview_env_secret.unwrap_or_default(),
            max_previews: args.previews.max_previews.unwrap_or_default(),
        }),
    })
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let stack = args.stack.clone();
    let detach = args.detach;
    let request = request(args)?;
    let mut git = Target::from(global).git().await?;
    let answer = git.follow_branch(request).await?.into_inner();
    let follows = format!("{stack} follows branch {}", answer.branch);
    let lines = match answer.webhook_url.as_str() {
        "" => vec![format!(
            "{follows}; for a webhook, start a controller with --dashboard, and run this command again"
        )],
        url => vec![
            format!("{follows}; to deploy at once, add a webhook for pushes and pull requests:"),
            format!("  URL:     {url}"),
            format!("  secret:  {}", answer.webhook_secret),
        ],
    };
    output::result_lines(
        global.output,
        &lines,
        &json!({"name": stack, "branch": answer.branch, "webhook_url": answer.webhook_url, "webhook_secret": answer.webhook_secret}),
    );
    output::warnings(&answer.warnings);
    if !detach {
        runs::wait(&mut git, &stack, answer.run).await?;
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn sync(global: &Global, args: SyncArgs) -> Result<ExitCode, CommandError> {
    let mut git = Target::from(global).git().await?;
    let request =
        SyncStackRequest { stack: args.stack.clone(), force: args.force, leave_data: args.leave_data };
    let answer = git.sync_stack(request).await?;
    if !args.detach {
        let run = runs::wait(&mut git, &args.stack, answer.get_ref().run).await?;
        output::list(global.output, &[ctl_client::view::git::RunRow::from(&run)]);
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn unfollow(global: &Global, args: UnfollowArgs) -> Result<ExitCode, CommandError> {
    Target::from(global)
        .git()
        .await?
        .unfollow_branch(UnfollowBranchRequest { stack: args.stack.clone() })
        .await?;
    output::result(global.output, &args.stack, &json!({"name": args.stack}));
    Ok(ExitCode::SUCCESS)
}
