//! Decides every act that can cost users their data: deleting it, replacing it, starting a service without it, and doing
//! finished work on it again.
//!
//! The functions that perform such an act take a [`Permit`], and only this crate can make one. There are two ways:
//!
//! - a user gave a [`Command`] that names the effect: [`Permit::for_command`];
//! - a [`Policy`] applies. Each has a function here, which takes what the caller has observed.
//!
//! Silence, a date on a clock, a missing record and a missing path are no observations, and no function here permits
//! anything because of them alone.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod backups;
mod command;
pub mod jobs;
#[cfg(test)]
mod manual;
pub mod node;
mod policy;
pub mod volumes;

pub use self::command::Command;
pub use self::policy::{Description, Policy};

/// The kinds of act that can cost data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Data is deleted, or moved to the trash.
    Delete,
    /// Other data takes the place of a volume's data.
    Replace,
    /// A service starts on an empty volume or folder, or backups begin in an empty repository.
    StartEmpty,
    /// Work that has completed is done again.
    Repeat,
}

/// Why an act was permitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A user asked for it.
    Command(Command),
    /// The cluster does it by itself.
    Policy(Policy),
}

/// Proof that this crate has permitted an act.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Permit(Reason);

impl Permit {
    /// Permits what a user's command names. Clippy allows this call only where a request is handled.
    pub fn for_command(command: Command) -> Self {
        Self(Reason::Command(command))
    }

    fn for_policy(policy: Policy) -> Self {
        Self(Reason::Policy(policy))
    }

    /// Why the act was permitted.
    #[must_use]
    pub fn reason(self) -> Reason {
        self.0
    }

    /// What was permitted.
    #[must_use]
    pub fn act(self) -> Act {
        match self.0 {
            Reason::Command(command) => command.act(),
            Reason::Policy(policy) => policy.describe().act,
        }
    }
}
