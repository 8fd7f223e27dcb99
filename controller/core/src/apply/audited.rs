//! Commands that a person asked for: whether the user may, as the State says at this very moment, and the entry in the
//! audit log, in the same step as the change itself.

use crate::command::{Command, VolumeChange};
use crate::event::Event;
use crate::object::alert::AlertChange;
use crate::object::{ADMIN, StackState, StackStep, User, git, preview, sign_on, start_check};
use crate::refusal::Refusal;
use crate::state::State;
use crate::state::audit::write;
use crate::time::Timestamp;
use crate::volume::cluster::apply;

/// What a command does to what.
struct AuditedAction {
    action: &'static str,
    object: String,
    /// The name of the service, if it is about one.
    service: Option<String>,
}

pub(super) fn apply(state: &mut State, user: &str, command: &Command, at: Timestamp) -> Vec<Event> {
    let audited = audited(state, command);
    let known = user.parse().ok().and_then(|id| state.user(&id)).cloned();
    let events = match allowed(user, known.as_deref(), &audited)
        .or_else(|refusal| if ends_own_login(state, user, command) { Ok(()) } else { Err(refusal) })
        .and_then(|()| own_hosts(state, known.as_deref(), command))
    {
        Ok(()) if let Some(user) = known.as_ref().filter(|user| user.stacks.is_some()) => {
            super::team::apply(state, user, command).unwrap_or_else(|refusal| vec![Event::Refused(refusal)])
        }
        Ok(()) => super::apply(state, command),
        Err(refusal) => vec![Event::Refused(refusal)],
    };
    let refused = events.iter().find_map(|event| match event {
        Event::Refused(why) => Some(why.to_string()),
        _ => None,
    });
    let user = known.map_or_else(|| user.to_owned(), |user| user.name.clone());
    write(state, user, audited.action, audited.object, refused.unwrap_or_default(), at);
    events
}

fn allowed(id: &str, user: Option<&User>, audited: &AuditedAction) -> Result<(), Refusal> {
    let refuse =
        |name: &str| Err(Refusal::NotAllowed { user: name.to_owned(), object: audited.object.clone() });
    match (user, &audited.service) {
        (None, _) if id == ADMIN => Ok(()),
        // Removed since the call began.
        (None, _) => refuse(id),
        (Some(user), _) if user.services.is_empty() => Ok(()),
        (Some(user), Some(service)) if user.has_service(service) => Ok(()),
        (Some(user), _) => refuse(&user.name),
    }
}

/// Anybody may log out, and revoke their own registry tokens.
fn ends_own_login(state: &State, user: &str, command: &Command) -> bool {
    if let Command::ChangeAccess(change) = command {
        return matches!(**change, sign_on::Change::LogOut(_));
    }
    let Command::ChangeRegistry { change, .. } = command else { return false };
    let crate::object::registry::Change::RevokeToken(name) = &**change else { return false };
    state.registry.tokens.values().any(|token| token.name == *name && token.user == user)
}

/// A user who may change only some services must not route the host of another.
fn own_hosts(state: &State, user: Option<&User>, command: &Command) -> Result<(), Refusal> {
    match (user, command) {
        (Some(user), Command::CreateService { spec, .. } | Command::UpdateService { spec, .. }) => {
            state.check_hosts(user, spec)
        }
        (Some(user), Command::RestoreService { id, .. }) => {
            let previous = state.service(id).and_then(|service| service.previous_spec.as_ref());
            previous.map_or(Ok(()), |previous| state.check_hosts(user, &previous.spec))
        }
        _ => Ok(()),
    }
}

