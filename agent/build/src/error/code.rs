//! The gRPC code of each error. `ctl` derives its exit code from it.

use std::error::Error as _;
use std::io;

use agent_engine::EngineError;
use agent_engine::files::FilesError;
use agent_engine::image::PullError;
use agent_engine::network::NetworkError;
use tonic::Code;

use super::{Error, Failure};

impl Error {
    pub(super) fn code(&self) -> Code {
        match self {
            Self::Invalid(_) => Code::InvalidArgument,
            Self::Failed(Failure::StepNotStarted { source, .. }) => engine_code(source),
            Self::Failed(_) | Self::StepFailed { .. } | Self::Json(_) => Code::FailedPrecondition,
            Self::DockerfileNotFound { .. } => Code::NotFound,
            Self::Cancelled => Code::Cancelled,
            Self::Remote(status) => status.code(),
            Self::Engine(error) => engine_code(error),
            Self::Image(error) => image_code(error),
            Self::Files(error) => files_code(error),
            Self::Pack(error) => error
                .source()
                .and_then(|source| source.downcast_ref())
                .map_or(Code::FailedPrecondition, io_code),
            Self::Io(error) => io_code(error),
            Self::Task(error) if error.is_cancelled() => Code::Cancelled,
            Self::Task(_) => Code::Internal,
            Self::Context { source, .. } | Self::Located { source, .. } => source.code(),
        }
    }
}

fn engine_code(error: &EngineError) -> Code {
    match error {
        EngineError::Image(error) => image_code(error),
        EngineError::Files(error) => files_code(error),
        EngineError::File { source, .. } => io_code(source),
        EngineError::NoSuchImage(_) | EngineError::Network(NetworkError::NotFound(_)) => Code::NotFound,
        EngineError::Invalid { .. } => Code::InvalidArgument,
        EngineError::Closed => Code::Unavailable,
        EngineError::Keeper(_) | EngineError::Records(_) | EngineError::Snapshot(_) => Code::Internal,
        _ => Code::FailedPrecondition,
    }
}

fn image_code(error: &PullError) -> Code {
    match error {
        PullError::ReaderGone => Code::Cancelled,
        other => pull_code(other),
    }
}

/// The gRPC code of an image that cannot be pulled, for a build and for `ctl image pull` alike.
pub fn pull_code(error: &PullError) -> Code {
    match error {
        PullError::NotFound { .. } | PullError::NotInCluster { .. } => Code::NotFound,
        PullError::Denied { .. }
        | PullError::Forbidden(_)
        | PullError::Realm { .. }
        | PullError::WrongLogin { .. } => Code::PermissionDenied,
        PullError::Status { .. }
        | PullError::Unreachable { .. }
        | PullError::Stalled { .. }
        | PullError::TooSlow { .. }
        | PullError::Protocol { .. }
        | PullError::RateLimited { .. }
        | PullError::Interrupted
        | PullError::ReaderGone => Code::Unavailable,
        PullError::Absent { .. } => Code::NotFound,
        PullError::NoRoom(_) => Code::FailedPrecondition,
        PullError::Malformed(_) | PullError::Ambiguous { .. } | PullError::Archive { .. } => {
            Code::InvalidArgument
        }
        PullError::InUse { .. } | PullError::SeveralNames { .. } => Code::FailedPrecondition,
        PullError::Damaged { .. }
        | PullError::WrongSize { .. }
        | PullError::WrongLayer { .. }
        | PullError::Inflate { .. }
        | PullError::Unpack { .. } => Code::DataLoss,
        PullError::Unusable { .. }
        | PullError::Untrusted { .. }
        | PullError::NoTls { .. }
        | PullError::Certificates { .. } => Code::FailedPrecondition,
        _ => Code::Internal,
    }
}

fn files_code(error: &FilesError) -> Code {
    match error {
        FilesError::Missing { .. } => Code::NotFound,
        _ => Code::FailedPrecondition,
    }
}

/// These are the agent's own files. "Not found" or "denied" would blame the client's request or its role.
fn io_code(error: &io::Error) -> Code {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Code::ResourceExhausted,
        _ => Code::Internal,
    }
}
