//! What a named volume really is. A node may have it as a folder of its host, or as another team's data, and a mount
//! that only names it says neither.

use std::time::Duration;

use container_spec::mount::backing;
use controller_api::access::{self, named_volumes};
use controller_api::error::ApiError;
use controller_api::host_access;
use controller_base::caller::Caller;
use controller_ca::node_client::Destination;
use controller_core::access::{Action, Kind, Object, may, rule};
use controller_core::{Node, STACK_LABEL, ServiceSpec, State, User, UserRole};
use futures::StreamExt as _;
use proto::v1;
use proto::v1::volumes_client::VolumesClient;

use crate::Context;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_CONCURRENT_CALLS: usize = 64;
const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// Refuses services whose volumes, as the ready nodes have them or as other services declare them, need a rule that the
/// caller lacks.
pub async fn check<'a>(
    context: &Context,
    state: &'a State,
    caller: &Caller,
    mut specs: Vec<&'a ServiceSpec>,
) -> Result<(), ApiError> {
    let Some(user) = caller.user(state).filter(|user| user.role < UserRole::Admin) else { return Ok(()) };
    specs.extend(specs.clone().into_iter().flat_map(|spec| access::hooked_services(state, spec)));
    let mounted: Vec<_> =
        specs.iter().flat_map(|spec| named_volumes(spec).map(move |(name, _)| (*spec, name))).collect();
    if mounted.is_empty() {
        return Ok(());
    }
    let check_all = |volumes: &[v1::Volume]| {
        mounted.iter().try_for_each(|(spec, name)| {
            let meant = volumes.iter().filter(|volume| may_be_equal(name, &volume.name));
            access::require_rules(
                user,
                &Object::service(spec),
                meant.filter_map(|volume| missing_rule(state, user, volume)),
            )
        })
    };
    check_all(&declared(state))?;

    let has_new = mounted.iter().any(|(spec, name)| {
        state
            .service_by_name(&spec.name)
            .is_none_or(|old| named_volumes(&old.spec).all(|(had, _)| had != *name))
    });
    let calls: Vec<_> = state
        .nodes()
        .filter(|node| node.is_ready())
        .map(|node| async move { (node, list(context, node).await) })
        .collect();
    let mut answers = futures::stream::iter(calls).buffer_unordered(MAX_CONCURRENT_CALLS);
    while let Some((node, volumes)) = answers.next().await {
        // Operators of the whole cluster could always deploy while a node cannot be asked.
        if volumes.is_none() && has_new && user.stacks.is_some() {
            return Err(ApiError::Dial(
                format!(
                    "node {} does not say which volumes it has; try again, or see `ctl status`",
                    node.name
                )
                .into(),
            ));
        }
        check_all(&volumes.unwrap_or_default())?;
    }
    Ok(())
}

async fn list(context: &Context, node: &Node) -> Option<Vec<v1::Volume>> {
    let mut client = VolumesClient::new(context.nodes.channel(&Destination::of(node)).ok()?)
        .max_decoding_message_size(MAX_MESSAGE_BYTES);
    Some(
        tokio::time::timeout(TIMEOUT, client.list_volumes(v1::ListVolumesRequest {}))
            .await
            .ok()?
            .ok()?
            .into_inner()
            .volumes,
    )
}

/// The volumes with options that nodes will create when they get a task.
fn declared(state: &State) -> Vec<v1::Volume> {
    let mounts = state.services().flat_map(|service| named_volumes(&service.spec));
    let with_options = mounts.filter(|(_, mount)| !mount.volume.options.is_empty());
    with_options
        .map(|(name, mount)| v1::Volume {
            name,
            options: mount.volume.options.clone().into_iter().collect(),
            ..v1::Volume::default()
        })
        .collect()
}

fn missing_rule(state: &State, user: &User, volume: &v1::Volume) -> Option<String> {
    let option = |key: &str| volume.options.get(key);
    let of_host = backing::is_of_host(option)
        .then(|| host_access::of_local_volume(option))
        .filter(|asked| rule::find(user, asked).is_none());

    // The label counts only for a volume whose owner the cluster does not know.
    if user.stacks.is_none() || state.volume(&volume.name).is_some() {
        return of_host;
    }
    let label = volume.labels.get(STACK_LABEL);
    let labelled = label.map(|stack| Object { kind: Kind::Volume, name: &volume.name, stack });
    labelled.filter(|object| !may(user, Action::Use, object)).map(|object| object.rule()).or(of_host)
}

/// Whether a name with placeholders can come to be this one. The ID of a new task is in no existing name.
fn may_be_equal(template: &str, name: &str) -> bool {
    match template.split_once("{{").zip(template.rsplit_once("}}")) {
        Some(_) if template.contains(".Task.ID") || template.contains(".Task.Name") => false,
        Some(((prefix, _), (_, suffix))) => name.starts_with(prefix) && name.ends_with(suffix),
        None => template == name,
    }
}
