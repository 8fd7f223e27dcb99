//! Updating a service without overwriting somebody else's change.

use proto::v1::{GetServiceRequest, Service, UpdateServiceRequest, UpdateServiceResponse};
use tonic::Code;

use crate::connect::Control;
use crate::error::CommandError;
use crate::follow::Change;

const MAX_ATTEMPTS: usize = 5;

/// Sends an update that was derived from `read`, which also supplies the request's service and version.
///
/// The controllers raise a service's version too, as when its rolling update completes. That is no conflict, so the
/// request is repeated for as long as the spec is the one that was read.
///
/// # Errors
/// When the update is refused, or the spec has changed since it was read.
pub async fn update(
    control: &mut Control,
    read: &Service,
    request: UpdateServiceRequest,
) -> Result<UpdateServiceResponse, CommandError> {
    let mut request = UpdateServiceRequest { service: read.id.clone(), version: read.version, ..request };
    for _ in 1..MAX_ATTEMPTS {
        let conflict = match control.update_service(request.clone()).await {
            Err(status) if status.code() == Code::Aborted => status,
            outcome => return Ok(outcome?.into_inner()),
        };
        let found = control.get_service(GetServiceRequest { service: read.id.clone() }).await?;
        let current = found.into_inner().service.unwrap_or_default();
        if current.spec != read.spec {
            return Err(conflict.into());
        }
        request.version = current.version;
    }
    Ok(control.update_service(request).await?.into_inner())
}

/// Sets the number of replicas; reads again when someone else wrote in between.
///
/// # Errors
/// When there is no such service, or the change is refused.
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
