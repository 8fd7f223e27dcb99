//! The checks and plans of a user's update, for a service that follows its tag (`crate::follow`).

use std::sync::Arc;

use container_spec::image::with_digest;
use controller_base::clock::clock;
use controller_core::{Command, Service, ServiceSpec};
use controller_registry::{login, resolve};

use crate::Context;

/// Stands for the user in the audit log and in a stack's revisions. No user can have this name.
pub(crate) const USER: &str = "(follow)";

/// A service, with the digest that its tag stands for now.
#[derive(Clone, Debug)]
pub(crate) struct Update {
    pub(crate) service: Arc<Service>,
    /// With the architectures of that digest.
    pub(crate) spec: ServiceSpec,
    pub(crate) digest: String,
}

impl Update {
    /// The command after which this digest is not tried again.
    pub(crate) fn record(&self) -> Command {
        Command::FollowTag { service: self.service.id, digest: self.digest.clone(), at: clock() }
    }
}

pub(crate) async fn look_up(context: &Context, service: &Arc<Service>) -> Result<Update, String> {
    let mut spec = service.spec.clone();
    if spec.container.image.contains('@') {
        return Err("its image is pinned to a digest; name only the tag".to_owned());
    }
    let auth = login::kept(&context.ca, service, &spec.container.image);
    let known = service.template.digest.as_deref().unwrap_or_default();
    let found =
        resolve::resolve(&context.registry, &spec, auth, known).await.map_err(|failure| failure.reason)?;
    let found = found.ok_or("its registry does not have the tag")?;
    spec.container.set_architectures(&found.architectures);
    Ok(Update { service: Arc::clone(service), spec, digest: found.digest })
}

pub(crate) async fn check_trust(context: &Context, update: &Update) -> Result<(), String> {
    let Update { service, spec, digest } = update;
    let auth = login::kept(&context.ca, service, &spec.container.image);
    let image = with_digest(&spec.container.image, Some(digest));
    controller_registry::trust::admit(&context.registry, spec, &image, auth, Some(service))
        .await
        .map(drop)
        .map_err(|error| error.to_string())
}

/// The command that begins a revision of a stack, as it runs now but for these digests.
pub(crate) async fn deploy(
    context: &Context,
    stack: String,
    updates: &[Update],
) -> Result<Option<Command>, String> {
    super::stack::plan_updates(context, stack, updates).await.map_err(|status| status.message().to_owned())
}
