//! Services: what a person writes is checked, proposed, and read back once it is committed.

use controller_api::error::ApiError;
use controller_api::{access, convert, find, redact};
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_base::telemetry::current_traceparent;
use controller_core::access::{Action, Object};
use controller_core::{Command, Event, Service, ServiceId, ServiceSpec, State, has_worked, routes};
use controller_registry::resolve::{self, Lookup};
use controller_routes::check;
use controller_volumes::api::{data, reach};
use proto::v1;

use super::one_off;
use crate::Context;

/// Handles `Control/CreateService`.
pub async fn create(
    context: &Context,
    caller: &Caller,
    request: v1::CreateServiceRequest,
) -> Result<v1::CreateServiceResponse, ApiError> {
    if let Some(spec) = &request.spec
        && let Some(origin) = one_off::requested_origin(spec)
    {
        let id = one_off::create(context, caller, origin, spec).await?;
        return Ok(v1::CreateServiceResponse { service: Some(read(context, &id)?), warnings: Vec::new() });
    }
    let state = context.store.state();
    let mut spec = convert::service_spec(&state, request.spec, None)?;
    authorize(context, &state, caller, &spec, None).await?;
    check_namespaces(&spec, None)?;
    data::check_agents(&state, &spec)?;
    check::check(&context.ca, &state, &state, &spec)?;
    let id = context.ids.service();
    let lookup = if request.no_resolve_image { Lookup::Never } else { Lookup::New };
    let asked = resolve::Asked { service: id, wanted: &mut spec, before: None, auth: request.auth, lookup };
    let (source, mut warnings) = resolve::source(&context.registry, asked).await?;
    access::check_image(&state, caller, &spec, source.digest.is_some())?;
    warnings.extend(port_warning(&context.store.state(), &spec));
    warnings.extend(start_first_warning(&state, &spec));
    warnings.extend(check::label_warning(&state, &spec));
    let command = Command::CreateService { id, spec, source, trace: current_traceparent(), at: clock() };
    propose(context, caller, command).await?;
    Ok(v1::CreateServiceResponse { service: Some(read(context, &id)?), warnings })
}

/// Handles `Control/UpdateService`.
pub async fn update(
    context: &Context,
    caller: &Caller,
    request: v1::UpdateServiceRequest,
) -> Result<v1::UpdateServiceResponse, ApiError> {
    let state = context.store.state();
    let before = find::service(&state, &request.service)?.clone();
    let id = before.id;
    // An image that is looked up again may be another one under the same name.
    let same = (!request.resolve_image).then_some(&before.spec);
    let mut spec = convert::service_spec(&state, request.spec, Some(&before.spec))?;
    authorize(context, &state, caller, &spec, same).await?;
    check_namespaces(&spec, Some(&before.spec))?;
    one_off::check_update(&before.spec, &spec)?;
    // A stale request has the replicas of an earlier step, and is refused as stale.
    let ignored = if request.version == before.version { check_replicas(&before.spec, &spec)? } else { None };
    data::check_agents(&state, &spec)?;
    check::check(&context.ca, &state, &state, &spec)?;
    let (auth, lookup) = match (request.no_resolve_image, request.resolve_image) {
        (true, _) => (request.auth, Lookup::Never),
        (false, true) => (request.auth, Lookup::Again),
        (false, false) => (request.auth, Lookup::New),
    };
    let asked = resolve::Asked { service: id, wanted: &mut spec, before: Some(&before), auth, lookup };
    let (source, mut warnings) = resolve::source(&context.registry, asked).await?;
    access::check_image(&state, caller, &spec, source.digest.is_some())?;
    warnings.extend(port_warning(&state, &spec));
    warnings.extend(ignored);
    // Scaling replaces no task.
    warnings.extend(start_first_warning(&state, &spec).filter(|_| spec.replicas == before.spec.replicas));
    let version = request.version;
    let trace = current_traceparent();
    let command = Command::UpdateService { id, version, spec, source, trace, at: clock() };
    propose(context, caller, command).await?;
    Ok(v1::UpdateServiceResponse { service: Some(read(context, &id)?), warnings })
}

/// Proposes a new or changed service. Locating its data records volumes for good, so the command is tried on a copy first.
async fn propose(context: &Context, caller: &Caller, command: Command) -> Result<(), ApiError> {
    if let Command::CreateService { spec, .. } | Command::UpdateService { spec, .. } = &command {
        let state = context.store.state();
        let trial =
            Command::By { user: caller.id().to_owned(), command: Box::new(command.clone()), at: clock() };
        let events = controller_core::apply(&mut state.clone(), &trial);
        // A refused command is proposed all the same, for the audit log.
        if !events.iter().any(|event| matches!(event, Event::Refused(_))) {
            data::locate(&context.volumes, &state, spec).await?;
        }
    }
    context.store.propose_as(caller, command).await?;
    Ok(())
}

