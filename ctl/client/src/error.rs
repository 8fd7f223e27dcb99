//! Failures as people see them: what failed and why, what to do next, and an
//! exit code that scripts can tell apart.

mod reason;

use std::fmt;
use std::io;
use std::path::Path;

use tonic::{Code, Status};

pub use self::reason::Reason;

/// What went wrong, as far as the exit code tells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A defect or a failure without a class of its own: exit code 1.
    Internal,
    /// The command line makes no sense (clap uses the same): exit code 2.
    Usage,
    /// The object is not there: exit code 3.
    NotFound,
    /// A name or port is taken, or someone else changed the object: exit code 4.
    Conflict,
    /// Controller, agent or registry can't be reached: exit code 5.
    Unavailable,
    /// The request broke a rule: exit code 6.
    Invalid,
    /// It was accepted, but the tasks did not come to run: exit code 7.
    NotConverged,
    /// The caller may not do that: exit code 8.
    Denied,
    /// This machine lacks something: root, a kernel feature, a free port: exit code 9.
    Environment,
    /// A container could not be run, for no fault of its program: exit code 125.
    Run,
    /// The program in the container can't be executed: exit code 126.
    NotExecutable,
    /// The program is not in the container: exit code 127.
    NoProgram,
}

impl Kind {
    /// The exit code of a command that failed this way.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Internal => 1,
            Self::Usage => 2,
            Self::NotFound => 3,
            Self::Conflict => 4,
            Self::Unavailable => 5,
            Self::Invalid => 6,
            Self::NotConverged => 7,
            Self::Denied => 8,
            Self::Environment => 9,
            Self::Run => 125,
            Self::NotExecutable => 126,
            Self::NoProgram => 127,
        }
    }
}

/// A failed operation.
#[derive(Debug)]
pub struct CommandError {
    /// Decides the exit code.
    pub kind: Kind,
    /// What failed and why, one line.
    pub message: String,
    /// What to do next, a line each.
    pub hints: Vec<String>,
    /// The cause, if it is one that callers act on.
    pub reason: Option<Reason>,
}

impl CommandError {
    /// An error of a kind.
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), hints: Vec::new(), reason: None }
    }

    /// An error without a class of its own.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(Kind::Internal, message)
    }

    /// A file of this machine cannot be read or written.
    pub fn file(path: &Path, error: &io::Error) -> Self {
        let kind = if error.kind() == io::ErrorKind::NotFound { Kind::NotFound } else { Kind::Environment };
        Self::new(kind, format!("{}: {error}", path.display()))
    }

    /// Adds a line that says what to do next.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hints.push(hint.into());
        self
    }

    /// Adds the reason that callers decide by.
    #[must_use]
    pub(crate) fn because(mut self, reason: Option<Reason>) -> Self {
        self.reason = reason;
        self
    }

    /// Whether connecting failed because the host has no agent for this user.
    pub fn is_no_agent(&self) -> bool {
        self.reason == Some(Reason::NoAgent)
    }

    /// The same failure under another exit code.
    #[must_use]
    pub fn of_kind(mut self, kind: Kind) -> Self {
        self.kind = kind;
        self
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for CommandError {}

impl From<Status> for CommandError {
    fn from(status: Status) -> Self {
        let kind = match status.code() {
            Code::NotFound => Kind::NotFound,
            Code::AlreadyExists | Code::Aborted => Kind::Conflict,
            Code::Unavailable | Code::DeadlineExceeded => Kind::Unavailable,
            Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => Kind::Invalid,
            Code::PermissionDenied | Code::Unauthenticated => Kind::Denied,
            _ => Kind::Internal,
        };
        let kind = match status.metadata().get("exit-code").map(|code| code.as_bytes()) {
            Some(b"127") => Kind::NoProgram,
            Some(b"126") => Kind::NotExecutable,
            Some(_) => Kind::Run,
            None => kind,
        };
        let error = Self { reason: Reason::of(&status), ..Self::new(kind, status.message()) };
        match status.code() {
            Code::Aborted if error.reason == Some(Reason::StackBusy) => error,
            Code::Aborted => {
                error.hint("someone else changed it in the meantime: check its current state and retry")
            }
            // The user is authenticated, so a new certificate would not help.
            Code::PermissionDenied if error.reason == Some(Reason::RoleTooLow) => {
                error.hint("an administrator can change that:  ctl user role NAME ROLE")
            }
            Code::Unauthenticated if error.reason == Some(Reason::SessionEnded) => error.hint("log in again:  ctl context login"),
            Code::Unauthenticated => {
                error.hint("the context's certificate was refused; an administrator can issue a new one:  ctl user rekey NAME --out DIR")
            }
            Code::Unimplemented if error.message.is_empty() => {
                Self::internal("the controller or agent is too old for this command")
                    .hint("compare the versions, and upgrade it:  ctl version")
            }
            Code::Unknown => error.hint("the result is unknown; check before you retry"),
            _ => error,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_its_own_exit_code() {
        let kinds = [
            Kind::Internal,
            Kind::Usage,
            Kind::NotFound,
            Kind::Conflict,
            Kind::Unavailable,
            Kind::Invalid,
            Kind::NotConverged,
            Kind::Denied,
            Kind::Environment,
            Kind::Run,
            Kind::NotExecutable,
            Kind::NoProgram,
        ];
        let codes: std::collections::BTreeSet<u8> = kinds.iter().map(|kind| kind.exit_code()).collect();
        assert_eq!(codes.len(), kinds.len());
        assert!(!codes.contains(&0));
    }

    #[test]
    fn a_stale_write_says_to_look_again() {
        let error = CommandError::from(Status::aborted("service web was changed"));
        assert_eq!(error.kind, Kind::Conflict);
        assert_eq!(error.hints.len(), 1);
    }

    #[test]
    fn only_who_is_not_known_is_told_to_get_a_certificate() {
        let hints = |status: Status| CommandError::from(status).hints.join("\n");
        assert!(hints(Status::unauthenticated("no certificate")).contains("ctl user rekey"));
        let refused = "UpdateService needs the role operator, user dora is viewer";
        assert!(hints(Status::permission_denied(refused)).contains("ctl user role"));
        assert_eq!(hints(Status::permission_denied("user ed may not change service db")), "");
    }

    #[test]
    fn a_container_that_cannot_start_has_dockers_exit_codes() {
        for code in [125, 126, 127_u16] {
            let mut status = Status::failed_precondition("cannot start");
            status.metadata_mut().insert("exit-code", code.into());
            assert_eq!(u16::from(CommandError::from(status).kind.exit_code()), code);
        }
    }
}
