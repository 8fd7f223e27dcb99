//! What the image of a service stands for: a node that may run the service asks the registry, once, before the service
//! is written, so that all its tasks run the same. It must not stop anybody that a registry is out of reach: the
//! service then goes without a digest, and the person is told what that means. The answer also names the image's
//! architectures, so that its tasks go only to nodes that run them.

use std::sync::Arc;
use std::time::Duration;

use controller_core::peers::CLUSTER;
use controller_core::spec::{is_digest, registry};
use controller_core::{
    ImageSource, Node, Service, ServiceId, ServiceSpec, State, TaskSpec, images, schedule,
};
use proto::v1;
use tokio::time::timeout;

use crate::context::Context;
use crate::error::ApiError;
use crate::node_client::Destination;
use crate::registry_login;

/// For all of it: the person waits.
const TIMEOUT: Duration = Duration::from_secs(6);
/// Nodes that are tried when one cannot be asked.
const NODES: usize = 3;
/// The first generation of controllers that keeps the architectures of images.
const ARCHITECTURES_GENERATION: u32 = 11;

/// A specification whose image is to be looked up.
#[derive(Debug)]
pub(super) struct Asked<'a> {
    /// The service it is of.
    pub(super) service: ServiceId,
    /// The specification. It gets the architectures of its image.
    pub(super) wanted: &'a mut ServiceSpec,
    /// The service as it is, if it exists.
    pub(super) before: Option<&'a Service>,
    /// New credentials for the registry.
    pub(super) auth: Option<v1::RegistryAuth>,
    /// When it is looked up.
    pub(super) lookup: Lookup,
}

/// When a registry is asked what an image's name stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lookup {
    /// If the name is new.
    New,
    /// Also if it is the same: the person asks what it stands for by now.
    Again,
    /// Not at all.
    Never,
}

/// Looks the image up if its name is new, and encrypts credentials. Answers also what the person should know.
///
/// # Errors
/// When the credentials are not for this image.
pub(super) async fn source(
    context: &Context,
    asked: Asked<'_>,
) -> Result<(ImageSource, Vec<String>), ApiError> {
    let Asked { service, wanted, before, auth, lookup } = asked;
    let image = &wanted.container.image.clone();
    let login = auth.as_ref().map(|auth| registry_login::seal(&context.ca, &service, wanted, auth));
    let login = login.transpose()?;
    let same = before.filter(|before| before.template.container.image == *image);
    let known = same.and_then(|before| before.template.digest.as_deref());
    let is_known = same.is_some() && (known.is_some() || login.is_none());
    let is_pinned = image.contains('@');
    // New architectures replace the tasks, so a service learns them only when that happens anyway.
    let stays = same.filter(|before| before.spec.force == wanted.force);
    let needs_digest = !is_pinned && lookup != Lookup::Never && (!is_known || lookup == Lookup::Again);
    if !needs_digest && (!is_pinned || stays.is_some()) {
        return Ok((ImageSource { digest: None, login }, Vec::new()));
    }
    let kept = || registry_login::open(&context.ca, &service, image, before?.logins.get(registry(image))?);
    let auth = match &login {
        Some(login) => auth.filter(|_| login.secret.is_some()),
        None => kept(),
    };
    let known_digest = stays.and(known).unwrap_or_default().to_owned();
    let request = v1::ResolveImageRequest { image: image.clone(), auth, known_digest };
    let (digest, warning) = match resolve(context, wanted, &request).await {
        Ok(Some(found)) => {
            let is_new = found.digest != request.known_digest
                && (known != Some(&found.digest) || !found.architectures.is_empty());
            if is_new && context.store.state().generation() >= ARCHITECTURES_GENERATION {
                wanted.container.set_architectures(&found.architectures);
            }
            (Some(found.digest).filter(|_| !is_pinned), None)
        }
        Ok(None) => (None, None),
        Err(reason) => (None, (!is_pinned).then(|| unresolved(image, &reason, known))),
    };
    Ok((ImageSource { digest, login }, warning.into_iter().collect()))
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
async fn resolve(
    context: &Context,
    wanted: &ServiceSpec,
    request: &v1::ResolveImageRequest,
) -> Result<Option<v1::ResolveImageResponse>, String> {
    let nodes = candidates(&context.store.state(), wanted);
    let Ok(answer) = timeout(TIMEOUT, ask(context, &nodes, request)).await else {
        return Err(format!("its registry did not answer within {} s", TIMEOUT.as_secs()));
    };
    let answer = answer?;
    if !answer.digest.is_empty() {
        return if is_digest(&answer.digest) {
            Ok(Some(answer))
        } else {
            Err("a node returned an invalid digest".into())
        };
    }
    // Whether an image is missing the tasks will say; and one node has nobody to differ from.
    if answer.reason.is_empty() || answer.here && nodes.len() == 1 { Ok(None) } else { Err(answer.reason) }
}

/// The nodes to ask: first the one that will have to fetch the image, so that credentials go no further. Only the
/// holders of a distributed image have all its variants.
fn candidates(state: &State, wanted: &ServiceSpec) -> Vec<Arc<Node>> {
    if registry(&wanted.container.image) == CLUSTER {
        return images::holders_first(state).into_iter().cloned().collect();
    }
    let mut spec = TaskSpec { container: wanted.container.clone(), ..TaskSpec::default() };
    spec.container.architectures.clear();
    schedule::candidates(state, &spec).iter().filter_map(|node| state.node(node).cloned()).collect()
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
