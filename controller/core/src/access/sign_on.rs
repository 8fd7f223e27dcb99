//! Applies changes of issuers and sessions, and keeps each person's rights equal to those of their groups.

use std::collections::{BTreeMap, BTreeSet};

use crate::event::Event;
use crate::object::sign_on::{Change, Issuer, Person, Session, SignOn};
use crate::object::{User, UserRole};
use crate::refusal::Refusal;
use crate::state::{State, audit};
use crate::time::Timestamp;

const MAX_ISSUERS: usize = 32;
/// Logins create no more users than this.
const MAX_USERS: usize = 10_000;
/// A further login ends the user's oldest.
const MAX_SESSIONS_PER_USER: usize = 200;

impl State {
    /// Issuers and sessions.
    #[must_use]
    pub fn sign_on(&self) -> &SignOn {
        &self.sign_on
    }

    /// The user that this person's first login has created.
    #[must_use]
    pub fn user_of(&self, person: &Person) -> Option<&User> {
        let is_same = |known: &Person| known.issuer == person.issuer && known.subject == person.subject;
        self.users().map(AsRef::as_ref).find(|user| user.person.as_deref().is_some_and(is_same))
    }

    /// The users whose rights a person has.
    #[must_use]
    pub fn groups_of(&self, person: &Person) -> Vec<&User> {
        self.users().map(AsRef::as_ref).filter(|user| !user.trusts.is_disjoint(&person.matched)).collect()
    }
}

pub(crate) fn apply(state: &mut State, change: &Change) -> Result<Vec<Event>, Refusal> {
    match change {
        Change::SetIssuer(issuer) => set_issuer(state, issuer),
        Change::RemoveIssuer(name) => remove_issuer(state, name),
        Change::SetPerson { id, name, person, at } => {
            set_person(state, &User::new(*id, name, UserRole::Viewer, *at), person)
        }
        Change::LogIn { id, session, origin, at } => log_in(state, id, session, origin, *at),
        Change::LogOut(id) => {
            state.begin();
            end_sessions(state, |other, _| other == id);
            Ok(vec![Event::Noted])
        }
        Change::Refused(entry) => Ok(audit::refuse(state, entry)),
    }
}

fn set_issuer(state: &mut State, issuer: &Issuer) -> Result<Vec<Event>, Refusal> {
    let issuers = &state.sign_on.issuers;
    match issuers.get(&issuer.name) {
        // Another provider's people must not become this one's.
        Some(old) if old.url != issuer.url || old.kind != issuer.kind => {
            return Err(Refusal::Exists { object: format!("issuer {} with another URL or kind", old.name) });
        }
        None if issuers.size() >= MAX_ISSUERS => {
            return Err(Refusal::Limit(format!("a cluster has at most {MAX_ISSUERS} issuers; remove one")));
        }
        _ => {}
    }
    state.begin();
    state.sign_on.issuers.insert_mut(issuer.name.clone(), issuer.clone());
    Ok(vec![Event::Noted])
}

fn remove_issuer(state: &mut State, name: &str) -> Result<Vec<Event>, Refusal> {
    if !state.sign_on.issuers.remove_mut(name) {
        return Err(Refusal::NotFound { object: format!("issuer {name:.64}") });
    }
    state.begin();
    for user in state.users.clone().values().filter(|user| !user.trusts.is_empty()) {
        let mut user = User::clone(user);
        user.trusts.retain(|trusted| trusted.issuer != name);
        state.put_user(user);
    }
    Ok([vec![Event::Noted], propagate(state)].concat())
}

fn set_person(state: &mut State, new: &User, person: &Person) -> Result<Vec<Event>, Refusal> {
    let Some(mut known) = state.user_of(person).cloned() else {
        if state.users.size() >= MAX_USERS {
            return Err(Refusal::Limit(format!("the cluster has {MAX_USERS} users; remove some")));
        }
        return super::user::create(state, &User { person: Some(Box::new(person.clone())), ..new.clone() });
    };
    known.person.iter_mut().for_each(|known| known.matched.clone_from(&person.matched));
    state.begin();
    state.put_user(known);
    Ok([vec![Event::Noted], propagate(state)].concat())
}

