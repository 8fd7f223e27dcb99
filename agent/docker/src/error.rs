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

use crate::version::{MAXIMUM, MINIMUM, Version};

mod words;

/// A refused or failed request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    /// The path's version is beyond what is spoken.
    #[error("client version {0} is too new. Maximum supported API version is {MAXIMUM}")]
    TooNew(Version),
    /// The path's version is no longer spoken. Such clients read errors as plain text.
    #[error(
        "client version {0} is too old. Minimum supported API version is {MINIMUM}, please upgrade your client to a newer version"
    )]
    TooOld(Version),
    /// The path or a parameter makes no sense.
    #[error("{0}")]
    BadRequest(String),
    /// Docker has it, this engine has not. Clients that only look around know the words and go on.
    #[error("{0} is not supported by Roadstead")]
    NotSupported(String),
    /// Nothing answers on this path.
    #[error("page not found")]
    NoSuchPage,
    /// The container is not there, in the words that clients look for.
    #[error("No such container: {0}")]
    NoSuchContainer(String),
    /// The further process is not there, or its end is long forgotten.
    #[error("No such exec instance: {0}")]
    NoSuchExec(String),
    /// The network is not there, in the words that clients look for.
    #[error("network {0} not found")]
    NoSuchNetwork(String),
    /// This host's cluster is no swarm of Docker's. Clients know the words.
    #[error("{0}")]
    NoSwarm(&'static str),
    /// There are no plugins to install.
    #[error("plugin \"{0}\" not found")]
    NoSuchPlugin(String),
    /// Networks are not made of that.
    #[error("plugin \"{0}\" not found: the supported network drivers are bridge, macvlan and overlay")]
    NoSuchDriver(String),
    /// It may not be done to what is there.
    #[error("{0}")]
    Forbidden(String),
    /// It does not go with what is there now.
    #[error("{0}")]
    Conflict(String),
    /// The image is not there, in the words that clients look for.
    #[error("No such image: {0}")]
    NoSuchImage(String),
    /// The engine refused or failed, in its own words.
    #[error(transparent)]
    Engine(EngineError),
    /// A controller refused or failed, in its own words.
    #[error("{}{}", if .0.code() == Code::Aborted { "update out of sequence: " } else { "" }, .0.message())]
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
    /// The last line of a stream of progress.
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

    /// Whether what was named is not there.
    pub(crate) fn is_missing(&self) -> bool {
        self.status() == StatusCode::NOT_FOUND
    }

    fn status(&self) -> StatusCode {
        match self {
            Self::TooNew(_) | Self::TooOld(_) | Self::BadRequest(_) => StatusCode::BAD_REQUEST,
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
            Self::Forbidden(_) => StatusCode::FORBIDDEN,
            Self::Cluster(status) => of_cluster(status.code()),
            Self::Engine(error) => match error {
                EngineError::Ambiguous(..) | EngineError::Invalid { .. } => StatusCode::BAD_REQUEST,
                EngineError::NoSuchContainer(_) | EngineError::NoSuchImage(_) => StatusCode::NOT_FOUND,
                EngineError::NoSuchExec(_) | EngineError::Volume(VolumeError::NotFound(_)) => {
                    StatusCode::NOT_FOUND
                }
                // Docker's client looks for its exit code in the words.
                EngineError::Start { .. } | EngineError::Exec { .. } => StatusCode::BAD_REQUEST,
                EngineError::Volume(
                    VolumeError::Name(_) | VolumeError::Option { .. } | VolumeError::Subpath { .. },
                ) => StatusCode::BAD_REQUEST,
                EngineError::NameTaken { .. }
                | EngineError::State { .. }
                | EngineError::Volume(VolumeError::InUse { .. } | VolumeError::Exists { .. })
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
                EngineError::Image(PullError::Realm { .. }) => StatusCode::FORBIDDEN,
                EngineError::NoLog(_) => StatusCode::NOT_IMPLEMENTED,
                EngineError::Image(PullError::WrongLogin { .. }) => StatusCode::UNAUTHORIZED,
                EngineError::Network(error) => match error {
                    NetworkError::Exists { .. } => StatusCode::CONFLICT,
                    NetworkError::Permanent { .. }
                    | NetworkError::InUse { .. }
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
            message.push_str(verdict(*exit_code));
        }
        match self {
            Self::TooOld(_) => (status, format!("{message}\n")).into_response(),
            _ => (status, Json(json!({ "message": message }))).into_response(),
        }
    }
}

/// Docker's client exits with 127 or 126 when it finds these words, else with 125.
fn verdict(exit_code: i32) -> &'static str {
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

    #[test]
    fn each_refusal_has_dockers_status() {
        let of = |error: EngineError| ApiError::from(error).status().as_u16();
        assert_eq!(of(EngineError::NoSuchContainer("x".into())), 404);
        assert_eq!(of(EngineError::Ambiguous("a".into(), 2)), 400);
        assert_eq!(of(EngineError::NameTaken { name: "a".into(), id: "b".into() }), 409);
        assert_eq!(of(EngineError::Closed), 503);
        assert_eq!(of(EngineError::Keeper("gone".into())), 500);
    }

    #[test]
    fn clients_find_the_words_they_look_for() {
        let error = ApiError::from(EngineError::NoSuchContainer("web".into()));
        assert_eq!(describe(&error), "No such container: web");
    }
}