fn audited(state: &State, command: &Command) -> AuditedAction {
    let plain = |action, object: String| AuditedAction { action, object, service: None };
    let service = |action, name: String| AuditedAction {
        action,
        object: format!("service {name}"),
        service: Some(name),
    };
    let service_name =
        |id| state.service(id).map_or_else(|| id.to_string(), |service| service.spec.name.clone());
    let node =
        |id| format!("node {}", state.node(id).map_or_else(|| id.to_string(), |node| node.name.clone()));
    let file = |id| {
        state.file(id).map_or_else(|| format!("file {id}"), |file| format!("{} {}", file.kind, file.name))
    };
    match command {
        Command::CreateService { spec, .. } => service("create", spec.name.clone()),
        Command::UpdateService { id, .. } => service("update", service_name(id)),
        Command::RollBackService { id, .. } | Command::RestoreService { id, .. } => {
            service("roll back", service_name(id))
        }
        Command::EndCanary { id, .. } => service("promote", service_name(id)),
        Command::MoveTasks { service: id, .. } => service("rebalance", service_name(id)),
        Command::RemoveService { id, .. } => service("remove", service_name(id)),
        Command::UpdateNode { id, .. } => plain("update", node(id)),
        Command::PromoteNode { id, .. } => plain("promote", node(id)),
        Command::DemoteNode { id } => plain("demote", node(id)),
        Command::UpdateSwarm { .. } => plain("change", "swarm settings or join tokens".to_owned()),
        Command::RemoveNode { id, .. } => plain("remove", node(id)),
        Command::CreateNetwork { spec, .. } => plain("create", format!("network {}", spec.name)),
        Command::RemoveNetwork { id } | Command::RemoveIngress { id } => {
            let name = state.network(id).map_or_else(|| id.to_string(), |network| network.spec.name.clone());
            plain("remove", format!("network {name}"))
        }
        Command::CreateFile { file } => plain("create", format!("{} {}", file.kind, file.name)),
        Command::UpdateFile { id, .. } => plain("update", file(id)),
        Command::RemoveFile { id } => plain("remove", file(id)),
        Command::ChangeStack { name, step, .. } => plain(stack_action(step), format!("stack {name}")),
        Command::ChangePreview(preview::Change::Extend { stack, .. }) => {
            plain("extend", format!("preview {stack}"))
        }
        Command::ChangeFollow(change) => match &change.step {
            git::Step::Follow { source, .. } => {
                let user = state.user_name(source.user.as_str()).unwrap_or_default();
                plain(
                    "follow",
                    format!("{} {} with stack {} as {user}", source.url, source.branch, change.stack),
                )
            }
            git::Step::Unfollow => plain("unfollow", format!("stack {}", change.stack)),
            git::Step::Hold { .. } => plain("hold back", format!("a deploy of stack {}", change.stack)),
            git::Step::LeaveData { commit } => {
                plain("leave data", format!("stack {} with commit {commit:.7}", change.stack))
            }
            _ => plain("sync", format!("stack {}", change.stack)),
        },
        Command::ChangeStartCheck(change) => {
            plain(start_check_action(&change.step), format!("start check of stack {}", change.stack))
        }
        Command::ChangeVariables(change) => {
            let (action, object) = crate::variables::describe(change);
            plain(action, object)
        }
        Command::CreateUser { user } => plain("create", with_rights(user)),
        Command::UpdateUser { user } => plain("update", with_rights(user)),
        Command::RemoveUser { name } => plain("remove", format!("user {name}")),
        Command::ChangeAccess(change) => sign_on_action(change),
        Command::CreateToken { .. } => plain("create", "join token".to_owned()),
        Command::Routing(crate::object::routing::RoutingChange::Renew(hosts)) => {
            plain("renew", format!("certificates of {}", hosts.join(", ")))
        }
        Command::Routing(_) => plain("change", "settings of routes".to_owned()),
        Command::SetFloatingAddresses { .. } => plain("change", "floating addresses".to_owned()),
        Command::SetAbsence { .. } => plain("change", "how long nodes may be away".to_owned()),
        Command::ChangeUnderlay(_) => plain("change", "encryption between nodes".to_owned()),
        Command::SetStrictDefaults { .. } => plain("change", "security defaults of stacks".to_owned()),
        Command::ForgetVolume { name, .. } => plain("forget", crate::object::location::title(name)),
        Command::ChangeVolume { change, .. } => {
            let names: Vec<String> = apply::names(state, change).into_iter().collect();
            plain(volume_action(change), format!("volume {}", names.join(", ")))
        }
        Command::ChangeProtection { .. } => plain("change", "backups of the cluster".to_owned()),
        Command::ChangeRecovery { change, .. } => {
            let (action, object) = crate::lost_hosts::apply::describe(change);
            plain(action, object)
        }
        Command::ChangeAlerts { change, .. } => alert_deed(change),
        Command::ChangeRegistry { change, .. } => {
            let (action, object) = crate::image::registry::apply::describe(change);
            plain(action, object)
        }
        Command::ChangeTrust { change, .. } => {
            let (action, object) = change.describe();
            plain(action, object)
        }
        Command::LockKeys { unlock_key } => {
            let action = if unlock_key.is_some() { "lock" } else { "unlock" };
            plain(action, "keys of the controllers".to_owned())
        }
        Command::ReplaceRoot { .. } => plain("replace", "root certificate".to_owned()),
        // The name that the log gives it says what it is.
        other => plain("change", other.kind()),
    }
}

