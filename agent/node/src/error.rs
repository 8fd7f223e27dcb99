//! Errors as others read them: the one place where they become gRPC statuses,
//! and the one place where a chain of causes becomes a sentence.

use std::error::Error;

use agent_build::pull_code;
use agent_engine::files::FilesError;
use agent_engine::image::PullError;
use agent_engine::network::NetworkError;
use agent_engine::volume::VolumeError;
use agent_engine::{CgroupError, EngineError};
use proto::v1::ErrorReason;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::convert::Invalid;

/// The error with its causes, each once: "cannot do this: that is missing".
pub fn describe(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let more = inner.to_string();
        // Some errors print their cause themselves.
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        cause = inner.source();
    }
    text
}

/// The status of a failed or refused engine call.
pub fn engine(error: &EngineError) -> Status {
    let code = match error {
        EngineError::NoSuchContainer(_) | EngineError::NoSuchImage(_) | EngineError::NoSuchExec(_) => {
            Code::NotFound
        }
        EngineError::Ambiguous(..) | EngineError::Invalid { .. } => Code::InvalidArgument,
        EngineError::NameTaken { .. } => Code::AlreadyExists,
        EngineError::State { .. }
        | EngineError::NoLog(_)
        | EngineError::Start { .. }
        | EngineError::Exec { .. }
        | EngineError::Files(FilesError::Refused { .. }) => Code::FailedPrecondition,
        EngineError::Network(error) => network_code(error),
        EngineError::Files(FilesError::Missing { .. }) => Code::NotFound,
        EngineError::Image(error) => return pull(error),
        // Not now: it depends on what the container uses.
        EngineError::Cgroup(CgroupError::Limit { .. }) => Code::FailedPrecondition,
        EngineError::Volume(error) => volume_code(error),
        EngineError::Closed => Code::Unavailable,
        _ => Code::Internal,
    };
    let reason = match error {
        EngineError::NoSuchImage(_) => ErrorReason::ImageNotPresent,
        EngineError::Files(FilesError::Missing { .. }) => ErrorReason::PathNotFound,
        EngineError::Network(NetworkError::PortOfService { .. }) => ErrorReason::PortOfService,
        _ => ErrorReason::Unspecified,
    };
    let mut status = with_reason(code, error, reason);
    if let EngineError::Network(NetworkError::PortOfService { ports }) = error
        && let Ok(ports) = ports.to_string().parse()
    {
        status.metadata_mut().insert("roadstead-ports", ports);
    }
    if let EngineError::Start { exit_code, .. } | EngineError::Exec { exit_code, .. } = error {
        status.metadata_mut().insert("exit-code", (*exit_code).into());
    }
    status
}

/// A status that says why in its metadata, as `errors.proto` describes.
fn with_reason(code: Code, error: &dyn Error, reason: ErrorReason) -> Status {
    let mut status = Status::new(code, describe(error));
    status.metadata_mut().insert("roadstead-reason", MetadataValue::from_static(reason.as_str_name()));
    status
}

fn network_code(error: &NetworkError) -> Code {
    match error {
        NetworkError::NotFound(_) => Code::NotFound,
        NetworkError::Exists { .. } => Code::AlreadyExists,
        NetworkError::Ambiguous(..)
        | NetworkError::BadName { .. }
        | NetworkError::Joined { .. }
        | NetworkError::Overlap { .. }
        | NetworkError::Rule { .. } => Code::InvalidArgument,
        _ => Code::FailedPrecondition,
    }
}

