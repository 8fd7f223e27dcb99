//! Build policies (`Dockerfile.rego`). The client evaluates them: it is asked about each source before that is used.

use agent_engine::image::Platform;
use buildkit::control::sourcepolicy::PolicyAction;
use buildkit::gateway::ResolveSourceMetaResponse;
use buildkit::pb::SourceOp;
use buildkit::policy::{self, Question};

use super::image;
use crate::error::{Failure, Result};
use crate::graph::platform_to;
use crate::progress::Vertex;
use crate::solve::Build;

/// Requests for details and replacements, of one source.
const MAX_ROUNDS: usize = 10;

/// Returns the source to use, which a policy may have pinned or replaced.
pub(super) async fn admit(
    build: &Build,
    source: &SourceOp,
    platform: &Platform,
    vertex: &Vertex,
) -> Result<SourceOp> {
    let id = &build.request.source_policy_session;
    let mut source = source.clone();
    let mut image = None;
    if id.is_empty() {
        return Ok(source);
    }
    let session = build.worker.sessions.wait_for(id).await?;
    for _ in 0..MAX_ROUNDS {
        let has_details = image.is_some();
        let known = ResolveSourceMetaResponse {
            source: Some(source.clone()),
            image: image.take(),
            git: None,
            http: None,
        };
        let question = Question { platform: Some(platform_to(platform)), source: Some(known) };
        match policy::ask(session.channel.clone(), question).await? {
            Some(decision) if decision.action == PolicyAction::Allow as i32 => return Ok(source),
            Some(decision) if decision.action == PolicyAction::Convert as i32 => {
                source = decision.update.unwrap_or_default();
            }
            Some(decision) => {
                let reasons = decision.reasons.into_iter().map(|reason| reason.text).collect();
                return Err(Failure::DeniedByPolicy { identifier: source.identifier, reasons }.into());
            }
            None if has_details || !source.identifier.starts_with("docker-image://") => break,
            None => image = Some(Box::pin(image::load(build, &source, platform, vertex)).await?.metadata()?),
        }
    }
    Err(Failure::PolicyNeedsMetadata(source.identifier).into())
}
