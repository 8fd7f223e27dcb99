//! `ctl stack follow`, `sync` and `unfollow`.

mod again;
mod user;

pub(super) use again::command_to_follow_again;

use std::path::PathBuf;
use std::process::ExitCode;

use container_spec::notation;
use ctl_client::{Target, input};
use proto::v1::{
    FollowBranchRequest, GetVariablesRequest, PullRequestPreviews, SyncStackRequest, UnfollowBranchRequest,
};
use serde_json::json;

use super::deploy::{PreviewFlags, seconds};
use super::runs;
use crate::cmd::folder::StackName;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Build and deploy each new commit of a git branch, and preview pull requests
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Stack name (default: that of the Compose file in this or a parent directory)
    stack: Option<String>,
    /// The repository's address, for HTTPS or SSH; without it, only the options that are given change
    url: Option<String>,
    /// Branch to deploy (default: the repository's default branch)
    #[arg(long, short = 'b', value_name = "NAME")]
    branch: Option<String>,
    /// The operator whose rights the deploys have (default: you; for an administrator, the operator git-STACK, which is created)
    #[arg(long = "as", value_name = "USER")]
    user: Option<String>,
    /// Compose file, from the repository's root; repeat to merge several (default: compose.yaml)
    #[arg(long = "file", short = 'f', value_name = "PATH")]
    files: Vec<String>,
    /// Also deploy the services of this profile
    #[arg(long, value_name = "NAME")]
    profile: Vec<String>,
    /// Secret that is laid over the repository's .env; `ctl env` sets single variables instead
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
    /// Deploy no more previews
    #[arg(long, conflicts_with = "preview")]
    no_previews: bool,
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
    /// Which stack.
    #[command(flatten)]
    stack: StackName,
}

/// Stop following git; the stack keeps running
#[derive(Debug, clap::Args)]
pub struct UnfollowArgs {
    /// Which stack.
    #[command(flatten)]
    stack: StackName,
}

/// The options of `base`, with those changed that the command line gives.
fn request(args: Args, base: FollowBranchRequest) -> Result<FollowBranchRequest, CommandError> {
    let read = |path: Option<PathBuf>, otherwise: String| {
        path.map_or(Ok(otherwise), |path| {
            input::read(&path, input::MAX_BYTES)
                .and_then(|bytes| compose::decode(&bytes))
                .map_err(|error| CommandError::file(&path, &error))
        })
    };

    let mut previews = if args.no_previews { None } else { base.previews };
    if args.preview {
        let base = previews.unwrap_or_default();
        previews = Some(PullRequestPreviews {
            data_from: args.previews.data_from.unwrap_or(base.data_from),
            domain: args.previews.preview_domain.unwrap_or(base.domain),
            env_secret: args.preview_env_secret.unwrap_or(base.env_secret),
            max_previews: args.previews.max_previews.unwrap_or(base.max_previews),
        });
    }

    Ok(FollowBranchRequest {
        stack: base.stack,
        url: base.url,
        branch: args.branch.unwrap_or(base.branch),
        user: args.user.unwrap_or(base.user),
        files: if args.files.is_empty() { base.files } else { args.files },
        profiles: if args.profile.is_empty() { base.profiles } else { args.profile },
        credential: args.credential.unwrap_or(base.credential),
        ssh_key: args.ssh_key.unwrap_or(base.ssh_key),
        known_hosts: read(args.known_hosts, base.known_hosts)?,
        ca: read(args.ca, base.ca)?,
        env_secret: args.env_secret.unwrap_or(base.env_secret),
        registry_secret: args.registry_secret.unwrap_or(base.registry_secret),
        forge_url: args.forge_url.unwrap_or(base.forge_url),
        no_status: args.no_status || base.no_status,
        interval_seconds: args.interval.unwrap_or(base.interval_seconds),
        max_bytes: args.max_size.unwrap_or(base.max_bytes),
        allow_force_push: args.allow_force_push || base.allow_force_push,
        allow_http: args.allow_http || base.allow_http,
        previews,
    })
}