fn volume_code(error: &VolumeError) -> Code {
    match error {
        VolumeError::NotFound(_) => Code::NotFound,
        VolumeError::Exists { .. } => Code::AlreadyExists,
        VolumeError::InUse { .. } | VolumeError::OfService { .. } | VolumeError::NoQuota { .. } => {
            Code::FailedPrecondition
        }
        VolumeError::Name(_)
        | VolumeError::Option { .. }
        | VolumeError::Subpath { .. }
        | VolumeError::Unreadable { .. } => Code::InvalidArgument,
        VolumeError::Driver(agent_engine::storage::Error::NoPlugin(_)) => Code::InvalidArgument,
        VolumeError::OfCluster(_)
        | VolumeError::OnlyCopy(_)
        | VolumeError::Moving(_)
        | VolumeError::NoLease(_)
        | VolumeError::NoRoomForTrash { .. }
        | VolumeError::Driver(_) => Code::FailedPrecondition,
        VolumeError::Interrupted => Code::Unavailable,
        _ => Code::Internal,
    }
}

/// The status of an image that could not be had.
pub fn pull(error: &PullError) -> Status {
    let reason = match error {
        PullError::Absent { .. } => ErrorReason::ImageNotPresent,
        _ => ErrorReason::Unspecified,
    };
    with_reason(pull_code(error), error, reason)
}

/// Why a node does not get the image of a service, for the person who made the service elsewhere.
pub fn of_service_image(error: &PullError) -> String {
    match error {
        PullError::Denied { registry, what } => format!(
            "registry {registry} denies access to {what}: it does not exist there, or needs a login; log in (ctl login {registry}) and create, update or deploy the service with --with-registry-auth, or log in as root on the nodes"
        ),
        other => describe(other),
    }
}

/// The status of a request with a field that breaks a rule.
pub fn invalid(error: &Invalid) -> Status {
    Status::invalid_argument(error.to_string())
}

/// The status of a request that lacks or garbles `field`.
pub fn invalid_field(field: &str, rule: impl std::fmt::Display) -> Status {
    Status::invalid_argument(format!("{field}: {rule}"))
}

#[cfg(test)]
mod tests {
    use agent_engine::network::{HostPorts, Protocol};

    use super::*;

    fn no_image() -> Status {
        engine(&EngineError::NoSuchImage("web:1".to_owned()))
    }

    fn absent_image() -> Status {
        engine(&EngineError::Image(PullError::Absent { image: "web:1".to_owned() }))
    }

    fn no_path() -> Status {
        engine(&EngineError::Files(FilesError::Missing { path: "/a".to_owned() }))
    }

    fn port_of_service() -> Status {
        let ports = HostPorts { protocol: Protocol::Tcp, address: None, first: 8080, count: 2 };
        engine(&NetworkError::PortOfService { ports }.into())
    }

    #[test]
    fn failures_that_clients_act_on_carry_their_reason() {
        let no_container = engine(&EngineError::NoSuchContainer("web".to_owned()));
        for (status, code, reason) in [
            (no_image(), Code::NotFound, ErrorReason::ImageNotPresent),
            (absent_image(), Code::NotFound, ErrorReason::ImageNotPresent),
            (no_path(), Code::NotFound, ErrorReason::PathNotFound),
            (port_of_service(), Code::FailedPrecondition, ErrorReason::PortOfService),
            (no_container, Code::NotFound, ErrorReason::Unspecified),
        ] {
            assert_eq!(status.code(), code, "{status}");
            assert_eq!(status.metadata().get("roadstead-reason").unwrap(), reason.as_str_name(), "{status}");
        }
        assert_eq!(port_of_service().metadata().get("roadstead-ports").unwrap(), "8080-8081/tcp");
    }

    /// A `ctl` from before `errors.proto`, such as that of 9839070, matches these words. Without them its `run` no longer
    /// pulls, and its `cp` no longer creates files.
    #[test]
    fn messages_keep_the_words_that_older_clients_match() {
        for status in [no_image(), absent_image()] {
            assert!(status.message().starts_with("image "), "{status}");
        }
        assert!(no_path().message().ends_with("in the container"), "{}", no_path());
        let port = "8080-8081/tcp is already in use on this host by a service of the cluster";
        assert!(port_of_service().message().ends_with(port), "{}", port_of_service());
    }
}
