//! A user's rights in words, and what follows from them.

use container_spec::pattern;
use proto::v1;

/// The role of a user in a stack; an empty name stands for what belongs to none. The controller decides; this only tells
/// a front end what to offer.
pub fn role_in<'a>(user: &'a v1::User, stack: &str) -> Option<&'a str> {
    let Some(tenancy) = user.tenancy.as_ref().filter(|tenancy| tenancy.is_restricted) else {
        return Some(&user.role);
    };
    pattern::best(&tenancy.stacks, stack)
        .map(|highest| if highest == "viewer" { "viewer" } else { user.role.as_str() })
}

/// `shop`, or `prod=viewer` where the role is limited. `None`: the user has the whole cluster.
pub fn stacks(user: &v1::User) -> Option<Vec<String>> {
    let stacks = &user.tenancy.as_ref().filter(|tenancy| tenancy.is_restricted)?.stacks;
    Some(
        stacks
            .iter()
            .map(|(name, role)| if role == "viewer" { format!("{name}={role}") } else { name.clone() })
            .collect(),
    )
}

/// The same for a table: `all`, `none`, or the list.
pub fn stacks_cell(user: &v1::User) -> String {
    match stacks(user) {
        None => "all".to_owned(),
        Some(stacks) if stacks.is_empty() => "none".to_owned(),
        Some(stacks) => stacks.join(", "),
    }
}

/// The limits that are set: `tasks=20`.
pub fn quota(user: &v1::User) -> Vec<String> {
    let v1::Quota { memory_bytes, nano_cpus, tasks } =
        user.tenancy.as_ref().and_then(|tenancy| tenancy.quota).unwrap_or_default();
    let limits = [
        (memory_bytes != 0).then(|| format!("memory={}", crate::bytes(memory_bytes))),
        (nano_cpus != 0).then(|| format!("cpus={}", nano_cpus as f64 / 1e9)),
        (tasks != 0).then(|| format!("tasks={tasks}")),
    ];
    limits.into_iter().flatten().collect()
}

/// Who gets the user's rights: `corp groups=shop`. For a person, whose rights they have: `corp, as shop-team`.
pub fn sign_on(user: &v1::User) -> Vec<String> {
    let trusted = user.tenancy.iter().flat_map(|tenancy| &tenancy.trusts);
    let claims = trusted.map(|it| {
        it.claims.iter().fold(it.issuer.clone(), |text, (name, value)| format!("{text} {name}={value}"))
    });
    claims
        .chain(
            (!user.issuer.is_empty()).then(|| format!("{}, as {}", user.issuer, user.groups.join(" and "))),
        )
        .collect()
}

/// All rights in one line.
pub fn rights(user: &v1::User) -> String {
    let mut text = match (stacks(user), &user.services[..]) {
        (None, []) => format!("{} of the whole cluster", user.role),
        (None, services) => format!("{} of services {}", user.role, services.join(", ")),
        (Some(_), _) => format!("{} of stacks {}", user.role, stacks_cell(user)),
    };
    for (title, items) in [
        ("rules", &user.allowed),
        ("quota", &quota(user)),
        ("Docker sockets", &user.nodes),
        ("sign-on", &sign_on(user)),
    ] {
        if !items.is_empty() {
            text += &format!("; {title}: {}", items.join(", "));
        }
    }
    text
}
