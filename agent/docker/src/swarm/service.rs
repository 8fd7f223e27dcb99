//! `/services`.

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use proto::v1::update_status::State as Update;
use proto::v1::{self, service_spec::Mode};
use serde_json::{Value, json};

use super::cluster::{Cluster, call};
use super::spec::{self, Names};
use super::{Parts, admits, check_version, object, version};
use crate::container::rfc3339;
use crate::credentials;
use crate::error::ApiError;
use crate::query::{Filters, Params, flag, text};

const MODES: [(&str, Mode); 4] = [
    ("replicated", Mode::Replicated),
    ("global", Mode::Global),
    ("replicated-job", Mode::ReplicatedJob),
    ("global-job", Mode::GlobalJob),
];

/// `GET /services`.
pub(super) async fn list(State(parts): State<Parts>, params: Params) -> Result<Json<Value>, ApiError> {
    let filters = Filters::of(&params, &["id", "label", "mode", "name", "runtime"], &[])?;
    let mut services = parts.cluster.services().await?;
    services.retain(|service| {
        service.spec.as_ref().is_some_and(|spec| {
            admits(&filters, &service.id, &spec.name, &spec.labels)
                && filters.admits("mode", |mode| mode == spec::word(&MODES, spec.mode()))
                && filters.admits("runtime", |runtime| runtime == "container")
        })
    });
    let names = Names::of(&parts, &services).await?;
    let row = |service: &v1::Service| {
        let mut row = shown(service, &names);
        if flag(&params, "status") {
            let v1::Service { running, wanted, completed, .. } = service;
            let desired = match &service.spec {
                Some(spec) if spec.mode() == Mode::GlobalJob => wanted.saturating_sub(*completed),
                Some(spec) if spec.max_concurrent > 0 => spec.max_concurrent.min(*wanted),
                _ => *wanted,
            };
            row["ServiceStatus"] =
                json!({ "RunningTasks": running, "DesiredTasks": desired, "CompletedTasks": completed });
        }
        row
    };
    Ok(Json(services.iter().map(row).collect()))
}

/// A service by name, id or the beginning of an id.
pub(super) async fn find(cluster: &Cluster, name: &str) -> Result<v1::Service, ApiError> {
    let all = match call!(cluster, control.get_service(v1::GetServiceRequest { service: name.to_owned() })) {
        Err(error) if error.is_missing() => cluster.services().await?,
        found => Vec::from_iter(found?.service),
    };
    super::find("service", name, all, |one| (&one.id, one.spec.as_ref().map_or("", |spec| &spec.name)))
}

/// `GET /services/{name}`.
pub(super) async fn inspect(
    State(parts): State<Parts>,
    Path(name): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let service = find(&parts.cluster, &name).await?;
    let request = v1::ListRevisionsRequest { service: service.id.clone() };
    let revisions = call!(parts.cluster, steer.list_revisions(request))?.revisions;
    // The one that a rollback returns to.
    let previous = revisions.into_iter().find(|one| !one.is_current && !one.has_failed).map(|revision| {
        let v1::Revision { container, ports, networks, options, image_digest, .. } = revision;
        let spec = v1::ServiceSpec {
            container,
            ports,
            networks,
            options,
            ..service.spec.clone().unwrap_or_default()
        };
        v1::Service { spec: Some(spec), image_digest, ..v1::Service::default() }
    });
    let both: Vec<v1::Service> = previous.iter().chain([&service]).cloned().collect();
    let names = Names::of(&parts, &both).await?;
    let mut answer = shown(&service, &names);
    if let Some(v1::Service { spec: Some(spec), image_digest, .. }) = previous {
        answer["PreviousSpec"] = json!(spec::show(&spec, &image_digest, &names));
    }
    Ok(Json(answer))
}

fn shown(service: &v1::Service, names: &Names) -> Value {
    let ours = service.spec.clone().unwrap_or_default();
    let mut spec = spec::show(&ours, &service.image_digest, names);
    spec::add_label(&mut spec, &ours, names);
    let address =
        |held: &v1::NetworkAddress| json!({ "NetworkID": held.network_id, "Addr": names.with_prefix(held) });
    let addresses: Vec<Value> = service.addresses.iter().map(address).collect();
    let job = json!({
        "JobIteration": { "Index": service.spec_version },
        "LastExecution": rfc3339(service.updated_at_ms),
    });
    let fields = json!({
        "Endpoint": { "Spec": spec.endpoint_spec, "Ports": spec.endpoint_spec.ports, "VirtualIPs": addresses },
        "Spec": spec,
        "UpdateStatus": update_status(service).filter(|_| !spec::is_job(ours.mode())),
        "JobStatus": spec::is_job(ours.mode()).then_some(job),
    });
    object(&service.id, service.version, (service.created_at_ms, service.updated_at_ms), fields)
}

