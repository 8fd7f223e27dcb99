//! What the image of a service stands for: a node that may run the service asks the registry, once, before the service
//! is written, so that all its tasks run the same. It must not stop anybody that a registry is out of reach: the
//! service then goes without a digest, and the person is told what that means. The answer also names the image's
//! architectures, so that its tasks go only to nodes that run them.

use std::sync::Arc;
use std::time::Duration;

use container_spec::image::with_digest;
use container_spec::mount::Kind;
use container_spec::task::TaskOptions;
use controller_api::error::ApiError;
use controller_ca::node_client::Destination;
use controller_core::image::distribution;
use controller_core::spec::image::CLUSTER;
use controller_core::spec::{is_digest, registry};
use controller_core::{ImageSource, Node, Service, ServiceId, ServiceSpec};
use proto::v1;
use tokio::time::timeout;

use crate::candidates::{NODES, candidates};
use crate::{Context, grant, login};

/// For all of it: the person waits.
const TIMEOUT: Duration = Duration::from_secs(6);
/// The first generation of controllers that keeps the architectures of images.
const ARCHITECTURES_GENERATION: u32 = 11;

/// A specification whose image is to be looked up.
#[derive(Debug)]
pub struct Asked<'a> {
    /// The service it is of.
    pub service: ServiceId,
    /// The specification. It gets the architectures of its image.
    pub wanted: &'a mut ServiceSpec,
    /// The service as it is, if it exists.
    pub before: Option<&'a Service>,
    /// New credentials for the registry.
    pub auth: Option<v1::RegistryAuth>,
    /// When it is looked up.
    pub lookup: Lookup,
}

/// When a registry is asked what an image's name stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lookup {
    /// If the name is new.
    New,
    /// Also if it is the same: the person asks what it stands for by now.
    Again,
    /// Not at all.
    Never,
}

/// Why an image's name has no digest.
#[derive(Debug)]
pub struct Unresolved {
    /// For the user.
    pub reason: String,
    cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The registry is down.
    Outage,
    /// Neither the registry nor the node that asked has the image.
    Missing,
    Other,
}

impl From<String> for Unresolved {
    fn from(reason: String) -> Self {
        Self { reason, cause: Cause::Other }
    }
}

/// Looks the image up if its name is new, checks it against the trust rules, and encrypts credentials. Answers also what
/// the person should know.
///
/// # Errors
/// When the credentials are not for this image, it breaks a rule, or the cluster's registry does not have it.
pub async fn source(context: &Context, asked: Asked<'_>) -> Result<(ImageSource, Vec<String>), ApiError> {
    let Asked { service, wanted, before, auth, lookup } = asked;
    let state = context.store.state();
    let image = &wanted.container.image.clone();
    let login = auth.as_ref().map(|auth| login::seal(&context.ca, &service, wanted, auth));
    let login = login.transpose()?;
    let auth = match &login {
        Some(login) => auth.filter(|_| login.secret.is_some()),
        None => before.and_then(|before| login::kept(&context.ca, before, image)),
    };
    let same = before.filter(|before| before.template.container.image == *image);
    let known = same.and_then(|before| before.template.digest.as_deref());
    let is_known = same.is_some() && (known.is_some() || login.is_none());
    let is_pinned = image.contains('@');
    let is_hosted = state.registry().hosts(image);
    if is_hosted && same.is_none() && state.registry().resolve(image).is_none() {
        let near = "; push it first, or see `ctl registry ls`".to_owned();
        return Err(ApiError::NotFound { kind: "image", name: image.clone(), near });
    }
    // New architectures replace the tasks, so a service learns them only when that happens anyway.
    let stays = same.filter(|before| before.spec.force == wanted.force);
    let may_ask = lookup != Lookup::Never || is_hosted;
    let needs_lookup =
        if is_pinned { stays.is_none() } else { may_ask && (!is_known || lookup == Lookup::Again) };
    let mut digest = None;
    let mut warnings = Vec::new();
    if needs_lookup {
        let known_digest = stays.and(known).unwrap_or_default();
        match resolve(context, wanted, auth.clone(), known_digest).await {
            Ok(Some(found)) => {
                let is_new = found.digest != known_digest
                    && (known != Some(&found.digest) || !found.architectures.is_empty());
                if is_new && state.generation() >= ARCHITECTURES_GENERATION {
                    wanted.container.set_architectures(&found.architectures);
                }
                // With a digest here, tasks get the image from other nodes. One that a user merely names is not enough.
                let is_shown = found.confirmed || distribution::public_twin(&state, image).is_some();
                digest = (!is_pinned || is_shown && same.is_none()).then_some(found.digest);
            }
            Err(failure) if failure.cause == Cause::Missing => {
                if known.is_none() {
                    warnings.push(format!(
                        "its registry has no image {image}; tasks start only on a node that has it already"
                    ));
                }
            }
            Err(failure) if !is_pinned => {
                if let Some(twin) = distribution::public_twin(&state, image)
                    .filter(|_| failure.cause == Cause::Outage && same.is_none())
                {
                    wanted.container.architectures.clone_from(&twin.container.architectures);
                    digest.clone_from(&twin.digest);
                }
                warnings.push(unresolved(image, &failure.reason, known.or(digest.as_deref())));
            }
            Ok(None) | Err(_) => {}
        }
    }
    if lookup != Lookup::Never {
        Box::pin(pin_mounts(context, wanted, before)).await;
    }
    // A change of scale does not wait for a registry.
    if needs_lookup || same.is_none_or(|before| before.spec.options != wanted.options) {
        let image = with_digest(image, digest.as_deref().or(known));
        warnings.extend(crate::trust::admit(context, wanted, &image, auth, before).await?);
    }
    Ok((ImageSource { digest, login }, warnings))
}