/// Warns of the options that a stack loses because the command has a URL, and so replaces them all.
fn dropped_options(old: &FollowBranchRequest, new: &FollowBranchRequest) -> Option<String> {
    let given = |request: &FollowBranchRequest| {
        [
            ("--file", !request.files.is_empty()),
            ("--profile", !request.profiles.is_empty()),
            ("--env-secret", !request.env_secret.is_empty()),
            ("--credential", !request.credential.is_empty()),
            ("--registry-secret", !request.registry_secret.is_empty()),
            ("--previews", request.previews.is_some()),
        ]
    };

    let pairs = given(old).into_iter().zip(given(new));
    let dropped: Vec<&str> =
        pairs.filter(|((_, had), (_, has))| *had && !has).map(|((name, _), _)| name).collect();
    (!dropped.is_empty()).then(|| {
        format!(
            "{} no longer applies: with a URL, this command replaces all options; without one it keeps them",
            dropped.join(", ")
        )
    })
}

pub(super) async fn run(global: &Global, mut args: Args) -> Result<ExitCode, CommandError> {
    // No stack's name has a colon.
    if args.url.is_none() && args.stack.as_ref().is_some_and(|first| first.contains(':')) {
        args.url = args.stack.take();
    }
    let stack = StackName { stack: args.stack.clone() }.find(global).await?;
    let detach = args.detach;

    let mut git = Target::from(global).git().await?;
    let old = runs::get(&mut git, &stack).await.ok().and_then(|followed| followed.options);
    let base = match (&args.url, &old) {
        (Some(url), _) => FollowBranchRequest {
            stack: stack.clone(),
            url: url.trim().to_owned(),
            ..FollowBranchRequest::default()
        },
        (None, Some(old)) => old.clone(),
        (None, None) => {
            return Err(CommandError::new(
                Kind::Usage,
                format!("the address of the repository for {stack} is missing"),
            )
            .hint(format!("give it:  ctl stack follow {stack} URL")));
        }
    };
    let request = request(args, base)?;
    match &old {
        Some(old) => output::warnings(&Vec::from_iter(dropped_options(old, &request))),
        None if request.files.is_empty() => {
            output::warnings(&Vec::from_iter(files_deployed_by_hand(global, &stack).await));
        }
        None => {}
    }

    let answer = user::follow(global, &mut git, request).await.map_err(advise_ca)?;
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

/// Warns if the runs would take the default Compose file, although the stack was deployed from others.
async fn files_deployed_by_hand(global: &Global, stack: &str) -> Option<String> {
    let request = GetVariablesRequest { stack: stack.to_owned(), of_previews: false };
    let files = Target::from(global)
        .variables()
        .await
        .ok()?
        .get_variables(request)
        .await
        .ok()?
        .into_inner()
        .compose_files;
    if files.iter().all(|file| compose::is_default_file(file)) {
        return None;
    }

    let names = safe_text::printable(&files.join(", "));
    Some(format!(
        "stack {stack} was deployed from {names}, but its runs take the default file; add -f with the path from the repository's root"
    ))
}

/// Git's own words do not say which option helps. They differ between its TLS libraries.
fn advise_ca(error: CommandError) -> CommandError {
    if ["certificate verif", "certificate problem"].iter().any(|words| error.message.contains(words)) {
        return error.hint("if the forge has a private CA, give its certificate with  --ca FILE");
    }
    error
}

pub(super) async fn sync(global: &Global, args: SyncArgs) -> Result<ExitCode, CommandError> {
    let mut git = Target::from(global).git().await?;
    let stack = args.stack.find(global).await?;
    let request = SyncStackRequest {
        stack: stack.clone(),
        force: args.force,
        leave_data: args.leave_data,
        ..SyncStackRequest::default()
    };
    let answer = git.sync_stack(request).await?;
    if !args.detach {
        let run = runs::wait(&mut git, &stack, answer.get_ref().run).await?;
        output::list(global.output, &[ctl_client::view::git::RunRow::from(&run)]);
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn unfollow(global: &Global, args: UnfollowArgs) -> Result<ExitCode, CommandError> {
    let stack = args.stack.find(global).await?;

    Target::from(global).git().await?.unfollow_branch(UnfollowBranchRequest { stack: stack.clone() }).await?;
    output::result(global.output, &stack, &json!({"name": stack}));
    Ok(ExitCode::SUCCESS)
}
