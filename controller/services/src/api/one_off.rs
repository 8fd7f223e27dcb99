//! Creates the job of a one-off command; `controller_core::one_off` decides what it is and where it runs.
//!
//! It is requested as a service without an image, whose container label [`container_spec::task::ONE_OFF_LABEL`] names the origin. Controllers
//! that do not know one-off commands refuse that request.

use std::collections::BTreeMap;
use std::time::Duration;

use container_spec::task::{self, SLOT_LABEL};
use controller_api::error::ApiError;
use controller_api::{convert, find};
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_base::telemetry::current_traceparent;
use controller_ca::node_client::Destination;
use controller_core::one_off::{self, Overrides, Place};
use controller_core::spec::container;
use controller_core::{Command, ImageSource, Login, Service, ServiceId, ServiceSpec, State};
use controller_registry::login;
use controller_volumes::api::data;
use proto::v1;
use proto::v1::volumes_client::VolumesClient;
use tokio::time::timeout;

use crate::Context;

/// How long a node may take to describe a volume.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The name or ID of the origin, if this is a request for a one-off command.
pub(super) fn requested_origin(spec: &v1::ServiceSpec) -> Option<&str> {
    spec.container.as_ref()?.labels.get(task::ONE_OFF_LABEL).map(String::as_str)
}

/// Creates the job and returns its ID.
pub(super) async fn create(
    context: &Context,
    caller: &Caller,
    origin: &str,
    request: &v1::ServiceSpec,
) -> Result<ServiceId, ApiError> {
    let state = context.store.state();
    let origin = find::service(&state, origin)?;
    let id = context.ids.service();
    check_user(&state, caller, origin, &id)?;
    let overrides = overrides(origin, request)?;
    let place = one_off::place(&state, origin, &overrides.container)
        .map_err(|error| ApiError::Precondition(error.into()))?;
    let mut job = one_off::spec(origin, &id, &overrides, place);
    // Before the stack's settings are added: the origin's tasks have those without anybody asking for them.
    super::service::authorize(context, &state, caller, &job, None).await?;
    one_off::add_stack_settings(&state, &mut job, slot_volumes(context, &state, origin, place).await?);

    let mut spec = convert::service_spec(&state, Some(convert::spec_to_wire(&job)), None)?;
    if spec.container.exact_roles {
        // Legacy constraints of the origin keep their meaning.
        spec.container.choose_role_rules(Some(&origin.spec.container));
    }
    spec.container.architectures.clone_from(&origin.spec.container.architectures);
    data::check_agents(&state, &spec)?;
    data::locate(&context.volumes, &state, &spec).await?;
    let source = ImageSource { digest: origin.template.digest.clone(), login: login(context, origin, &id)? };
    let command = Command::CreateService { id, spec, source, trace: current_traceparent(), at: clock() };
    context.store.propose_as(caller, command).await?;
    Ok(id)
}

/// Refuses any change of a one-off job but that of its labels: it would stop the command, which never runs again.
pub(super) fn check_update(before: &ServiceSpec, wanted: &ServiceSpec) -> Result<(), ApiError> {
    let is_same = || ServiceSpec { labels: before.labels.clone(), ..wanted.clone() } == *before;
    if !container::is_one_off(&before.container) || is_same() {
        return Ok(());
    }
    Err(ApiError::Precondition(format!(
        "service {} is a one-off command and cannot be changed; start another one with `ctl service run`",
        before.name
    )))
}

/// The job gets the origin's secrets and registry login, so it takes the right to change the origin.
fn check_user(state: &State, caller: &Caller, origin: &Service, id: &ServiceId) -> Result<(), ApiError> {
    let Some(user) = caller.user(state) else { return Ok(()) };
    let origin = &origin.spec.name;
    if user.has_service(origin) && user.has_service(&one_off::name(origin, id)) {
        return Ok(());
    }
    Err(ApiError::Denied(format!(
        "user {} may not run commands of service {origin}; that takes the right to change the services {origin} and \
         {origin}-run-*",
        user.name
    )))
}

fn overrides(origin: &Service, request: &v1::ServiceSpec) -> Result<Overrides, ApiError> {
    if container::is_one_off(&origin.spec.container) {
        let name = &origin.spec.name;
        return Err(ApiError::Precondition(format!("service {name} is a one-off command itself")));
    }
    let mut container = convert::container_from_wire(request.container.clone().unwrap_or_default())?;
    container.choose_role_rules(None);
    if !container.image.is_empty() {
        let label = task::ONE_OFF_LABEL;
        return Err(ApiError::Precondition(format!(
            "the container label {label} is reserved for `ctl service run`; remove it"
        )));
    }
    let options = request.options.as_ref();
    Ok(Overrides {
        container,
        terminal: options.is_some_and(|options| options.terminal),
        stdin: options.is_some_and(|options| options.stdin),
    })
}

/// The origin's registry credentials, encrypted for the job.
fn login(context: &Context, origin: &Service, id: &ServiceId) -> Result<Option<Login>, ApiError> {
    let image = &origin.spec.container.image;
    let sealed = origin.login_for(&origin.template);
    let auth = sealed.and_then(|sealed| login::open(&context.ca, &origin.id, image, sealed));
    auth.map(|auth| login::seal(&context.ca, id, &origin.spec, &auth)).transpose()
}

/// The anonymous volumes of the origin's slot, by target. Only their node knows the targets.
async fn slot_volumes(
    context: &Context,
    state: &State,
    origin: &Service,
    place: Place,
) -> Result<BTreeMap<String, String>, ApiError> {
    let Some(node) = place.node.and_then(|id| state.node(&id)) else { return Ok(BTreeMap::new()) };
    let mut volumes = Vec::new();
    for name in one_off::slot_volumes(state, origin, place.slot) {
        let failed = |why: &str| {
            ApiError::Precondition(format!("cannot look up volume {name} on node {}: {why}", node.name))
        };
        let mut client = VolumesClient::new(context.nodes.channel(&Destination::of(node))?);
        let answer = timeout(TIMEOUT, client.get_volume(v1::GetVolumeRequest { name: name.clone() })).await;
        let answer = answer.map_err(|_| failed("it does not answer"))?;
        let volume =
            answer.map_err(|status| failed(status.message()))?.into_inner().volume.unwrap_or_default();
        let label = volume.labels.get(SLOT_LABEL).and_then(|label| label.split_once(':'));
        let (_, target) = label.ok_or_else(|| failed("it belongs to no slot"))?;
        volumes.push((volume.created_at_ms, target.to_owned(), volume.name));
    }
    // Of several volumes for one target, agents mount the newest.
    volumes.sort();
    Ok(volumes.into_iter().map(|(_, target, name)| (target, name)).collect())
}
