//! The errors for requests that have no route. Docker's client takes 404 for a missing container or image, so what Docker
//! has and Roadstead lacks is "not supported" instead.

use axum::http::Method;

use crate::error::ApiError;

pub(crate) const NOT_A_MANAGER: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect \
                             this node to swarm and try again.";

/// For the host's routes. Swarm's paths get here outside a cluster, and fail as with a Docker Engine that is in no swarm.
pub(crate) fn of_host(method: &Method, path: &str) -> ApiError {
    let segments: Vec<&str> = path.split('/').skip(1).collect();
    match segments[..] {
        ["swarm"]
        | ["swarm", "unlockkey" | "update"]
        | ["configs" | "nodes" | "secrets" | "services" | "tasks", ..] => ApiError::NoSwarm(NOT_A_MANAGER),
        // These have a route, with another method.
        ["plugins"] | ["plugins", _, "json"] => ApiError::NoSuchPage,
        ["plugins", name, "enable" | "disable" | "push" | "set" | "upgrade"] => {
            ApiError::NoSuchPlugin(name.to_owned())
        }
        ["plugins", name] if method == Method::DELETE => ApiError::NoSuchPlugin(name.to_owned()),
        ["containers", _, "checkpoints", ..] | ["debug" | "plugins", ..] => {
            ApiError::NotSupported(format!("{method} {path}"))
        }
        _ => ApiError::NoSuchPage,
    }
}

/// For Swarm's routes, in a cluster. Docker never answers "method not allowed".
pub(crate) fn of_swarm(_method: &Method, _path: &str) -> ApiError {
    ApiError::NoSuchPage
}
