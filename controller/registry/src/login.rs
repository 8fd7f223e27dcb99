//! Credentials for registries on their way through the controller: encrypted before they are proposed, decrypted
//! only into the message for a node that has to fetch the image.

use controller_api::error::ApiError;
use controller_ca::Ca;
use controller_core::assign::{Assignment, AssignmentDiff};
use controller_core::{Login, Sealed, Service, ServiceId, ServiceSpec, SpecError, spec};
use proto::v1;

/// The most bytes of one credential: tokens of clouds are long, and the log has to carry them.
const MAX_BYTES: usize = 64 << 10;

/// Ties what is encrypted to its place.
fn purpose(service: &ServiceId, registry: &str) -> String {
    format!("login of service {service} at {registry}")
}

/// Takes credentials that came with a specification. Those that are empty mean: forget what is kept.
pub fn seal(
    ca: &Ca,
    service: &ServiceId,
    wanted: &ServiceSpec,
    auth: &v1::RegistryAuth,
) -> Result<Login, ApiError> {
    let registry = spec::registry(&wanted.container.image);
    let refuse = |rule: String| SpecError { field: "auth.registry".to_owned(), rule };
    if auth.registry != registry {
        let shown: String = auth.registry.chars().take(128).collect();
        return Err(refuse(format!("is {shown:?}, but the image is in {registry}")).into());
    }
    let parts = [&auth.username, &auth.password, &auth.identity_token];
    if parts.iter().map(|part| part.len()).sum::<usize>() > MAX_BYTES {
        return Err(refuse(format!("has credentials of more than {MAX_BYTES} bytes")).into());
    }
    let registry = registry.to_owned();
    if parts.iter().all(|part| part.is_empty()) {
        return Ok(Login { registry, secret: None });
    }
    let plain = serde_json::json!(parts).to_string();
    let sealed = ca.seal(&purpose(service, &registry), plain.as_bytes())?;
    Ok(Login { registry, secret: Some(Sealed(sealed.into())) })
}

/// The credentials as they came; `None` when another authority encrypted them.
pub fn open(ca: &Ca, service: &ServiceId, image: &str, Sealed(sealed): &Sealed) -> Option<v1::RegistryAuth> {
    let registry = spec::registry(image).to_owned();
    let plain = ca.unseal(&purpose(service, &registry), sealed);
    let parts = plain.and_then(|plain| serde_json::from_slice::<[String; 3]>(&plain).ok());
    let Some([username, password, identity_token]) = parts else {
        tracing::warn!(%service, registry, "credentials cannot be decrypted; send them again (--with-registry-auth)");
        return None;
    };
    Some(v1::RegistryAuth { registry, username, password, identity_token })
}

/// The credentials that a service has for the registry of an image.
pub fn kept(ca: &Ca, service: &Service, image: &str) -> Option<v1::RegistryAuth> {
    open(ca, &service.id, image, service.logins.get(spec::registry(image))?)
}

/// Adds to a message for a node what its tasks need to fetch their images.
pub fn lend(ca: &Ca, diff: &AssignmentDiff, message: &mut v1::Assignments) {
    let auth = |task: &Assignment| open(ca, &task.service, &task.spec.container.image, task.login.as_ref()?);
    for (task, told) in diff.update.iter().zip(&mut message.update) {
        told.auth = auth(task);
    }
}
