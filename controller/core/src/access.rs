//! Who may do what. [`decide`] is the one function that judges a user, an action and an object's owner: gRPC, Docker's
//! sockets, the dashboard and the registry all ask it.

pub mod claims;
pub mod hosts;
mod object;
pub mod quota;
pub mod rule;
pub mod sign_on;
pub(crate) mod user;

use crate::object::{User, UserRole};

pub use self::object::{Kind, Object, namespace};

/// What a user wants to do with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// See that it exists, and its settings and state.
    Read,
    /// Read what its programs print.
    ReadLogs,
    /// Read the values of its variables and of its routes' request headers.
    ReadEnv,
    /// Mount, join or run it in a service; pull an image; read a config.
    Use,
    /// Create, change or remove it.
    Change,
    /// Run commands in its containers, or copy their files.
    Exec,
    /// Replace or delete its data.
    Restore,
}

impl Action {
    /// All actions, as `ctl user can` names them.
    pub const ALL: [(&str, Self); 7] = [
        ("read", Self::Read),
        ("logs", Self::ReadLogs),
        ("env", Self::ReadEnv),
        ("use", Self::Use),
        ("change", Self::Change),
        ("exec", Self::Exec),
        ("restore", Self::Restore),
    ];

    /// What stands between "may" and the object.
    #[must_use]
    pub fn verb(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::ReadLogs => "read the logs of",
            Self::ReadEnv => "read the variables of",
            Self::Use => "use",
            Self::Change => "change",
            Self::Exec => "enter",
            Self::Restore => "restore or delete",
        }
    }
}

/// The answer of [`decide`], with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// Allowed: the user has this role where the object is.
    Role(UserRole),
    /// Allowed by this rule.
    Rule(&'a str),
    /// Refused: it takes this role, and the user has a lower one there.
    NeedsRole(UserRole),
    /// Refused: it is in none of the user's stacks.
    OtherStack,
    /// Refused: the user has a list of services, which does not cover it.
    OtherService,
}

impl Verdict<'_> {
    /// Whether the user may.
    #[must_use]
    pub fn is_allowed(self) -> bool {
        matches!(self, Self::Role(_) | Self::Rule(_))
    }

    /// The reason in words. It never names another stack.
    #[must_use]
    pub fn reason(self, user: &User, object: &Object<'_>) -> String {
        let has_place = user.stacks.is_some() && !object.stack.is_empty();
        let place = if has_place { format!(" in stack {}", object.stack) } else { String::new() };
        match self {
            Self::Role(role) => format!("the user has the role {role}{place}"),
            Self::Rule(rule) => format!("the user has the rule {rule}"),
            Self::NeedsRole(role) => format!("that needs the role {role}{place}"),
            Self::OtherStack => {
                let stacks: Vec<&str> =
                    user.stacks.iter().flatten().map(|(stack, _)| stack.as_str()).collect();
                format!(
                    "it is not in the user's stacks ({})",
                    if stacks.is_empty() { "none".to_owned() } else { stacks.join(", ") }
                )
            }
            Self::OtherService => format!("the user may change only services {}", user.services.join(", ")),
        }
    }
}

/// Whether a user may do something to an object.
#[must_use]
pub fn decide<'a>(user: &'a User, action: Action, object: &Object<'_>) -> Verdict<'a> {
    let needed = match action {
        Action::Read | Action::ReadLogs => UserRole::Viewer,
        Action::ReadEnv if user.has_rule("env") => UserRole::Viewer,
        Action::Use if object.kind == Kind::Image => UserRole::Viewer,
        // The data of a stack is its team's. An operator of the whole cluster owns none.
        Action::Restore if user.stacks.is_none() => UserRole::Admin,
        Action::ReadEnv | Action::Use | Action::Change | Action::Exec | Action::Restore => UserRole::Operator,
    };
    let is_listed = user.services.is_empty()
        || match action {
            Action::Read => true,
            Action::Use => object.kind == Kind::Image || user.has_service(object.name),
            Action::ReadLogs | Action::ReadEnv | Action::Change => {
                object.kind == Kind::Service && user.has_service(object.name)
            }
            Action::Exec | Action::Restore => false,
        };
    let refusal = match user.role_in(object.stack) {
        None => Verdict::OtherStack,
        Some(role) if role < needed => Verdict::NeedsRole(needed),
        Some(_) if !is_listed => Verdict::OtherService,
        Some(role) => return Verdict::Role(role),
    };
    let is_grantable =
        matches!(action, Action::Read | Action::Use) && user.role >= needed && !user.allowed.is_empty();
    is_grantable.then(|| rule::find(user, &object.rule())).flatten().map_or(refusal, Verdict::Rule)
}

/// As [`decide`], without the reason.
#[must_use]
pub fn may(user: &User, action: Action, object: &Object<'_>) -> bool {
    decide(user, action, object).is_allowed()
}

/// Whether a change has taken no right away, so that the user's open calls may go on.
#[must_use]
pub fn keeps_rights(before: &User, after: &User) -> bool {
    let patterns = before.stacks.iter().chain(&after.stacks).flatten().map(|(pattern, _)| pattern.as_str());
    let keeps_services = after.services.is_empty()
        || !before.services.is_empty() && before.services.iter().all(|name| after.has_service(name));
    after.role >= before.role
        && (after.stacks.is_none() || before.stacks.is_some())
        && patterns.into_iter().all(|pattern| after.role_in(pattern) >= before.role_in(pattern))
        && keeps_services
        && before.allowed.iter().all(|rule| after.has_rule(rule))
        && rule::node_labels(after).all(|label| rule::node_labels(before).any(|old| old == label))
}

#[cfg(test)]
mod tests;
