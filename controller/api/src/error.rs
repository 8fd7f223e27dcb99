//! The one place where errors of the domain become gRPC statuses. The messages
//! are for the person at the terminal: what is wrong, with which object, and
//! what to do.

use controller_base::suggest;
use controller_consensus::store::ProposeError;
use controller_core::{Refusal, SpecError, State, UserRole};
use proto::v1::ErrorReason;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// Everything an RPC can fail with.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    /// A field of the request breaks a rule.
    #[error(transparent)]
    Field(#[from] SpecError),
    /// The change could not be made.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// There is no such object.
    #[error("there is no {kind} {name:?}{near}")]
    NotFound {
        /// "service", "node".
        kind: &'static str,
        /// The name or ID that was given.
        name: String,
        /// A suggestion of a similar name, which ends the message.
        near: String,
    },
    /// The request is malformed in another way.
    #[error("{0}")]
    Invalid(Box<dyn std::error::Error + Send + Sync>),
    /// The controller itself has failed.
    #[error("{0}")]
    Internal(Box<dyn std::error::Error + Send + Sync>),
    /// The caller may not do this.
    #[error("{0}")]
    Denied(String),
    /// The cluster is not in a state to do this; says why, and what to do.
    #[error("{0}")]
    Precondition(String),
    /// The user's role does not allow the call.
    #[error("{method} needs the role {needed}, user {user} is {role}")]
    RoleTooLow {
        /// The call, in words.
        method: String,
        /// The lowest role that may call it.
        needed: UserRole,
        /// The user's name.
        user: String,
        /// The user's role.
        role: UserRole,
    },
    /// Only a service that never ran was to be removed.
    #[error("the service was not removed because some of its tasks have run")]
    HasRun,
    /// A node could not be dialled.
    #[error("{0}")]
    Dial(Box<dyn std::error::Error + Send + Sync>),
    /// This controller does not lead, or knows no leader.
    #[error("this controller is not the leader right now; try again")]
    NotLeading,
    /// No leader was elected in time.
    #[error(
        "the controllers have no leader: a majority of them (a quorum) must be running and able to \
         reach each other (`ctl controller ls --stale`)"
    )]
    NoLeader,
    /// This controller ends.
    #[error("the controller is shutting down; try again")]
    ShuttingDown,
    /// Another session of the same node took over.
    #[error("another session of this node took over")]
    Superseded,
    /// The caller has the certificate of a node that is running on another host.
    #[error("this host has a copy of the disk of node {name}, which is running at {address}")]
    Clone {
        /// The node's name.
        name: String,
        /// The node's address.
        address: String,
    },
    /// The agent broke the order of messages.
    #[error("{0}")]
    Protocol(&'static str),
}

impl ApiError {
    /// For an object that is not there, by its id.
    #[must_use]
    pub fn not_found(kind: &'static str, id: &str) -> Self {
        Self::NotFound { kind, name: id.chars().take(128).collect(), near: String::new() }
    }

    /// For an object that is not there, by the name that somebody gave it.
    #[must_use]
    pub fn unknown(state: &State, kind: &'static str, name: &str) -> Self {
        let name: String = name.chars().take(128).collect();
        Self::NotFound { kind, near: suggest::hint(state, kind, &name), name }
    }
}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Self {
        let code = match &error {
            ApiError::Field(_) | ApiError::Protocol(_) => Code::InvalidArgument,
            ApiError::NotFound { .. } => Code::NotFound,
            ApiError::Denied(_) | ApiError::RoleTooLow { .. } => Code::PermissionDenied,
            ApiError::HasRun | ApiError::Precondition(_) | ApiError::Clone { .. } => Code::FailedPrecondition,
            ApiError::Dial(_) | ApiError::NotLeading | ApiError::NoLeader | ApiError::ShuttingDown => {
                Code::Unavailable
            }
            ApiError::Superseded => Code::Aborted,
            ApiError::Invalid(_) => Code::InvalidArgument,
            ApiError::Internal(_) => Code::Internal,
            ApiError::Propose(error) => match error {
                ProposeError::NotLeader { .. } | ProposeError::Stopped => Code::Unavailable,
                // Not UNAVAILABLE, which invites to try again without looking.
                ProposeError::Unconfirmed { .. } => Code::Unknown,
                ProposeError::Encode(_) => Code::InvalidArgument,
                ProposeError::Refused(refusal) => return refused(refusal),
            },
        };
        if code == Code::Internal {
            tracing::error!(%error, "an RPC failed");
        }
        let status = Self::new(code, error.to_string());
        match error {
            ApiError::RoleTooLow { .. } => with_reason(status, ErrorReason::RoleTooLow),
            ApiError::Clone { .. } => with_reason(status, ErrorReason::NodeIsClone),
            _ => status,
        }
    }
}