/// Adds the digest to mounted images that the trust rules refuse without one. Those rules judge the result.
async fn pin_mounts(context: &Context, wanted: &mut ServiceSpec, before: Option<&Service>) {
    let state = context.store.state();
    let policy = state.trust_policy();
    let needs_digest = |image: &String| {
        let mut rules = policy.rule_for(image).into_iter().chain(policy.local_rule());
        !image.contains('@')
            && rules.any(|rule| !rule.warn && !rule.accepts(&[]))
            && !before.is_some_and(|before| before.spec.options.mounted_images().any(|had| had == image))
    };
    if !wanted.options.mounted_images().any(needs_digest) {
        return;
    }
    let mut options = TaskOptions::clone(&wanted.options);
    let mut asked = wanted.clone();
    for mount in
        options.mounts.iter_mut().filter(|mount| mount.kind == Kind::Image && needs_digest(&mount.source))
    {
        asked.container.image.clone_from(&mount.source);
        let Ok(Some(found)) = resolve(context, &asked, None, "").await else { break };
        mount.source = with_digest(&mount.source, Some(&found.digest));
    }
    wanted.options = options.into();
}

fn unresolved(image: &str, reason: &str, known: Option<&str>) -> String {
    let effect = match known {
        Some(digest) => format!("the service keeps using {digest}"),
        None => "each node pulls it by tag, so tasks may run different versions".to_owned(),
    };
    format!("cannot resolve {image} to a digest: {reason}; {effect}")
}

/// Asks for the digest of an image, with these credentials or the node's own. `None`: there is none, and nothing to say
/// about it.
pub async fn resolve(
    context: &Context,
    wanted: &ServiceSpec,
    auth: Option<v1::RegistryAuth>,
    known_digest: &str,
) -> Result<Option<v1::ResolveImageResponse>, Unresolved> {
    let state = context.store.state();
    let image = &wanted.container.image;
    let hosted = state.registry().resolve(image);
    let request = v1::ResolveImageRequest {
        image: with_digest(image, hosted),
        auth: grant::login_for(&context.ca, &state, image).or(auth),
        known_digest: known_digest.to_owned(),
    };
    let nodes = candidates(&state, wanted);
    let answer = timeout(TIMEOUT, ask(context, &nodes, &request)).await;
    if let Some(digest) = hosted {
        // The node only adds the architectures.
        let found = answer.ok().and_then(Result::ok).unwrap_or_default();
        return Ok(Some(v1::ResolveImageResponse { digest: digest.to_owned(), confirmed: true, ..found }));
    }
    let reason = format!("its registry did not answer within {} s", TIMEOUT.as_secs());
    let answer = answer.map_err(|_| Unresolved { reason, cause: Cause::Outage })??;
    match answer.digest.as_str() {
        "" if answer.not_found && !answer.here => {
            Err(Unresolved { reason: "its registry does not have the tag".to_owned(), cause: Cause::Missing })
        }
        // One node has nobody to differ from.
        "" if answer.reason.is_empty() || answer.here && nodes.len() == 1 => Ok(None),
        "" if answer.unavailable => Err(Unresolved { reason: answer.reason, cause: Cause::Outage }),
        "" => Err(answer.reason.into()),
        digest if is_digest(digest) => Ok(Some(answer)),
        _ => Err("a node returned an invalid digest".to_owned().into()),
    }
}

/// The answer of the first node that can be asked, else why none can.
async fn ask(
    context: &Context,
    nodes: &[Arc<Node>],
    request: &v1::ResolveImageRequest,
) -> Result<v1::ResolveImageResponse, String> {
    let mut why = "no eligible node is ready".to_owned();
    for node in nodes.iter().take(NODES) {
        let mut client = match context.nodes.node(&Destination::of(node)) {
            Ok(client) => client,
            Err(error) => {
                why = error.to_string();
                continue;
            }
        };
        match client.resolve_image(request.clone()).await {
            // The next holder may have it.
            Ok(answer)
                if registry(&request.image) == CLUSTER && answer.get_ref().architectures.is_empty() => {}
            Ok(answer) => return Ok(answer.into_inner()),
            Err(status) => {
                why = format!("node {} could not query the registry: {}", node.name, status.message());
            }
        }
    }
    Err(why)
}
