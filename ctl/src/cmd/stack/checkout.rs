//! `ctl stack deploy-checkout`: what an agent runs in a sandbox for each commit of a followed stack. It reads a
//! `CheckoutDeploy` from standard input, shows its progress on standard error, and answers on standard output.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use ctl_client::context::{Config, Context, Pem};
use ctl_client::deploy::{self, Options, PreviewOptions};
use ctl_client::project::{self, By};
use ctl_client::{Client, input};
use prost::Message as _;
use proto::v1::{CheckoutDeploy, DeployCommitResponse, git_run::State};

use super::{change, show};
use crate::error::{CommandError, Kind, Reason};
use crate::global::Global;
use crate::output::build::Style;
use crate::{client, output};

pub(super) async fn run(global: &Global) -> Result<ExitCode, CommandError> {
    let enter = || -> std::io::Result<CheckoutDeploy> {
        let job = CheckoutDeploy::decode(input::read_or_stdin(Path::new("-"), input::MAX_BYTES)?.as_slice())?;
        std::os::unix::fs::chroot(&job.root)?;
        std::env::set_current_dir(&job.checkout).map(|()| job)
    };
    let job = enter()
        .map_err(|error| CommandError::new(Kind::Usage, format!("this command is for agents: {error}")))?;
    let (state, message) = match Box::pin(deploy(&connect(global, &job), job)).await {
        Ok(message) => (State::Deployed, message),
        Err(error) => {
            output::fail(&error);
            let is_transient =
                error.kind == Kind::Unavailable || error.reason == Some(Reason::ConnectionLost);
            // Those of a rollout are lines of logs, which findings must not show.
            let hint =
                error.hints.first().filter(|_| error.kind == Kind::Invalid).map(|hint| format!(": {hint}"));
            (
                if is_transient { State::Interrupted } else { State::Failed },
                error.message + &hint.unwrap_or_default(),
            )
        }
    };
    let response = DeployCommitResponse {
        state: state.into(),
        message: format!("{message:.1000}"),
        subject: String::new(),
    };
    // A failure is recorded, and becomes the exit code.
    let _ = output::bytes(&response.encode_to_vec(), false);
    Ok(ExitCode::SUCCESS)
}

fn connect(global: &Global, job: &CheckoutDeploy) -> Client {
    let pem = Pem {
        root: job.root_pem.clone().into(),
        cert: job.certificate_pem.clone().into(),
        key: job.key_pem.clone().into(),
    };
    let context =
        Context { controllers: job.controllers.clone(), pem: Some(Box::new(pem)), ..Context::default() };
    let config =
        Config { current: "run".to_owned(), contexts: [("run".to_owned(), context)].into(), withheld: None };
    let mut client = client::with_progress(global, Style::Auto).on_node(&job.node);
    client.target.config = Some(Arc::new(config));
    client
}

/// Returns what is left for a user to do.
async fn deploy(client: &Client, job: CheckoutDeploy) -> Result<String, CommandError> {
    let files = compose::Options {
        working_dir: job.checkout.clone().into(),
        repository: Some(job.checkout.into()),
        files: job.files.into_iter().map(Into::into).collect(),
        project_name: Some(job.project),
        profiles: job.profiles,
        environment: job
            .commit
            .iter()
            .map(|commit| ("ROADSTEAD_COMMIT".to_owned(), commit.id.clone()))
            .collect(),
        preview: Some(job.preview).filter(|label| !label.is_empty()),
        ..compose::Options::default()
    };
    let project = project::load_for_deploy(&client.target, files, By::Git).await?;

    let previews = job.previews.unwrap_or_default();
    let preview = PreviewOptions {
        data_from: previews.data_from,
        domain: previews.domain,
        max_previews: previews.max_previews,
        ..PreviewOptions::default()
    };
    let options = Options {
        with_registry_auth: job.with_registry_auth,
        preview,
        commit: job.commit,
        ..Options::default()
    };
    let plan = deploy::plan(client, &project, options).await?;
    output::note(&show::plan(&plan.stack, &plan.differences, &plan.volumes));
    output::warnings(&plan.warnings);
    output::warnings(&plan.risks);

    let rollout = plan.apply(client).await?;
    let revision = rollout.revision;
    let stack = change::wait(project.name(), false, async |report| rollout.deployed(report).await).await?;
    output::note(&show::stack(&stack));
    change::show_report(&client.target, &stack, revision, false).await;

    let has_canary = stack.services.iter().any(ctl_client::service::awaits_promotion);
    Ok(if has_canary { "a canary waits for `ctl service promote`".to_owned() } else { String::new() })
}