/// Only a deploy puts services that share namespaces on one node.
fn check_namespaces(spec: &ServiceSpec, before: Option<&ServiceSpec>) -> Result<(), ApiError> {
    let had =
        |name: &String| before.is_some_and(|before| before.options.joined_services().any(|old| old == name));
    if spec.options.joined_services().all(had) {
        return Ok(());
    }
    let rule = "a service's task cannot join the network, PID or IPC namespace of another container; put both into a \
                Compose file, with service:NAME".to_owned();
    Err(controller_core::SpecError { field: "spec.options".to_owned(), rule }.into())
}

/// Refuses to scale an autoscaled service by hand. Among other changes, another number of replicas is only warned of.
fn check_replicas(before: &ServiceSpec, spec: &ServiceSpec) -> Result<Option<String>, ApiError> {
    let Some(policy) = spec.autoscale.as_ref().filter(|_| spec.replicas != before.replicas) else {
        return Ok(None);
    };
    let ServiceSpec { name, replicas, .. } = spec;
    let text = format!(
        "service {name} is autoscaled ({policy}), so its replicas cannot be set; change min and max, or:  ctl service \
         update --autoscale off --replicas {replicas} {name}"
    );
    let rest =
        ServiceSpec { replicas: before.replicas, docker_spec: before.docker_spec.clone(), ..spec.clone() };
    if rest == *before { Err(ApiError::Precondition(text)) } else { Ok(Some(text)) }
}

fn start_first_warning(state: &State, spec: &ServiceSpec) -> Option<String> {
    let is_overridden = data::overrides_start_first(state, spec, state.stack_of(&spec.container).is_some());
    let remedy = "--allow-overlap, or the container label roadstead.allow-overlap=true in Docker's commands";
    data::start_first_warning(&[&spec.name], remedy).filter(|_| is_overridden)
}

fn port_warning(state: &State, spec: &ServiceSpec) -> Option<String> {
    routes::port_warning(
        &[spec],
        state.services().map(|other| &other.spec).filter(|other| other.name != spec.name),
    )
}

/// Handles `Control/RemoveService`.
pub async fn remove(
    context: &Context,
    caller: &Caller,
    request: &v1::RemoveServiceRequest,
) -> Result<v1::RemoveServiceResponse, ApiError> {
    let state = context.store.state();
    let id = find::service(&state, &request.service)?.id;
    if request.unless_it_ran && has_worked(&state, &id, clock()) {
        return Err(ApiError::HasRun);
    }
    context.store.propose_as(caller, Command::RemoveService { id, at: clock() }).await?;
    Ok(v1::RemoveServiceResponse {})
}

/// Handles `Control/GetService`.
pub fn get(
    context: &Context,
    caller: &Caller,
    request: &v1::GetServiceRequest,
) -> Result<v1::GetServiceResponse, ApiError> {
    let state = context.store.state();
    let service = find::service(&state, &request.service)?;
    Ok(v1::GetServiceResponse { service: Some(shown(&state, caller, service)) })
}

/// Handles `Control/ListServices`.
pub fn list(context: &Context, caller: &Caller) -> v1::ListServicesResponse {
    let state = context.store.state();
    let mut services: Vec<_> = state.services().map(|service| shown(&state, caller, service)).collect();
    let name = |service: &v1::Service| service.spec.as_ref().map(|spec| spec.name.clone());
    services.sort_by_key(name);
    v1::ListServicesResponse { services }
}

/// As [`access::check_spec`], and asks the nodes what the service's volumes really are.
pub(super) async fn authorize(
    context: &Context,
    state: &State,
    caller: &Caller,
    spec: &ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), ApiError> {
    access::check_spec(state, caller, spec, before)?;
    if before.is_some_and(|before| access::runs_the_same(before, spec)) {
        return Ok(());
    }
    Box::pin(reach::check(&context.volumes, state, caller, vec![spec])).await
}

/// A service as this user may see it.
pub(super) fn shown(state: &State, caller: &Caller, service: &Service) -> v1::Service {
    let mut shown = convert::service(state, service, clock());
    if !caller.may(state, Action::ReadEnv, &Object::service(&service.spec)) {
        redact::service(&mut shown);
    }
    shown
}

/// Reads a service back after a write. It fails if the service was removed in between.
fn read(context: &Context, id: &ServiceId) -> Result<v1::Service, ApiError> {
    let state = context.store.state();
    let service = state.service(id).ok_or_else(|| ApiError::not_found("service", id.as_str()))?;
    Ok(convert::service(&state, service, clock()))
}