fn with_reason(mut status: Status, reason: ErrorReason) -> Status {
    status.metadata_mut().insert("roadstead-reason", MetadataValue::from_static(reason.as_str_name()));
    status
}

/// Metadata of a refusal that is in the audit log already.
pub const AUDITED: &str = "roadstead-audited";

/// Marks a refusal with [`AUDITED`].
pub fn audited(mut status: Status) -> Status {
    status.metadata_mut().insert(AUDITED, MetadataValue::from_static("1"));
    status
}

fn refused(refusal: &Refusal) -> Status {
    let text = refusal.to_string();
    match refusal {
        Refusal::Invalid(_) => Status::invalid_argument(format!("spec.{text}")),
        Refusal::Malformed(_) => Status::invalid_argument(text),
        Refusal::Renamed { .. } => Status::invalid_argument(format!("spec.name: {text}")),
        Refusal::NameTaken { .. }
        | Refusal::PortTaken { .. }
        | Refusal::RouteTaken { .. }
        | Refusal::RangeTaken { .. }
        | Refusal::AddressTaken { .. }
        | Refusal::Exists { .. } => Status::already_exists(text),
        Refusal::LastVoter { .. }
        | Refusal::RootChanging
        | Refusal::NoCanary { .. }
        | Refusal::Volume { .. }
        | Refusal::Behind { .. }
        | Refusal::NodeUp { .. }
        | Refusal::LastCopy { .. }
        | Refusal::LastManager { .. }
        | Refusal::InUse { .. }
        | Refusal::AlwaysThere { .. }
        | Refusal::NotAttachable { .. } => Status::failed_precondition(text),
        Refusal::Limit(_) | Refusal::NetworkFull { .. } | Refusal::PoolsExhausted { .. } => {
            Status::resource_exhausted(text)
        }
        Refusal::Stale { .. } => Status::aborted(text),
        Refusal::StackBusy { .. } => with_reason(Status::aborted(text), ErrorReason::StackBusy),
        Refusal::NotFound { .. } | Refusal::NoRevision { .. } => Status::not_found(text),
        Refusal::NotAllowed { .. } | Refusal::OverQuota(_) => audited(Status::permission_denied(text)),
        Refusal::TokenUnknown | Refusal::NotAdmitted { .. } => Status::permission_denied(text),
        Refusal::PlanOutdated => Status::internal(text),
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        ProposeError::Refused(refusal).into()
    }
}

#[cfg(test)]
mod tests {
    use controller_core::PublishedPort;

    use super::*;

    #[test]
    fn a_role_that_is_too_low_has_its_reason_and_the_words_that_older_clients_match() {
        let method = "UpdateService".to_owned();
        let user = "dora".to_owned();
        let needed = UserRole::Operator;
        let role = UserRole::Viewer;
        let status = Status::from(ApiError::RoleTooLow { method, needed, user, role });
        assert_eq!(status.code(), Code::PermissionDenied);
        assert_eq!(status.metadata().get("roadstead-reason").unwrap(), "ERROR_REASON_ROLE_TOO_LOW");
        // The `ctl` of 9839070 knows no reasons.
        assert!(status.message().contains("needs the role"), "{status}");
    }

    #[test]
    fn each_refusal_has_the_code_that_the_interface_promises() {
        let name = "web".to_owned();
        let object = "service web".to_owned();
        let port = PublishedPort { published: 80, target: 80, ..PublishedPort::default() };
        let broken = SpecError { field: "replicas".to_owned(), rule: "must be less".to_owned() };
        let table = [
            (Refusal::Invalid(broken), Code::InvalidArgument, "spec.replicas: must be less"),
            (Refusal::NameTaken { name: name.clone() }, Code::AlreadyExists, "name web"),
            (Refusal::PortTaken { port, service: name.clone() }, Code::AlreadyExists, "80/tcp"),
            (Refusal::Renamed { name, wished: "x".to_owned() }, Code::InvalidArgument, "spec.name: "),
            (Refusal::Stale { object: object.clone(), have: 2, read: 1 }, Code::Aborted, "version 1"),
            (Refusal::NotFound { object: object.clone() }, Code::NotFound, "service web"),
            (Refusal::Exists { object }, Code::AlreadyExists, "service web"),
            (Refusal::TokenUnknown, Code::PermissionDenied, "token"),
        ];
        for (refusal, code, words) in table {
            let status = Status::from(ApiError::from(ProposeError::Refused(refusal)));
            assert_eq!(status.code(), code, "{status}");
            assert!(status.message().contains(words), "{status}");
        }
    }
}
