//! Users: made, changed and removed by administrators.

use container_spec::pattern;

use crate::{
    event::Event,
    object::{ADMIN, User, UserRole, sign_on::IssuerKind},
    refusal::Refusal,
    spec::SpecError,
    state::State,
};

/// The most limits of one user.
const MAX_SERVICES: usize = 256;
/// The most bytes of one thing that a user may ask of hosts.
const MAX_RULE_LEN: usize = 4096;

/// The most nodes that one user lists.
const MAX_NODES: usize = 1024;
const MAX_STACKS: usize = 256;
const MAX_TRUSTS: usize = 64;

fn check(state: &State, user: &User) -> Result<(), Refusal> {
    let broken = |field: &str, rule: &str| {
        Refusal::Invalid(SpecError { field: field.to_owned(), rule: rule.to_owned() })
    };
    let inner = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"-_.@".contains(&b);
    let name = user.name.as_bytes();
    if !(1..=64).contains(&name.len()) || !name.iter().all(|b| inner(*b)) {
        return Err(broken("name", "must be 1 to 64 characters of a-z, 0-9, \"-\", \"_\", \".\" and \"@\""));
    }
    if user.name == ADMIN {
        return Err(broken("name", "admin is reserved for the built-in administrator"));
    }
    if user.services.len() > MAX_SERVICES || user.services.iter().any(|one| one.is_empty() || one.len() > 64)
    {
        return Err(broken("services", "must be at most 256 service names, or prefixes that end in \"*\""));
    }
    let is_rule = |one: &String| (1..=MAX_RULE_LEN).contains(&one.len());
    if user.allowed.len() > MAX_SERVICES || !user.allowed.iter().all(is_rule) {
        return Err(broken("allowed", "must be at most 256 rules of at most 4096 bytes"));
    }
    check_tenancy(state, user).map_err(Refusal::Malformed)?;
    if user.nodes.len() > MAX_NODES {
        return Err(broken("nodes", "must be at most 1024 nodes, or \"*\" for all"));
    }
    // A socket acts as one user.
    for other in state.users().filter(|other| other.name != user.name) {
        if let Some(both) = other.nodes.iter().find(|node| user.nodes.contains(node)) {
            let node = both.parse().ok().and_then(|id| state.node(&id)).map_or(both, |node| &node.name);
            let name = &other.name;
            let rule = format!(
                "{node:?} is already granted to user {name}; change that first: ctl user docker-socket {name} [NODE...]"
            );
            return Err(broken("nodes", &rule));
        }
    }
    Ok(())
}

fn check_tenancy(state: &State, user: &User) -> Result<(), String> {
    if user.trusts.len() > MAX_TRUSTS {
        return Err(format!("a user trusts at most {MAX_TRUSTS} sets of claims"));
    }
    for trusted in &user.trusts {
        let issuer = state.sign_on.issuers.get(&trusted.issuer);
        let issuer = issuer.ok_or_else(|| {
            format!("there is no issuer {:.64?}; add it with `ctl issuer add`", trusted.issuer)
        })?;
        super::claims::check(issuer.kind, trusted)?;
        if issuer.kind == IssuerKind::Oidc && !user.services.is_empty() {
            return Err("people cannot get the rights of a user with --service; use --stack".to_owned());
        }
    }
    let Some(stacks) = &user.stacks else {
        return user.quota.map_or(Ok(()), |_| Err("only a user with --stack can have a quota".to_owned()));
    };
    if !user.services.is_empty() {
        return Err("a user has either --stack or --service".to_owned());
    }
    if stacks.values().chain([&user.role]).any(|role| *role == UserRole::Admin) {
        return Err("the role admin is for the whole cluster; within a stack, an operator may do everything"
            .to_owned());
    }
    if stacks.len() > MAX_STACKS {
        return Err(format!("a user has at most {MAX_STACKS} stacks; use a prefix, such as 'shop-*'"));
    }
    match stacks.keys().find(|stack| stack.len() > 64 || !pattern::is_valid(stack)) {
        Some(stack) => Err(format!(
            "{stack:.70?} is neither a stack's name nor a prefix with a \"*\"; give each one separately"
        )),
        None => Ok(()),
    }
}

fn named(name: &str) -> String {
    format!("user {name}")
}

pub(crate) fn create(state: &mut State, user: &User) -> Result<Vec<Event>, Refusal> {
    check(state, user)?;
    if state.user(&user.id).is_some() || state.user_by_name(&user.name).is_some() {
        return Err(Refusal::Exists { object: named(&user.name) });
    }
    state.begin();
    state.put_user(user.clone());
    Ok([vec![Event::UserChanged(user.id)], super::sign_on::propagate(state)].concat())
}

/// Puts `user` in the place of the one with its name, whose certificates end with its id if that is another one.
pub(crate) fn update(state: &mut State, user: &User) -> Result<Vec<Event>, Refusal> {
    check(state, user)?;
    let Some(old) = state.user_by_name(&user.name) else {
        return Err(Refusal::NotFound { object: named(&user.name) });
    };
    let id = old.id;
    let created_at = old.created_at;
    state.begin();
    take_out(state, &id);
    state.put_user(User { created_at, ..user.clone() });
    Ok([vec![Event::UserChanged(user.id)], super::sign_on::propagate(state)].concat())
}

pub(crate) fn remove(state: &mut State, name: &str) -> Result<Vec<Event>, Refusal> {
    let Some(id) = state.user_by_name(name).map(|user| user.id) else {
        return Err(Refusal::NotFound { object: named(name) });
    };
    state.begin();
    take_out(state, &id);
    Ok([vec![Event::UserRemoved(id)], super::sign_on::propagate(state)].concat())
}

fn take_out(state: &mut State, id: &crate::UserId) {
    if let Some(user) = state.user(id).cloned() {
        state.keep_isolated(&user);
        state.users.remove_mut(id);
    }
}
