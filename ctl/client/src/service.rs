//! Updating a service without overwriting somebody else's change.

use container_spec::settings::OFF;
use proto::v1::{GetServiceRequest, Service, ServiceSpec, UpdateServiceRequest, UpdateServiceResponse};
use tonic::Code;

use crate::connect::Control;
use crate::error::{CommandError, Kind};
use crate::follow::Change;
use crate::follow::service::is_same_spec;

const MAX_ATTEMPTS: usize = 5;

/// Whether it asks for autoscaling or a canary, which an older controller drops without a word.
pub fn has_scaling_policy(spec: &ServiceSpec) -> bool {
    spec.autoscale.iter().chain(&spec.canary).any(|policy| policy != OFF)
}

/// The same for following its image's tag.
pub fn follows_tag(spec: &ServiceSpec) -> bool {
    spec.follow.as_ref().is_some_and(|policy| policy != OFF)
}

/// The error for a controller that has dropped them.
pub fn too_old_for_policies() -> CommandError {
    CommandError::new(
        Kind::Environment,
        "the controllers are too old for autoscaling, canaries or following a tag; upgrade them first",
    )
}

/// Whether it was scaled to zero, and the next request starts a task.
pub fn is_asleep(service: &Service) -> bool {
    service.wanted == 0 && service.spec.as_ref().is_some_and(|spec| spec.autoscale.is_some())
}

/// Whether its canary runs, and only a user moves the update on.
pub fn awaits_promotion(service: &Service) -> bool {
    service.update_status.as_ref().is_some_and(|update| update.awaits_promotion)
}

/// Sends an update that was derived from `read`, which also supplies the request's service and version.
///
/// The controllers raise a service's version too, as when its rolling update completes. That is no conflict, so the
/// request is repeated for as long as the spec is the one that was read.
pub async fn update(
    control: &mut Control,
    read: &Service,
    request: UpdateServiceRequest,
) -> Result<UpdateServiceResponse, CommandError> {
    let mut request = UpdateServiceRequest { service: read.id.clone(), version: read.version, ..request };
    let keeps_replicas = request.spec.as_ref().zip(read.spec.as_ref()).is_some_and(|(wanted, read)| {
        wanted.replicas == read.replicas && wanted.autoscale.as_deref() != Some(OFF)
    });
    for _ in 1..MAX_ATTEMPTS {
        let conflict = match control.update_service(request.clone()).await {
            Err(status) if status.code() == Code::Aborted => status,
            outcome => return Ok(outcome?.into_inner()),
        };
        let found = control.get_service(GetServiceRequest { service: read.id.clone() }).await?;
        let current = found.into_inner().service.unwrap_or_default();
        if !is_same_spec(current.spec.as_ref(), read.spec.as_ref()) {
            return Err(conflict.into());
        }
        request.version = current.version;
        if let Some((wanted, current)) = request.spec.as_mut().zip(current.spec).filter(|_| keeps_replicas) {
            wanted.replicas = current.replicas;
        }
    }
    Ok(control.update_service(request).await?.into_inner())
}

/// Sets the number of replicas; reads again when someone else wrote in between.
pub async fn scale(control: &mut Control, name: &str, replicas: u32) -> Result<Change, CommandError> {
    let mut last = None;
    for _ in 0..MAX_ATTEMPTS {
        let request = GetServiceRequest { service: name.to_owned() };
        let service = control.get_service(request).await?.into_inner().service.unwrap_or_default();
        let mut spec = service.spec.unwrap_or_default();
        spec.replicas = replicas;
        let request = UpdateServiceRequest {
            service: service.id,
            version: service.version,
            spec: Some(spec),
            ..UpdateServiceRequest::default()
        };
        match control.update_service(request).await {
            Ok(done) => return Ok(Change::of(&done.into_inner().service.unwrap_or_default())),
            Err(status) if status.code() == Code::Aborted => last = Some(status),
            Err(status) => return Err(status.into()),
        }
    }
    Err(last.map_or_else(|| CommandError::internal("nothing was tried"), CommandError::from))
}
