//! One run: has a node deploy a commit, records the outcome, and describes it for the forge.

use std::time::{Duration, SystemTime};

use container_spec::route::Tls;
use controller_api::convert;
use controller_api::error::ApiError;
use controller_ca::{PeerName, Role};
use controller_core::git::RUN_TIMEOUT;
use controller_core::object::git::{Follow, Run, RunState, Step, Target};
use controller_core::{NodeId, State};
use proto::v1::{self, git_run};
use tonic::Status;

use crate::forge::CommitStatus;
use crate::{Context, remote};

const NODE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Carries out a run that has been started, and returns the step that ends it.
pub(crate) async fn carry_out(context: &Context, followed: &str, follow: &Follow, run: &Run) -> Step {
    let stack = run.target.stack(followed);
    let last_revision =
        || context.store.state().stack(&stack).and_then(|stack| stack.revisions.last().cloned());
    let before = last_revision().map(|revision| revision.number);
    let end = |state, message, subject| Step::End { id: run.id.clone(), state, message, subject };
    let answer = tokio::select! {
        answer = Box::pin(call(context, followed, follow, run)) => answer,
        () = until_down(context, run.node) => Err(Status::unavailable("it is down")),
        () = tokio::time::sleep(RUN_TIMEOUT) => {
            return end(RunState::Failed, format!("the run took more than {} minutes", RUN_TIMEOUT.as_secs() / 60), String::new());
        }
    };
    let answer = match answer {
        Ok(answer) => answer,
        Err(status) => {
            return end(
                RunState::Interrupted,
                format!("lost the node of the run: {}", status.message()),
                String::new(),
            );
        }
    };
    // A deploy by hand has made the run's plan stale.
    let was_overtaken = last_revision().is_some_and(|last| {
        Some(last.number) != before && last.commit.is_none_or(|commit| commit.id != run.commit.id)
    });
    let state = match answer.state() {
        git_run::State::Deployed => RunState::Deployed,
        git_run::State::Failed if !was_overtaken => RunState::Failed,
        _ => RunState::Interrupted,
    };
    end(state, format!("{:.1000}", answer.message), format!("{:.1000}", answer.subject))
}

async fn until_down(context: &Context, node: NodeId) {
    while context.store.state().node(&node).is_some_and(|node| node.is_ready()) {
        tokio::time::sleep(NODE_CHECK_INTERVAL).await;
    }
}

async fn call(
    context: &Context,
    followed: &str,
    follow: &Follow,
    run: &Run,
) -> Result<v1::DeployCommitResponse, Status> {
    let source = &follow.source;
    let node =
        context.store.state().node(&run.node).cloned().ok_or_else(|| Status::not_found("it was removed"))?;
    let principal =
        PeerName::new(context.ca.cluster_id(), Role::User, &format!("{}.{}", source.user, run.id));
    context.ca.follow(|| context.store.state()).map_err(ApiError::from)?;
    let (issued, key_pem) =
        context.ca.issue_with_pem_key(&principal, SystemTime::now(), RUN_TIMEOUT).map_err(ApiError::from)?;
    let previews = source.previews.clone().unwrap_or_default();
    let is_branch = run.target == Target::Branch;
    let deploy = v1::CheckoutDeploy {
        project: followed.to_owned(),
        commit: Some(convert::commit(&run.commit)),
        files: source.files.clone(),
        profiles: source.profiles.clone(),
        preview: run.target.label().unwrap_or_default(),
        previews: Some(v1::PullRequestPreviews {
            data_from: previews.data_from,
            domain: previews.domain,
            max_previews: previews.max_previews,
            ..Default::default()
        }),
        node: node.name.clone(),
        root_pem: context.ca.roots_pem(),
        certificate_pem: issued.leaf_pem,
        key_pem,
        with_registry_auth: source.registry_secret.is_some(),
        ..v1::CheckoutDeploy::default()
    };
    let request = v1::DeployCommitRequest {
        stack: run.target.stack(followed),
        run_id: run.id.clone(),
        remote: Some(remote::of(context, source)),
        ancestor: follow
            .deployed
            .clone()
            .filter(|_| is_branch && !source.allow_force_push)
            .unwrap_or_default(),
        max_bytes: source.max_bytes,
        env_file: remote::secret(context, if is_branch { source.env_secret } else { previews.env_secret }),
        registry_auth: remote::secret_text(context, source.registry_secret),
        deploy: Some(deploy),
    };
    Ok(context.agent(&node)?.deploy_commit(request).await?.into_inner())
}

/// The status of a run's commit. It quotes no error, because a public repository's statuses are public too.
pub(crate) fn status(state: &State, followed: &str, run: &Run) -> CommitStatus {
    let stack = run.target.stack(followed);
    let routes = state.services_of_stack(&stack).flat_map(|service| &service.spec.routes);
    // The shortest address is most likely that of the front page.
    let front = routes
        .filter(|route| !route.host.contains('*'))
        .min_by_key(|route| (route.redirect.is_some(), route.path.len(), route.host.len()));
    let site = front.map(|route| {
        format!("{}://{}", if route.tls == Tls::Off { "http" } else { "https" }, route.address())
    });
    let output =
        state.dashboards().values().next().map(|url| format!("{url}/runs/{followed}?run={}", run.number));
    CommitStatus {
        commit: run.commit.id.clone(),
        // The same for all pull requests, so that it can be a required check.
        name: format!("roadstead/{followed}{}", if run.target == Target::Branch { "" } else { "/preview" }),
        state: run.state,
        description: match run.state {
            RunState::Running | RunState::Interrupted => format!("Deploying {stack}"),
            RunState::Deployed => format!("Deployed {stack}"),
            RunState::Failed => format!("Not deployed. See: ctl stack runs {followed} {}", run.number),
        },
        url: site.filter(|_| run.state == RunState::Deployed).or(output),
    }
}