fn update_status(service: &v1::Service) -> Option<Value> {
    let status = service.update_status.as_ref()?;
    // Swarm forgets a finished update at the next change. Its client would take it for the end of that change.
    let is_outdated = status.completed_at_ms < service.updated_at_ms;
    let (state, message) = match status.state() {
        Update::None => return None,
        Update::Completed | Update::RolledBack if is_outdated => return None,
        Update::Updating => ("updating", "update in progress"),
        Update::Completed => ("completed", "update completed"),
        Update::Paused => ("paused", "update paused"),
        Update::RollingBack => ("rollback_started", "rollback in progress"),
        Update::RolledBack => ("rollback_completed", "rollback completed"),
    };
    let mut shown = json!({
        "State": state,
        "StartedAt": rfc3339(status.started_at_ms),
        "Message": if status.message.is_empty() { message } else { &status.message },
    });
    if status.completed_at_ms > 0 {
        shown["CompletedAt"] = rfc3339(status.completed_at_ms).into();
    }
    Some(shown)
}

/// What a client asks for, in the cluster's terms.
struct Wanted {
    spec: v1::ServiceSpec,
    auth: Option<v1::RegistryAuth>,
    warnings: Vec<String>,
}

async fn wanted(
    parts: &Parts,
    headers: &HeaderMap,
    bytes: &[u8],
    before: Option<&v1::Service>,
) -> Result<Wanted, ApiError> {
    let (asked, mut warnings) = spec::parse(bytes)?;
    let names = Names::of(parts, before.map(std::slice::from_ref).unwrap_or_default()).await?;
    let mut spec = spec::read(&asked, before, &names)?;
    if spec.ports.iter().any(|port| port.published == 0) {
        spec::choose_ports(&mut spec, before, &parts.cluster.services().await?)?;
    }
    warnings.extend(spec::placement_warnings(&asked, &parts.cluster.nodes().await?));
    let image = spec.container.as_ref().and_then(|container| container.image.parse().ok());
    let auth = image.and_then(|image| credentials::for_cluster(headers, &image));
    Ok(Wanted { spec, auth, warnings })
}

/// `POST /services/create`. As with Swarm, pinning the image to a digest is the client's job.
pub(super) async fn create(
    State(parts): State<Parts>,
    headers: HeaderMap,
    bytes: Bytes,
) -> Result<(StatusCode, Json<Value>), ApiError> {
    let Wanted { mut spec, auth, mut warnings } = wanted(&parts, &headers, &bytes, None).await?;
    if spec.name.is_empty() {
        spec.name = format!("service-{:x}", jiff::Timestamp::now().as_microsecond());
    }
    let request = v1::CreateServiceRequest { spec: Some(spec), auth, no_resolve_image: true };
    let made = call!(parts.cluster, control.create_service(request))?;
    warnings.extend(made.warnings);
    let answer = json!({ "ID": made.service.unwrap_or_default().id, "Warnings": warnings });
    Ok((StatusCode::CREATED, Json(answer)))
}

/// `POST /services/{name}/update`, which is also how a rollback is asked for.
pub(super) async fn update(
    State(parts): State<Parts>,
    Path(name): Path<String>,
    params: Params,
    headers: HeaderMap,
    bytes: Bytes,
) -> Result<Json<Value>, ApiError> {
    let before = find(&parts.cluster, &name).await?;
    check_version(&format!("service {name}"), version(&params)?, before.version)?;
    match text(&params, "rollback").unwrap_or_default() {
        "" | "none" => {}
        "previous" => {
            let request = v1::RollBackServiceRequest { service: before.id, to: 0 };
            call!(parts.cluster, steer.roll_back_service(request))?;
            return Ok(Json(json!({ "Warnings": null })));
        }
        other => return Err(ApiError::BadRequest(format!("invalid rollback {other:?}: expected previous"))),
    }
    let Wanted { spec, auth, mut warnings } = wanted(&parts, &headers, &bytes, Some(&before)).await?;
    let request = v1::UpdateServiceRequest {
        service: before.id,
        version: before.version,
        spec: Some(spec),
        auth,
        resolve_image: false,
        no_resolve_image: true,
    };
    warnings.extend(call!(parts.cluster, control.update_service(request))?.warnings);
    Ok(Json(json!({ "Warnings": warnings })))
}

/// `DELETE /services/{name}`.
pub(super) async fn remove(
    State(cluster): State<Cluster>,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    let request = v1::RemoveServiceRequest { service: find(&cluster, &name).await?.id, unless_it_ran: false };
    call!(cluster, control.remove_service(request))?;
    Ok(StatusCode::OK)
}
