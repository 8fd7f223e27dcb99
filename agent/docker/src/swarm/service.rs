//! `/services`.

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use container_spec::task::DOCKER_DEFAULTS_LABEL;
use proto::v1::update_status::State as Update;
use proto::v1::{self, service_spec::Mode};
use serde_json::{Value, json};

use super::lookup;
use super::object::{admits, check_version, object, version};
use super::spec::{self, Names};
use crate::cluster::{Cluster, call};
use crate::credentials;
use crate::error::ApiError;
use crate::query::{Filters, Params, flag, text};
use crate::state::Shared;
use crate::time::rfc3339;

const MODES: [(&str, Mode); 4] = [
    ("replicated", Mode::Replicated),
    ("global", Mode::Global),
    ("replicated-job", Mode::ReplicatedJob),
    ("global-job", Mode::GlobalJob),
];

/// `GET /services`.
pub(crate) async fn list(State(shared): State<Shared>, params: Params) -> Result<Json<Value>, ApiError> {
    let filters = Filters::of(&params, &["id", "label", "mode", "name", "runtime"])?;
    let mut services = shared.cluster().services().await?;
    services.retain(|service| {
        service.spec.as_ref().is_some_and(|spec| {
            admits(&filters, &service.id, &spec.name, &spec.labels)
                && filters.admits("mode", |mode| mode == spec::word(&MODES, spec.mode()))
                && filters.admits("runtime", |runtime| runtime == "container")
        })
    });
    let names = Names::of(&shared, &services).await?;
    let row = |service: &v1::Service| {
        let mut row = shown(service, &names, false);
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

/// `GET /services/{name}`.
pub(crate) async fn inspect(
    State(shared): State<Shared>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let mut service = lookup::service(shared.cluster(), &name).await?;
    if service.previous_spec.is_none() {
        // A rollback of a service that only `ctl` manages returns to this revision.
        let revisions = lookup::revisions(shared.cluster(), &service).await?;
        if let Some(revision) = revisions.into_iter().find(|one| !one.is_current && !one.has_failed) {
            service.previous_image_digest.clone_from(&revision.image_digest);
            service.previous_spec = Some(Box::new(spec::of_revision(&service, revision)));
        }
    }
    let names = Names::of(&shared, std::slice::from_ref(&service)).await?;
    Ok(Json(shown(&service, &names, flag(&params, "insertDefaults"))))
}

fn shown(service: &v1::Service, names: &Names, inserts_defaults: bool) -> Value {
    let ours = service.spec.clone().unwrap_or_default();
    let mut spec = spec::show(&ours, &service.image_digest, names);
    spec::add_label(&mut spec, &ours, names);
    if inserts_defaults {
        spec = spec::with_defaults(spec);
    }
    let previous = service.previous_spec.as_ref();
    let address =
        |held: &v1::NetworkAddress| json!({ "NetworkID": held.network_id, "Addr": names.with_prefix(held) });
    let addresses: Vec<Value> = service.addresses.iter().map(address).collect();
    let job = json!({
        "JobIteration": { "Index": service.spec_version },
        "LastExecution": rfc3339(service.updated_at_ms),
    });
    let fields = json!({
        "Endpoint": {
            "Spec": spec.endpoint_spec.clone().unwrap_or_default(),
            "Ports": spec::endpoint_ports(&ours),
            "VirtualIPs": addresses,
        },
        "Spec": spec,
        "PreviousSpec": previous.map(|previous| spec::show(previous, &service.previous_image_digest, names)),
        "UpdateStatus": update_status(service).filter(|_| !spec::is_job(ours.mode())),
        "JobStatus": spec::is_job(ours.mode()).then_some(job),
    });
    object(&service.id, service.version, service.created_at_ms, service.updated_at_ms, fields)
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
struct Requested {
    spec: v1::ServiceSpec,
    auth: Option<v1::RegistryAuth>,
    warnings: Vec<String>,
}

async fn requested(
    shared: &Shared,
    headers: &HeaderMap,
    bytes: &[u8],
    before: Option<&v1::Service>,
) -> Result<Requested, ApiError> {
    let (asked, mut warnings) = spec::parse(bytes)?;
    let names = Names::of(shared, before.map(std::slice::from_ref).unwrap_or_default()).await?;
    let mut spec = spec::read(&asked, before, &names)?;
    if spec.ports.iter().any(|port| port.published == 0) {
        spec::choose_ports(&mut spec, before, &shared.cluster().services().await?)?;
    }
    warnings.extend(spec::placement_warnings(&asked, &shared.cluster().nodes().await?));
    let image = spec.container.as_ref().and_then(|container| container.image.parse().ok());
    let auth = image.and_then(|image| credentials::for_cluster(headers, &image));
    Ok(Requested { spec, auth, warnings })
}

/// `POST /services/create`. As with Swarm, pinning the image to a digest is the client's job.
pub(crate) async fn create(
    State(shared): State<Shared>,
    headers: HeaderMap,
    bytes: Bytes,
) -> Result<(StatusCode, Json<Value>), ApiError> {
    let Requested { mut spec, auth, mut warnings } = requested(&shared, &headers, &bytes, None).await?;
    if spec.name.is_empty() {
        spec.name = format!("service-{:x}", jiff::Timestamp::now().as_microsecond());
    }
    if !shared.settings.no_new_privileges {
        let labels = &mut spec.container.get_or_insert_default().labels;
        labels.entry(DOCKER_DEFAULTS_LABEL.to_owned()).or_insert_with(|| "true".to_owned());
    }
    let request = v1::CreateServiceRequest { spec: Some(spec), auth, no_resolve_image: true };
    let made = call!(shared.cluster(), control.create_service(request))?;
    warnings.extend(made.warnings);
    let answer = json!({ "ID": made.service.unwrap_or_default().id, "Warnings": warnings });
    Ok((StatusCode::CREATED, Json(answer)))
}

/// `POST /services/{name}/update`, which is also how a rollback is asked for.
pub(crate) async fn update(
    State(shared): State<Shared>,
    Path(name): Path<String>,
    params: Params,
    headers: HeaderMap,
    bytes: Bytes,
) -> Result<Json<Value>, ApiError> {
    let before = lookup::service(shared.cluster(), &name).await?;
    check_version(&format!("service {name}"), version(&params)?, before.version)?;
    match text(&params, "rollback").unwrap_or_default() {
        "" | "none" => {}
        "previous" => {
            let restore_at_version = if before.previous_spec.is_some() { before.version } else { 0 };
            let request = v1::RollBackServiceRequest {
                roll_back_volumes: true,
                service: before.id,
                to: 0,
                restore_at_version,
            };
            call!(shared.cluster(), steer.roll_back_service(request))?;
            return Ok(Json(json!({ "Warnings": null })));
        }
        other => return Err(ApiError::BadRequest(format!("invalid rollback {other:?}: expected previous"))),
    }
    let Requested { spec, auth, mut warnings } = requested(&shared, &headers, &bytes, Some(&before)).await?;
    let request = v1::UpdateServiceRequest {
        service: before.id,
        version: before.version,
        spec: Some(spec),
        auth,
        resolve_image: false,
        no_resolve_image: true,
    };
    warnings.extend(call!(shared.cluster(), control.update_service(request))?.warnings);
    Ok(Json(json!({ "Warnings": warnings })))
}

/// `DELETE /services/{name}`.
pub(crate) async fn remove(
    State(cluster): State<Cluster>,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    let request = v1::RemoveServiceRequest {
        service: lookup::service(&cluster, &name).await?.id,
        unless_it_ran: false,
    };
    call!(cluster, control.remove_service(request))?;
    Ok(StatusCode::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finished_update_is_shown_until_the_next_change() {
        for (state, completed_at_ms, expected) in [
            (Update::None, 0, None),
            (Update::Updating, 0, Some("updating")),
            (Update::Paused, 0, Some("paused")),
            (Update::RollingBack, 0, Some("rollback_started")),
            (Update::Completed, 2000, Some("completed")),
            (Update::RolledBack, 2000, Some("rollback_completed")),
            (Update::Completed, 500, None),
        ] {
            let status = v1::UpdateStatus { state: state.into(), completed_at_ms, ..Default::default() };
            let service =
                v1::Service { update_status: Some(status), updated_at_ms: 1000, ..Default::default() };
            let shown = update_status(&service);
            assert_eq!(shown.as_ref().and_then(|status| status["State"].as_str()), expected, "{state:?}");
        }
    }
}
