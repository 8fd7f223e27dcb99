//! Failures as Docker's clients expect them: a status and `{"message": ...}`.

use std::error::Error;

use agent_engine::EngineError;
use agent_engine::files::FilesError;
use agent_engine::image::PullError;
use agent_engine::network::NetworkError;
use agent_engine::volume::VolumeError;
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tonic::{Code, Status};

use crate::version::Unsupported;

mod words;

/// A refused or failed request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    /// The API version in the path is not supported.
    #[error(transparent)]
    Version(#[from] Unsupported),
    /// The socket is read-only, and the route is not readable.
    #[error("this socket is read-only; use this host's read-write socket to make changes")]
    ReadOnly,
    /// The path, a parameter or the body is invalid.
    #[error("{0}")]
    BadRequest(String),
    /// A feature of Docker that Roadstead lacks. Clients that probe for features recognise the message.
    #[error("{0} is not supported by Roadstead")]
    NotSupported(String),
    /// No route has this method and path.
    #[error("page not found")]
    NoSuchPage,
    /// Clients match on this message.
    #[error("No such container: {0}")]
    NoSuchContainer(String),
    /// The exec instance does not exist, or has been forgotten.
    #[error("No such exec instance: {0}")]
    NoSuchExec(String),
    /// Clients match on this message.
    #[error("network {0} not found")]
    NoSuchNetwork(String),
    /// A Swarm route on a host that is in no cluster, with Docker's message.
    #[error("{0}")]
    NoSwarm(&'static str),
    /// There are no plugins to install.
    #[error("plugin \"{0}\" not found")]
    NoSuchPlugin(String),
    /// An unknown network driver.
    #[error("plugin \"{0}\" not found: the supported network drivers are bridge, macvlan and overlay")]
    NoSuchDriver(String),
    /// The operation is not allowed on this object.
    #[error("{0}")]
    Forbidden(String),
    /// The operation conflicts with the object's current state.
    #[error("{0}")]
    Conflict(String),
    /// Clients match on this message.
    #[error("No such image: {0}")]
    NoSuchImage(String),
    /// The engine refused or failed, in its own words.
    #[error(transparent)]
    Engine(EngineError),
    /// A controller refused or failed, in its own words.
    #[error("{}{}", .0.message(), if .0.code() == Code::Aborted { ": update out of sequence" } else { "" })]
    Cluster(Box<Status>),
}

impl From<Status> for ApiError {
    fn from(status: Status) -> Self {
        Self::Cluster(Box::new(status))
    }
}

impl From<EngineError> for ApiError {
    fn from(error: EngineError) -> Self {
        match error {
            EngineError::NoSuchContainer(name) => Self::NoSuchContainer(name),
            EngineError::Image(PullError::Absent { image }) | EngineError::NoSuchImage(image) => {
                Self::NoSuchImage(image)
            }
            EngineError::Network(NetworkError::NotFound(name)) => Self::NoSuchNetwork(name),
            error => Self::Engine(error),
        }
    }
}

impl From<PullError> for ApiError {
    fn from(error: PullError) -> Self {
        Self::from(EngineError::from(error))
    }
}

impl ApiError {
    /// The error as the last line of a progress stream.
    pub(crate) fn line(&self) -> serde_json::Value {
        let message = self.message();
        json!({ "errorDetail": { "message": message }, "error": message })
    }

    /// The error with its causes.
    pub(crate) fn message(&self) -> String {
        let ours = describe(self);
        match self {
            Self::Engine(error) => {
                words::of(error).map_or_else(|| ours.clone(), |dockers| format!("{dockers}: {ours}"))
            }
            _ => ours,
        }
    }

    /// Whether the status is 404.
    pub(crate) fn is_missing(&self) -> bool {
        self.status() == StatusCode::NOT_FOUND
    }

    fn status(&self) -> StatusCode {
        match self {
            Self::Version(_) | Self::BadRequest(_) => StatusCode::BAD_REQUEST,
            Self::NotSupported(_) => StatusCode::NOT_IMPLEMENTED,
            Self::NoSwarm(_) => StatusCode::SERVICE_UNAVAILABLE,
            Self::NoSuchPage
            | Self::NoSuchContainer(_)
            | Self::NoSuchImage(_)
            | Self::NoSuchExec(_)
            | Self::NoSuchNetwork(_)
            | Self::NoSuchDriver(_)
            | Self::NoSuchPlugin(_) => StatusCode::NOT_FOUND,
            Self::Conflict(_) => StatusCode::CONFLICT,
            Self::Forbidden(_) | Self::ReadOnly => StatusCode::FORBIDDEN,
            Self::Cluster(status) => of_cluster(status.code()),
            Self::Engine(error) => match error {
                EngineError::Ambiguous(..) | EngineError::Invalid { .. } => StatusCode::BAD_REQUEST,
                EngineError::NoSuchContainer(_) | EngineError::NoSuchImage(_) => StatusCode::NOT_FOUND,
                EngineError::NoSuchExec(_) | EngineError::Volume(VolumeError::NotFound(_)) => {
                    StatusCode::NOT_FOUND
                }
                // Docker's client derives its exit code from the message: see `exit_code_hint`.
                EngineError::Start { .. } | EngineError::Exec { .. } => StatusCode::BAD_REQUEST,
                EngineError::Volume(
                    VolumeError::Name(_) | VolumeError::Option { .. } | VolumeError::Subpath { .. },
                ) => StatusCode::BAD_REQUEST,
                EngineError::NameTaken { .. }
                | EngineError::State { .. }
                | EngineError::Volume(
                    VolumeError::InUse { .. }
                    | VolumeError::Exists { .. }
                    | VolumeError::OfService { .. }
                    | VolumeError::OfCluster(_)
                    | VolumeError::OnlyCopy(_)
                    | VolumeError::Moving(_)
                    | VolumeError::NoLease(_),
                )
                | EngineError::Image(PullError::InUse { .. } | PullError::SeveralNames { .. }) => {
                    StatusCode::CONFLICT
                }
                EngineError::Image(
                    PullError::Malformed(_)
                    | PullError::Ambiguous { .. }
                    | PullError::Archive { .. }
                    | PullError::Unusable { .. },
                ) => StatusCode::BAD_REQUEST,
                // A registry that denies may do so because there is nothing: clients take both for a missing image.
                EngineError::Image(PullError::NotFound { .. } | PullError::Denied { .. })
                | EngineError::Files(FilesError::Missing { .. }) => StatusCode::NOT_FOUND,
                EngineError::Files(FilesError::Refused { .. }) => StatusCode::BAD_REQUEST,
                EngineError::Image(PullError::Realm { .. } | PullError::Forbidden(_)) => {
                    StatusCode::FORBIDDEN
                }
                EngineError::NoLog(_) => StatusCode::NOT_IMPLEMENTED,
                EngineError::Image(PullError::WrongLogin { .. }) => StatusCode::UNAUTHORIZED,
                EngineError::Network(error) => match error {
                    NetworkError::Exists { .. } => StatusCode::CONFLICT,
                    NetworkError::Permanent { .. }
                    | NetworkError::InUse { .. }
                    | NetworkError::Overlap { .. }
                    | NetworkError::Joined { .. } => StatusCode::FORBIDDEN,
                    NetworkError::Ambiguous(..)
                    | NetworkError::BadName { .. }
                    | NetworkError::Rule { .. } => StatusCode::BAD_REQUEST,
                    _ => StatusCode::INTERNAL_SERVER_ERROR,
                },
                EngineError::Closed => StatusCode::SERVICE_UNAVAILABLE,
                _ => StatusCode::INTERNAL_SERVER_ERROR,
            },
        }
    }
}

fn of_cluster(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition => StatusCode::BAD_REQUEST,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable | Code::Unauthenticated => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = self.status();
        let mut message = self.message();
        if let Self::Engine(EngineError::Start { exit_code, .. }) = &self {
            message.push_str(exit_code_hint(*exit_code));
        }
        match self {
            // Clients that old read errors as plain text.
            Self::Version(Unsupported::TooOld(_)) => (status, format!("{message}\n")).into_response(),
            _ => (status, Json(json!({ "message": message }))).into_response(),
        }
    }
}

