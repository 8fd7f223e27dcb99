//! A node's part in stacks that follow git: it reads branches, and deploys a commit by running `ctl` on its checkout.
//!
//! A repository is untrusted. `git` and `ctl` run in sandboxes, and the agent itself opens no file of it.
#![forbid(unsafe_code)]

mod checkout;
mod deploy;
mod env_file;
mod failure;
mod git;
mod output;
mod preview;
mod workspace;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_engine::Engine;
use agent_engine::storage::tool::{CTL, GIT, SSH};
use agent_identity::Identity;
use proto::v1::node_git_server::NodeGit;
use proto::{Reply, v1};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use self::failure::Failure;
use self::git::Git;
use self::output::Output;
use self::workspace::{Workspace, Workspaces};

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(20);

/// Serves the `NodeGit` service.
#[derive(Debug)]
pub struct GitApi {
    engine: Engine,
    workspaces: Workspaces,
    identity: watch::Receiver<Arc<Identity>>,
}

impl GitApi {
    /// Keeps checkouts and the output of runs below `data_dir`.
    pub fn new(engine: Engine, data_dir: &Path, identity: watch::Receiver<Arc<Identity>>) -> Self {
        Self { engine, workspaces: Workspaces::new(data_dir.join("git")), identity }
    }

    async fn run(
        &self,
        request: &mut v1::DeployCommitRequest,
        workspace: &Workspace,
        output: &mut Output,
    ) -> Result<v1::DeployCommitResponse, Failure> {
        let commit = request.deploy.get_or_insert_default().commit.get_or_insert_default().id.clone();
        output.write(format!("fetching commit {commit}\n").as_bytes());
        let subject = checkout::prepare(workspace, request, &commit).await?;
        env_file::add_committed(workspace, request, &commit).await?;
        let job = request.deploy.get_or_insert_default();
        job.commit.get_or_insert_default().subject = subject;
        let controllers: Vec<String> = self.identity.borrow().controllers().cloned().collect();
        // `ctl` sees no name server.
        for controller in controllers {
            job.controllers.extend(
                tokio::net::lookup_host(controller)
                    .await
                    .into_iter()
                    .flatten()
                    .map(|address| address.to_string()),
            );
        }
        deploy::run(workspace, request, output).await
    }
}

#[tonic::async_trait]
impl NodeGit for GitApi {
    async fn resolve_branch(&self, request: Request<v1::ResolveBranchRequest>) -> Reply<v1::GitCommit> {
        let v1::ResolveBranchRequest { remote, branch } = request.into_inner();
        let remote = remote.unwrap_or_default();
        for tool in [GIT, CTL].into_iter().chain((!remote.ssh_key.is_empty()).then_some(SSH)) {
            tool.find().map_err(|missing| Status::unimplemented(missing.to_string()))?;
        }
        let git = Git { remote: &remote, workspace: None };
        let head = tokio::time::timeout(RESOLVE_TIMEOUT, git.resolve(&branch))
            .await
            .unwrap_or(Err(Failure::Timeout(RESOLVE_TIMEOUT)));
        let head = head.map_err(|failure| Status::failed_precondition(failure.to_string()))?;
        let missing =
            if branch.is_empty() { "default branch".to_owned() } else { format!("branch {branch}") };
        head.map(Response::new).ok_or_else(|| {
            Status::not_found(format!(
                "{} has no {missing}; push it, or follow another with --branch",
                remote.url
            ))
        })
    }

    async fn deploy_commit(
        &self,
        request: Request<v1::DeployCommitRequest>,
    ) -> Reply<v1::DeployCommitResponse> {
        let mut request = request.into_inner();
        self.workspaces.remove_stale().await;
        let workspace = self.workspaces.lock(&request.stack).await?;
        let mut output = Output::create(&self.workspaces.output(&request.stack, &request.run_id)?);
        let response =
            Box::pin(self.run(&mut request, &workspace, &mut output)).await.unwrap_or_else(|failure| {
                output.write(format!("error: {failure}\n").as_bytes());
                failure.into()
            });
        let subject = request.deploy.and_then(|job| job.commit).unwrap_or_default().subject;
        Ok(Response::new(v1::DeployCommitResponse { subject, ..response }))
    }

    async fn read_run_output(&self, request: Request<v1::ReadRunOutputRequest>) -> Reply<v1::RunOutput> {
        let v1::ReadRunOutputRequest { stack, run_id, offset } = request.into_inner();
        Ok(Response::new(v1::RunOutput {
            data: output::read(&self.workspaces.output(&stack, &run_id)?, offset).await?,
        }))
    }

    async fn clean_up_stack(
        &self,
        request: Request<v1::CleanUpStackRequest>,
    ) -> Reply<v1::CleanUpStackResponse> {
        let v1::CleanUpStackRequest { stack, is_removed_preview } = request.into_inner();
        self.workspaces.lock(&stack).await?.remove().await?;
        if is_removed_preview {
            Box::pin(preview::clean_up(&self.engine, &stack)).await?;
        }
        Ok(Response::new(v1::CleanUpStackResponse {}))
    }
}