pub(crate) fn log_in(
    state: &mut State,
    id: &str,
    session: &Session,
    origin: &str,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let sessions = &state.sign_on.sessions;
    if !is_valid(state, session)
        || session.parent.as_ref().is_some_and(|parent| !sessions.contains_key(parent))
    {
        return Err(Refusal::NotFound { object: "user of this login".to_owned() });
    }
    let own: Vec<_> = sessions.iter().filter(|(_, other)| other.user == session.user).collect();
    let oldest =
        own.iter().min_by_key(|(_, other)| other.expires).filter(|_| own.len() >= MAX_SESSIONS_PER_USER);
    let oldest = oldest.map(|(id, _)| (*id).clone());
    state.sign_on.sessions.insert_mut(id.to_owned(), session.clone());
    end_sessions(state, |id, other| other.expires <= at || oldest.as_deref() == Some(id));
    Ok(audit::note(state, session.user.as_str(), "log in", origin, at))
}

fn is_valid(state: &State, session: &Session) -> bool {
    state
        .user(&session.user)
        .is_some_and(|user| session.matched.as_ref().is_none_or(|matched| user.trusts.contains(matched)))
}

/// Ends sessions, with those of their dashboard links and with their registry tokens.
pub(crate) fn end_sessions(state: &mut State, has_ended: impl Fn(&str, &Session) -> bool) {
    let all = state.sign_on.sessions.clone();
    let parent_has_ended = |parent: &String| all.get(parent).is_none_or(|session| has_ended(parent, session));
    for (id, session) in &all {
        if has_ended(id, session) || session.parent.as_ref().is_some_and(parent_has_ended) {
            state.sign_on.sessions.remove_mut(id);
        }
    }
    for (hash, token) in &state.registry.tokens.clone() {
        if token.session.as_ref().is_some_and(|id| !state.sign_on.sessions.contains_key(id)) {
            state.registry.tokens.remove_mut(hash);
        }
    }
}

/// After a change of users: gives people their groups' rights, removes those without a group, and ends orphaned sessions.
pub(super) fn propagate(state: &mut State) -> Vec<Event> {
    let users = state.users.clone();
    let trusting: Vec<&User> =
        users.values().map(AsRef::as_ref).filter(|user| !user.trusts.is_empty()).collect();
    let mut events = Vec::new();
    for (user, person) in users.values().filter_map(|user| Some((user, user.person.as_ref()?))) {
        let groups: Vec<&User> =
            trusting.iter().copied().filter(|group| !group.trusts.is_disjoint(&person.matched)).collect();
        match with_rights(user, person, &groups) {
            Some(changed) if changed == **user => {}
            Some(changed) => {
                state.put_user(changed);
                events.push(Event::UserChanged(user.id));
            }
            None => {
                state.users.remove_mut(&user.id);
                events.push(Event::UserRemoved(user.id));
            }
        }
    }
    let current = state.clone();
    end_sessions(state, |_, session| !is_valid(&current, session));
    events
}

/// A person with the rules of all groups, and in each stack the highest of their roles. `None` without a group.
fn with_rights(user: &User, person: &Person, groups: &[&User]) -> Option<User> {
    let role = groups.iter().map(|group| group.role).max()?.min(person.max_role);
    let of_cluster = groups.iter().filter(|group| group.stacks.is_none()).map(|group| group.role).max();
    let patterns =
        groups.iter().flat_map(|group| group.stacks.iter().flatten()).map(|(pattern, _)| pattern.as_str());
    let highest = |pattern: &str| {
        Some((pattern.to_owned(), groups.iter().filter_map(|group| group.role_in(pattern)).max()?))
    };
    let stacks: BTreeMap<_, _> = patterns.chain(["*"]).filter_map(highest).collect();
    let allowed: BTreeSet<_> = groups.iter().flat_map(|group| &group.allowed).cloned().collect();
    Some(User {
        role,
        stacks: (of_cluster < Some(role)).then_some(stacks),
        allowed: allowed.into_iter().collect(),
        ..user.clone()
    })
}