/// Docker's client exits with 127 or 126 when it finds these words, else with 125.
fn exit_code_hint(exit_code: i32) -> &'static str {
    match exit_code {
        127 => " (executable file not found in $PATH)",
        126 => " (permission denied)",
        _ => "",
    }
}

/// The error with its causes, each once; some print their cause themselves.
fn describe(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let more = inner.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        cause = inner.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The status and the body that a client receives.
    async fn received(error: impl Into<ApiError>) -> String {
        let response = error.into().into_response();
        let status = response.status().as_u16();
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        format!("{status} {}", String::from_utf8_lossy(&body))
    }

    #[tokio::test]
    async fn engine_errors_have_docker_s_status_and_the_text_that_clients_match() {
        let overlap = NetworkError::Overlap {
            name: "a".into(),
            subnet: "10.5.0.0/16".parse().unwrap(),
            other: "b".into(),
            taken: "10.0.0.0/8".parse().unwrap(),
        };
        let rule = NetworkError::Rule { name: "a".into(), rule: "option \"x overlaps y\" is unknown".into() };
        let volume = VolumeError::InUse { name: "data".into(), containers: vec!["web".into()] };
        for (error, status, text) in [
            (EngineError::NoSuchContainer("web".into()), 404, "No such container: web"),
            (EngineError::NoSuchImage("app:1".into()), 404, "No such image: app:1"),
            (PullError::Absent { image: "app:1".into() }.into(), 404, "No such image: app:1"),
            (EngineError::Ambiguous("a".into(), 2), 400, ""),
            (
                EngineError::NameTaken { name: "a".into(), id: "b".into() },
                409,
                "Conflict. The container name",
            ),
            (EngineError::Volume(VolumeError::NotFound("data".into())), 404, ""),
            (EngineError::Volume(volume), 409, "remove data: volume is in use - [web]"),
            (EngineError::Network(NetworkError::NotFound("a".into())), 404, "network a not found"),
            (
                EngineError::Network(NetworkError::Exists { name: "a".into() }),
                409,
                "network with name a already",
            ),
            (EngineError::Network(NetworkError::Permanent { name: "host".into() }), 403, ""),
            (
                EngineError::Network(overlap),
                403,
                "Pool overlaps with other one on this address space: network a: subnet",
            ),
            (EngineError::Network(rule), 400, "network a: option"),
            (EngineError::Closed, 503, ""),
            (EngineError::Keeper("gone".into()), 500, ""),
        ] {
            let received = received(error).await;
            assert!(received.starts_with(&format!("{status} {{\"message\":\"{text}")), "{received}");
        }
    }

    #[tokio::test]
    async fn controller_errors_have_docker_s_status() {
        for (code, status) in [
            (Code::InvalidArgument, 400),
            (Code::FailedPrecondition, 400),
            (Code::PermissionDenied, 403),
            (Code::NotFound, 404),
            (Code::AlreadyExists, 409),
            (Code::Unimplemented, 501),
            (Code::Unavailable, 503),
            (Code::Internal, 500),
        ] {
            assert_eq!(received(Status::new(code, "why")).await, format!(r#"{status} {{"message":"why"}}"#));
        }
        // Clients retry an update when the message ends with this text.
        assert_eq!(
            received(Status::aborted("why")).await,
            r#"500 {"message":"why: update out of sequence"}"#
        );
    }

    #[tokio::test]
    async fn only_clients_that_are_too_old_get_plain_text() {
        let refusal = |path| crate::version::split(path).unwrap_err();
        assert!(received(refusal("/v1.12/info")).await.starts_with("400 client version 1.12 is too old"));
        assert!(received(refusal("/v1.99/info")).await.starts_with(r#"400 {"message":"client version 1.99"#));
    }
}
