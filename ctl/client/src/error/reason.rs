//! Why a server refused a call, read from the metadata that `errors.proto` describes. Commands decide by this and by the
//! status code, never by the words of a message.

use proto::v1::ErrorReason;
use tonic::{Code, Status};

/// A failure that some command acts on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// The image is not on the host; a pull may help.
    ImageNotPresent,
    /// The container exists, but the path in it does not.
    PathNotFound,
    /// A service publishes these ports of the host: `8080/tcp`, `127.0.0.1:8000-8010/udp`.
    PortOfService(String),
    /// The call needs a higher role than the user has.
    RoleTooLow,
    /// The login by single sign-on has ended.
    SessionEnded,
    /// Another change of the stack is in progress.
    StackBusy,
    /// The host has no agent for this user: there is no socket, nothing listens on it, or access is refused. No server
    /// sends this; it is set when connecting fails.
    NoAgent,
    /// The connection broke during the call. No server sends this either.
    ConnectionLost,
    /// This machine has no context. No server sends this either.
    NoContext,
}

impl Reason {
    /// The reason of a status, if it has one that this version knows.
    pub fn of(status: &Status) -> Option<Self> {
        if std::error::Error::source(status).is_some() {
            return Some(Self::ConnectionLost);
        }
        let text = |key: &str| status.metadata().get(key).and_then(|value| value.to_str().ok());
        let Some(name) = text("roadstead-reason") else { return Self::of_release_9839070(status) };
        match ErrorReason::from_str_name(name)? {
            ErrorReason::Unspecified | ErrorReason::NodeNotGranted | ErrorReason::NodeIsClone => None,
            ErrorReason::ImageNotPresent => Some(Self::ImageNotPresent),
            ErrorReason::PathNotFound => Some(Self::PathNotFound),
            ErrorReason::PortOfService => {
                text("roadstead-ports").map(|ports| Self::PortOfService(ports.to_owned()))
            }
            ErrorReason::SessionEnded => Some(Self::SessionEnded),
            ErrorReason::StackBusy => Some(Self::StackBusy),
            ErrorReason::RoleTooLow => Some(Self::RoleTooLow),
        }
    }

    /// Agents and controllers of commit 9839070 send no reasons. This is the only place that reads their words; it goes
    /// when that release is no longer supported.
    fn of_release_9839070(status: &Status) -> Option<Self> {
        let message = status.message();
        match status.code() {
            Code::NotFound if message.starts_with("image ") => Some(Self::ImageNotPresent),
            Code::NotFound if message.ends_with("in the container") => Some(Self::PathNotFound),
            Code::PermissionDenied if message.contains("needs the role") => Some(Self::RoleTooLow),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(mut status: Status, reason: &'static str) -> Option<Reason> {
        status.metadata_mut().insert("roadstead-reason", reason.parse().unwrap());
        status.metadata_mut().insert("roadstead-ports", "80/tcp".parse().unwrap());
        Reason::of(&status)
    }

    #[test]
    fn the_reason_decides_whatever_the_message_says() {
        for (name, expected) in [
            ("ERROR_REASON_IMAGE_NOT_PRESENT", Some(Reason::ImageNotPresent)),
            ("ERROR_REASON_PATH_NOT_FOUND", Some(Reason::PathNotFound)),
            ("ERROR_REASON_PORT_OF_SERVICE", Some(Reason::PortOfService("80/tcp".to_owned()))),
            ("ERROR_REASON_ROLE_TOO_LOW", Some(Reason::RoleTooLow)),
            ("ERROR_REASON_UNSPECIFIED", None),
            ("ERROR_REASON_OF_A_LATER_VERSION", None),
        ] {
            assert_eq!(with(Status::not_found("other words"), name), expected, "{name}");
            assert_eq!(with(Status::not_found("image a is not in the container"), name), expected, "{name}");
        }
    }

    #[test]
    fn servers_that_send_no_reasons_are_understood() {
        let role = "UpdateService needs the role operator, user dora is viewer";
        for (status, expected) in [
            (
                Status::not_found("image web is not on this host; pull it first"),
                Some(Reason::ImageNotPresent),
            ),
            (Status::not_found("/a is not in the container"), Some(Reason::PathNotFound)),
            (Status::permission_denied(role), Some(Reason::RoleTooLow)),
            (Status::not_found("no container \"web\""), None),
            (Status::failed_precondition("image web cannot be used: it has no layers"), None),
        ] {
            assert_eq!(Reason::of(&status), expected, "{status}");
        }
    }
}
