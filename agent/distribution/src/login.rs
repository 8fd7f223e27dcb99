//! Which login a node uses for the image of a service. The one stored with the service may have expired, as a CI job's does, and
//! some registries then refuse even public images.

use agent_engine::image::{Credentials, PullError};

/// Asks with the service's login; if that is refused, with the node's own, and then with none. Returns the answer and the login
/// that got it.
pub async fn first_accepted<T, F: Future<Output = Result<T, PullError>>>(
    of_service: Option<Credentials>,
    ask: impl Fn(Option<Credentials>) -> F,
) -> Result<(T, Option<Credentials>), PullError> {
    let refusal = match Box::pin(ask(of_service.clone())).await {
        Err(refusal @ PullError::Denied { .. }) if of_service != Some(Credentials::ANONYMOUS) => refusal,
        outcome => return Ok((outcome?, of_service)),
    };
    for login in [None, Some(Credentials::ANONYMOUS)].into_iter().filter(|login| *login != of_service) {
        match Box::pin(ask(login.clone())).await {
            Ok(answer) => return Ok((answer, login)),
            Err(limited @ PullError::RateLimited { .. }) => return Err(limited),
            Err(_) => {}
        }
    }
    Err(refusal)
}
