//! Reads a repository's branch through a node, since controllers run no git.

use std::time::Duration;

use controller_ca::file_value;
use controller_core::object::git::{Commit, Source};
use controller_core::{FileId, NodeId, State, User, UserRole, git};
use proto::v1;
use tonic::{Code, Status};

use crate::Context;

/// Longer than the node's own timeout.
const TIMEOUT: Duration = Duration::from_secs(40);
/// Nodes that try to reach a forge before it counts as unreachable.
const MAX_ATTEMPTS: usize = 2;

/// The newest value of a secret.
pub(crate) fn secret(context: &Context, id: Option<FileId>) -> Option<Vec<u8>> {
    let state = context.store.state();
    let file = state.file(&id?)?;
    file_value::open(&context.ca, file, file.newest())
}

/// The same as text, without what editors and shells add to it. Tokens and keys are ASCII, so that also reads PowerShell's UTF-16.
pub(crate) fn secret_text(context: &Context, id: Option<FileId>) -> String {
    let value = secret(context, id).unwrap_or_default();
    String::from_utf8_lossy(&value).replace(['\u{feff}', '\u{fffd}', '\0', '\r'], "").trim().to_owned()
}

/// A source's repository with its credentials.
pub(crate) fn of(context: &Context, source: &Source) -> v1::GitRemote {
    let credential = secret_text(context, source.credential);
    // Forges take a token with any user's name.
    let (username, password) = credential.split_once(':').unwrap_or(("x-access-token", &credential));
    v1::GitRemote {
        url: source.url.clone(),
        username: username.to_owned(),
        password: password.to_owned(),
        ssh_key: secret_text(context, source.ssh_key),
        known_hosts: source.known_hosts.clone(),
        ca: source.ca.clone(),
    }
}

/// The user of a source's runs. No node gets the certificate of an administrator.
pub(crate) fn user<'a>(state: &'a State, source: &Source) -> Result<&'a User, Status> {
    let user = state.user(&source.user).filter(|user| user.role == UserRole::Operator);
    user.map(AsRef::as_ref).ok_or_else(|| {
        Status::failed_precondition("the user of its deploys was removed, has new keys or is no operator; run `ctl stack follow` again")
    })
}

/// The newest commit of a branch, and the node that has read it. An empty name means the default branch.
pub(crate) async fn resolve(
    context: &Context,
    source: &Source,
    branch: &str,
) -> Result<(Commit, NodeId), Status> {
    let state = context.store.state();
    let mut failure = Status::failed_precondition(
        "no node can build: none that its user may use is ready and has a current agent",
    );
    let mut attempts = 0;
    for node in git::builders(&state, user(&state, source)?) {
        let request =
            v1::ResolveBranchRequest { remote: Some(of(context, source)), branch: branch.to_owned() };
        let answer = tokio::time::timeout(TIMEOUT, context.agent(node)?.resolve_branch(request)).await;
        let status = match answer
            .unwrap_or_else(|_| Err(Status::unavailable("no answer")))
            .map(tonic::Response::into_inner)
        {
            Ok(head) if let Some(commit) = Commit::new(&head.id, "", &head.branch) => {
                return Ok((commit, node.id));
            }
            Ok(_) => Status::internal("its answer names no commit"),
            Err(status) if status.code() == Code::NotFound => {
                return Err(Status::not_found(status.message()));
            }
            Err(status) => status,
        };
        let has_tried = status.code() != Code::Unimplemented;
        if has_tried || attempts == 0 {
            failure = Status::failed_precondition(format!(
                "node {} cannot read {}: {:.600}",
                node.name,
                source.url,
                status.message()
            ));
        }
        attempts += usize::from(has_tried);
        if attempts == MAX_ATTEMPTS {
            break;
        }
    }
    Err(failure)
}
