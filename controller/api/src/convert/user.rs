//! Users, to and from the API.

use std::collections::BTreeSet;

use container_spec::pattern;
use controller_core::access::rule;
use controller_core::object::sign_on::TrustedClaims;
use controller_core::{Quota, Refusal, SpecError, State, User, UserRole};
use proto::v1;

use crate::error::ApiError;

/// The user `base` with the rights of a request. Rules and services that it has already may stay, however they are spelt.
/// The core judges the rest.
pub fn from_wire(state: &State, wanted: v1::User, base: User) -> Result<User, ApiError> {
    let v1::User { services, allowed, nodes, tenancy, .. } = wanted;
    allowed.iter().filter(|rule| !base.has_rule(rule)).try_for_each(|new| rule::check(new))?;
    if let Some(wrong) =
        services.iter().find(|name| !base.services.contains(name) && !pattern::is_valid(name))
    {
        return Err(Refusal::Malformed(format!(
            "{wrong:.70?} is neither a service's name nor a prefix with a \"*\"; give each one separately"
        ))
        .into());
    }
    let nodes: BTreeSet<String> = nodes.iter().map(|node| node_id(state, node)).collect::<Result<_, _>>()?;
    let mut user =
        User { role: role(&wanted.role)?, services, allowed, nodes: nodes.into_iter().collect(), ..base };
    if let Some(v1::Tenancy { is_restricted, stacks, quota, trusts }) = tenancy {
        let is_restricted = is_restricted || !stacks.is_empty();
        let stacks: Result<_, SpecError> =
            stacks.into_iter().map(|(stack, text)| Ok((stack, role(&text)?))).collect();
        user.stacks = is_restricted.then_some(stacks?);
        let quota = quota.map(|v1::Quota { memory_bytes, nano_cpus, tasks }| Quota {
            memory_bytes,
            nano_cpus,
            tasks,
        });
        user.quota = quota.filter(|quota| *quota != Quota::default());
        user.trusts = trusts
            .into_iter()
            .map(|v1::TrustedClaims { issuer, claims }| TrustedClaims { issuer, claims })
            .collect();
    }
    Ok(user)
}

fn role(text: &str) -> Result<UserRole, SpecError> {
    text.parse::<UserRole>().map_err(|error| SpecError { field: "role".to_owned(), rule: error.to_string() })
}

/// Ids come before names: a node can name itself after the id of another.
fn node_id(state: &State, text: &str) -> Result<String, ApiError> {
    if text == User::ALL_NODES {
        return Ok(text.to_owned());
    }
    let node = text.parse().ok().and_then(|id| state.node(&id)).or_else(|| state.node_by_name(text));
    node.map(|node| node.id.to_string()).ok_or_else(|| ApiError::unknown(state, "node", text))
}

/// A name that [`node_id`] resolves to the same node. `None` for a removed node.
fn node_name(state: &State, id: &str) -> Option<String> {
    if id == User::ALL_NODES {
        return Some(id.to_owned());
    }
    let name = &state.node(&id.parse().ok()?)?.name;
    Some(if node_id(state, name).is_ok_and(|found| found == id) { name.clone() } else { id.to_owned() })
}

/// A user as a message.
pub fn to_wire(state: &State, user: &User) -> v1::User {
    let tenancy = v1::Tenancy {
        is_restricted: user.stacks.is_some(),
        stacks: user.stacks.iter().flatten().map(|(stack, role)| (stack.clone(), role.to_string())).collect(),
        quota: user.quota.map(|Quota { memory_bytes, nano_cpus, tasks }| v1::Quota {
            memory_bytes,
            nano_cpus,
            tasks,
        }),
        trusts: user
            .trusts
            .iter()
            .cloned()
            .map(|TrustedClaims { issuer, claims }| v1::TrustedClaims { issuer, claims })
            .collect(),
    };
    v1::User {
        id: user.id.to_string(),
        name: user.name.clone(),
        role: user.role.to_string(),
        services: user.services.clone(),
        allowed: user.allowed.clone(),
        nodes: user.nodes.iter().filter_map(|id| node_name(state, id)).collect(),
        created_at_ms: user.created_at.0,
        tenancy: Some(tenancy),
        issuer: user.person.as_ref().map(|person| person.issuer.clone()).unwrap_or_default(),
        groups: user
            .person
            .iter()
            .flat_map(|person| state.groups_of(person))
            .map(|group| group.name.clone())
            .collect(),
    }
}
