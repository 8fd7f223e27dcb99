//! The cluster itself and its join tokens.

use std::sync::Arc;

use crate::event::Event;
use crate::ids::ClusterId;
use crate::object::{Cluster, Role, Sealed, Swarm, Token};
use crate::refusal::Refusal;
use crate::spec::SpecError;
use crate::state::State;
use crate::time::Timestamp;

pub(crate) fn bootstrap(
    state: &mut State,
    id: ClusterId,
    root_der: &[u8],
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    if let Some(cluster) = state.cluster() {
        return Err(Refusal::Exists { object: format!("cluster {}", cluster.id) });
    }
    state.begin();
    state.cluster = Some(Arc::new(Cluster {
        id,
        root_der: root_der.to_vec(),
        created_at: at,
        ingress_removed: false,
        lost_after_seconds: 0,
        absence_hours: 0,
        root_key: None,
        former: Vec::new(),
        floating_addresses: Vec::new(),
        unlock_key: None,
        lock_changes: 0,
        strict_defaults: false,
        swarm: Swarm::default(),
        underlay: crate::object::underlay::Settings::default(),
    }));
    Ok(vec![Event::ClusterMade(id)])
}

pub(crate) fn set_lost_after(state: &mut State, seconds: u32) -> Result<Vec<Event>, Refusal> {
    check_lost_after(seconds)?;
    change(state, |cluster| cluster.lost_after_seconds = seconds)
}

/// Nodes say that they live every second at the most often, and a lost one is not missed for ever.
pub(super) fn check_lost_after(seconds: u32) -> Result<(), Refusal> {
    if !(3..=300).contains(&seconds) {
        let rule = format!("must be 3 to 300 seconds, not {seconds}");
        return Err(Refusal::Invalid(SpecError { field: "lost_after".into(), rule }));
    }
    Ok(())
}

pub(crate) fn set_absence(state: &mut State, hours: u32) -> Result<Vec<Event>, Refusal> {
    check_absence(hours)?;
    change(state, |cluster| cluster.absence_hours = hours)
}

/// An hour to ten years: certificates of nodes live for a day beside that.
pub(super) fn check_absence(hours: u32) -> Result<(), Refusal> {
    if !(1..=87_600).contains(&hours) {
        let rule = format!("must be between one hour and ten years, not {hours} hours");
        return Err(Refusal::Invalid(SpecError { field: "cert_expiry".into(), rule }));
    }
    Ok(())
}

pub(crate) fn set_strict_defaults(state: &mut State, strict: bool) -> Result<Vec<Event>, Refusal> {
    change(state, |cluster| cluster.strict_defaults = strict)
}

pub(crate) fn change_underlay(
    state: &mut State,
    wanted: &crate::object::underlay::Change,
) -> Result<Vec<Event>, Refusal> {
    let settings = wanted.applied_to(state).map_err(Refusal::Invalid)?;
    change(state, |cluster| cluster.underlay = settings)
}

pub(crate) fn set_floating_addresses(
    state: &mut State,
    addresses: &[core::net::IpAddr],
) -> Result<Vec<Event>, Refusal> {
    crate::routes::floating::check(state, addresses).map_err(Refusal::Invalid)?;
    change(state, |cluster| cluster.floating_addresses = addresses.to_vec())
}

pub(crate) fn lock_keys(state: &mut State, unlock_key: Option<&Sealed>) -> Result<Vec<Event>, Refusal> {
    change(state, |cluster| {
        cluster.unlock_key = unlock_key.cloned();
        cluster.lock_changes += 1;
    })
}

pub(super) fn change(state: &mut State, change: impl FnOnce(&mut Cluster)) -> Result<Vec<Event>, Refusal> {
    let missing = || Refusal::NotFound { object: "cluster yet".into() };
    let mut cluster = state.cluster().cloned().ok_or_else(missing)?;
    change(&mut cluster);
    state.begin();
    state.cluster = Some(Arc::new(cluster));
    Ok(vec![Event::ClusterChanged])
}

pub(crate) fn create_token(
    state: &mut State,
    hash: &str,
    role: Role,
    expires: Timestamp,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let known = state.token(hash).map(|token| (token.role, (token.expires, token.hash.clone())));
    if known.as_ref().is_some_and(|(known, _)| *known != role) {
        return Err(Refusal::Exists { object: "this join token".into() });
    }
    state.begin();
    // The same token again lives longer.
    if let Some((_, end)) = known {
        state.index.token_ends.remove_mut(&end);
    }
    while let Some(end) = state.index.token_ends.first().filter(|(end, _)| *end <= at).cloned() {
        state.tokens.remove_mut(&end.1);
        state.index.token_ends.remove_mut(&end);
    }
    state.put_token(Arc::new(Token { hash: hash.to_owned(), role, expires, created_at: at }));
    Ok(vec![Event::TokenCreated])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_lives_longer_when_it_is_made_again_for_the_same_role() {
        let mut state = State::default();
        let mut make =
            |role, expires, at| create_token(&mut state, "hash", role, Timestamp(expires), Timestamp(at));
        assert!(make(Role::Agent, 10, 0).is_ok());
        assert!(make(Role::Controller, 20, 1).is_err());
        assert!(make(Role::Agent, 20, 1).is_ok());
        assert_eq!(state.token("hash").map(|token| token.expires), Some(Timestamp(20)));
        assert!(state.check().is_empty(), "{:?}", state.check());
    }
}