fn with_rights(user: &User) -> String {
    let stacks = user
        .stacks
        .iter()
        .flatten()
        .map(|(stack, role)| format!(" --stack={stack}={}", user.role.min(*role)));
    let services = user.services.iter().map(|service| format!(" --service={service}"));
    let rules = user.allowed.iter().map(|rule| format!(" {rule}"));
    let claims = user.trusts.iter().flat_map(|trusted| {
        trusted.claims.iter().map(|(name, value)| format!(" {}:{name}={value}", trusted.issuer))
    });
    format!(
        "user {} ({}){}",
        user.name,
        user.role,
        String::from_iter(stacks.chain(services).chain(rules).chain(claims))
    )
}

fn sign_on_action(change: &sign_on::Change) -> AuditedAction {
    let audited = |action, object: String| AuditedAction { action, object, service: None };
    match change {
        sign_on::Change::SetIssuer(issuer) => {
            audited("set", format!("issuer {} ({})", issuer.name, issuer.url))
        }
        sign_on::Change::RemoveIssuer(name) => audited("remove", format!("issuer {name}")),
        _ => audited("log out", "session".to_owned()),
    }
}

fn alert_deed(change: &AlertChange) -> AuditedAction {
    let audited = |action, object: String| AuditedAction { action, object, service: None };
    let or_all = |text: &str| if text.is_empty() { "*".to_owned() } else { text.to_owned() };
    match change {
        AlertChange::SetReceiver(receiver) => audited("set", format!("receiver {}", receiver.name)),
        AlertChange::RemoveReceiver(name) => audited("remove", format!("receiver {name}")),
        AlertChange::Silence(silence) => {
            let stack =
                if silence.stack.is_empty() { String::new() } else { format!(" in stack {}", silence.stack) };
            audited(
                "silence",
                format!("alert {} of {}{stack}", or_all(&silence.check), or_all(&silence.object)),
            )
        }
        AlertChange::Unsilence(id) => audited("remove", format!("silence {id}")),
        _ => audited("change", "settings of alerts".to_owned()),
    }
}

fn volume_action(change: &VolumeChange) -> &'static str {
    match change {
        VolumeChange::Create { .. } => "create",
        VolumeChange::StartMove { .. } => "move",
        VolumeChange::AbortMove { .. } => "cancel the move of",
        VolumeChange::Fence { .. } => "fail over",
        VolumeChange::Remove { .. } | VolumeChange::Purge { .. } => "remove",
        VolumeChange::Replace(_) => "replace the data of",
        _ => "update",
    }
}

fn start_check_action(step: &start_check::Step) -> &'static str {
    match step {
        start_check::Step::Schedule { .. } => "schedule",
        start_check::Step::TurnOff => "turn off",
        start_check::Step::Cancel { .. } => "cancel",
        _ => "begin",
    }
}

fn stack_action(step: &StackStep) -> &'static str {
    match step {
        StackStep::Begin { revision, .. } if revision.state == StackState::Removing => "remove",
        StackStep::Begin { revision, .. } if revision.restores.is_some() => "roll back",
        StackStep::Begin { .. } | StackStep::Redeploy { .. } => "deploy",
        _ => "cancel the deploy of",
    }
}
