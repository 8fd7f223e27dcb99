//! Errors, with the codes of the distribution specification.

use std::borrow::Cow;

use agent_image::PullError;
use agent_image::content::{ContentError, DigestError};
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use serde_json::{Value, json};

const MAX_ERROR_BYTES: usize = 16 << 10;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// An HTTP status, and a code for the body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Code(StatusCode, Cow<'static, str>);

impl Code {
    pub(crate) const BLOB_UNKNOWN: Self = Self::new(StatusCode::NOT_FOUND, "BLOB_UNKNOWN");
    pub(crate) const BLOB_UPLOAD_INVALID: Self = Self::new(StatusCode::BAD_REQUEST, "BLOB_UPLOAD_INVALID");
    pub(crate) const BLOB_UPLOAD_UNKNOWN: Self = Self::new(StatusCode::NOT_FOUND, "BLOB_UPLOAD_UNKNOWN");
    pub(crate) const CHUNK_OUT_OF_ORDER: Self =
        Self::new(StatusCode::RANGE_NOT_SATISFIABLE, "BLOB_UPLOAD_INVALID");
    pub(crate) const DENIED: Self = Self::new(StatusCode::FORBIDDEN, "DENIED");
    pub(crate) const DIGEST_INVALID: Self = Self::new(StatusCode::BAD_REQUEST, "DIGEST_INVALID");
    /// The specification has no code of its own for it.
    pub(crate) const DISK_FULL: Self = Self::new(StatusCode::INSUFFICIENT_STORAGE, "DENIED");
    pub(crate) const MANIFEST_BLOB_UNKNOWN: Self =
        Self::new(StatusCode::BAD_REQUEST, "MANIFEST_BLOB_UNKNOWN");
    pub(crate) const MANIFEST_INVALID: Self = Self::new(StatusCode::BAD_REQUEST, "MANIFEST_INVALID");
    pub(crate) const MANIFEST_UNKNOWN: Self = Self::new(StatusCode::NOT_FOUND, "MANIFEST_UNKNOWN");
    pub(crate) const NAME_INVALID: Self = Self::new(StatusCode::BAD_REQUEST, "NAME_INVALID");
    pub(crate) const NAME_UNKNOWN: Self = Self::new(StatusCode::NOT_FOUND, "NAME_UNKNOWN");
    pub(crate) const QUERY_INVALID: Self = Self::new(StatusCode::BAD_REQUEST, "UNSUPPORTED");
    pub(crate) const RANGE_INVALID: Self = Self::new(StatusCode::RANGE_NOT_SATISFIABLE, "SIZE_INVALID");
    pub(crate) const SIZE_INVALID: Self = Self::new(StatusCode::BAD_REQUEST, "SIZE_INVALID");
    pub(crate) const TOO_LARGE: Self = Self::new(StatusCode::PAYLOAD_TOO_LARGE, "SIZE_INVALID");
    pub(crate) const TOO_MANY_REQUESTS: Self = Self::new(StatusCode::TOO_MANY_REQUESTS, "TOOMANYREQUESTS");
    pub(crate) const UNAUTHORIZED: Self = Self::new(StatusCode::UNAUTHORIZED, "UNAUTHORIZED");
    pub(crate) const UNAVAILABLE: Self = Self::new(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE");
    pub(crate) const UNSUPPORTED: Self = Self::new(StatusCode::METHOD_NOT_ALLOWED, "UNSUPPORTED");
    /// Of the registry behind the cache.
    pub(crate) const UPSTREAM_FAILED: Self = Self::new(StatusCode::BAD_GATEWAY, "UNAVAILABLE");

    const fn new(status: StatusCode, name: &'static str) -> Self {
        Self(status, Cow::Borrowed(name))
    }

    pub(crate) fn error(self, message: impl Into<String>) -> Error {
        Error { code: self, message: message.into() }
    }
}

/// Why a request fails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Error {
    pub(crate) code: Code,
    pub(crate) message: String,
}

impl Error {
    /// From another node's response.
    pub(crate) async fn read(response: Response) -> Self {
        let status = response.status();
        let body = axum::body::to_bytes(response.into_body(), MAX_ERROR_BYTES).await.unwrap_or_default();
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let text = |field: &str| body["errors"][0][field].as_str().unwrap_or(status.as_str()).to_owned();
        Code(status, text("code").into()).error(text("message"))
    }

    pub(crate) fn is_not_found(&self) -> bool {
        self.code.0 == StatusCode::NOT_FOUND
    }

    /// Whether another node may do better.
    pub(crate) fn is_of_node(&self) -> bool {
        [Code::UNAVAILABLE.0, Code::DISK_FULL.0].contains(&self.code.0)
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let body = json!({ "errors": [{ "code": self.code.1, "message": self.message }] });
        let mut response = (self.code.0, axum::Json(body)).into_response();
        if self.code.0 == StatusCode::UNAUTHORIZED {
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Roadstead\""));
        }
        response
    }
}

impl From<tonic::Status> for Error {
    fn from(status: tonic::Status) -> Self {
        use tonic::Code::{
            FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, ResourceExhausted,
            Unauthenticated,
        };
        let code = match status.code() {
            Unauthenticated => Code::UNAUTHORIZED,
            PermissionDenied | FailedPrecondition | ResourceExhausted => Code::DENIED,
            NotFound => Code::MANIFEST_UNKNOWN,
            InvalidArgument => Code::MANIFEST_INVALID,
            _ => {
                return Code::UNAVAILABLE
                    .error(format!("the cluster's controllers are unavailable: {}", status.message()));
            }
        };
        code.error(status.message())
    }
}

impl From<ContentError> for Error {
    fn from(error: ContentError) -> Self {
        match error {
            ContentError::Mismatch { .. } => Code::DIGEST_INVALID.error(error.to_string()),
            ContentError::DiskFull => {
                Code::DISK_FULL.error("a node's disk is full; remove images (ctl registry rm) or free space")
            }
            _ => Code::UNAVAILABLE.error(error.to_string()),
        }
    }
}

impl From<PullError> for Error {
    fn from(error: PullError) -> Self {
        Code::UNAVAILABLE.error(error.to_string())
    }
}

impl From<DigestError> for Error {
    fn from(error: DigestError) -> Self {
        Code::DIGEST_INVALID.error(error.to_string())
    }
}

impl From<tokio::task::JoinError> for Error {
    fn from(_: tokio::task::JoinError) -> Self {
        Code::UNAVAILABLE.error("the agent is shutting down")
    }
}
