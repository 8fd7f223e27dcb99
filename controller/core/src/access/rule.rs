//! The rules of `ctl user allow`: their syntax, and what each one covers.

use std::ops::RangeInclusive;

use container_spec::{image, pattern};

use crate::object::{Node, User, UserRole};
use crate::refusal::Refusal;
use crate::spec::Subnet;

/// The rules that take no value.
const FLAGS: [&str; 5] = ["env", "exec", "privileged", "seccomp", "system-paths"];

/// The others, each with an example of its value.
const KEYS: [(&str, &str); 24] = [
    ("backup", "s3:https://s3.example.com/bucket"),
    ("capability", "NET_ADMIN"),
    ("cgroup", "host"),
    ("cgroup-parent", "team.slice"),
    ("config", "NAME"),
    ("device", "/dev/fuse"),
    ("forward-auth", "https://auth.example.com/*"),
    ("image", "registry.example.com/base/*"),
    ("ipc", "host"),
    ("log-address", "udp://logs:514"),
    ("log-driver", "syslog"),
    ("mount", "/srv/data"),
    ("network", "NAME"),
    ("node-label", "zone=dmz"),
    ("pid", "host"),
    ("port", "25"),
    ("route", "*.example.com"),
    ("secret", "NAME"),
    ("service", "NAME"),
    ("subnet", "10.80.0.0/16"),
    ("user", "host"),
    ("uts", "host"),
    ("volume", "NAME"),
    ("volume-driver", "NAME"),
];

/// Refuses a rule that would allow or restrict nothing.
///
/// # Errors
/// With the right form.
pub fn check(rule: &str) -> Result<(), Refusal> {
    let refuse = |advice: String| Err(Refusal::Malformed(format!("{rule:.200?} is not a rule: {advice}")));
    let names = || FLAGS.into_iter().chain(KEYS.map(|(key, _)| key));
    if FLAGS.contains(&rule)
        || rule.ends_with('*') && names().any(|name| name != "node-label" && pattern::matches(rule, name))
    {
        return Ok(());
    }
    let (key, value) = rule.split_once('=').unwrap_or((rule, ""));
    let meant = key.trim().to_lowercase().replace('_', "-");
    match KEYS.iter().find(|(name, _)| *name == meant.trim_end_matches('s') || *name == meant) {
        Some((name, _)) if *name == key && is_value(key, value) => Ok(()),
        Some((name, example)) => refuse(format!("write it as {name}={example}, with one value in each rule")),
        None => refuse(format!("the rules are {}", Vec::from_iter(names()).join(", "))),
    }
}

fn is_value(key: &str, value: &str) -> bool {
    let is_shared = value == "host" || value.starts_with("container:") || value.ends_with('*');
    let is_valid = match key {
        "node-label" => {
            value.split_once('=').is_some_and(|(label, wanted)| {
                !label.is_empty() && !wanted.is_empty() && !wanted.starts_with('=')
            }) && !value.contains('*')
        }
        _ if value == "*" => true,
        "capability" => {
            pattern::is_valid(value) && value == value.to_uppercase() && !value.starts_with("CAP_")
        }
        "cgroup" | "ipc" | "pid" | "user" | "uts" => is_shared,
        "network" => pattern::is_valid(value.strip_prefix("container:").unwrap_or(value)),
        "config" | "secret" | "service" => pattern::is_valid(value),
        "volume" => pattern::is_valid(value) || value.contains("{{"),
        "image" => {
            image::familiar(image::split(value).0) == value && value.split(['/', ':']).all(pattern::is_valid)
        }
        "port" => ports(value).is_some(),
        "route" => {
            pattern::is_valid(value.strip_prefix("*.").unwrap_or(value)) && value == value.to_lowercase()
        }
        "subnet" => value.parse::<Subnet>().is_ok(),
        // A volume's device may be a share, a label or nothing.
        "mount" => !value.contains(",/") && !value.split('/').any(|part| part == ".."),
        _ => !value.is_empty(),
    };
    is_valid && value.trim() == value && !value.contains(char::is_control)
}

fn ports(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|range| !range.is_empty())
}

/// The user's rule that allows something, which is written as the narrowest rule for it.
#[must_use]
pub fn find<'a>(user: &'a User, asked: &str) -> Option<&'a str> {
    user.allowed
        .iter()
        .map(String::as_str)
        .find(|rule| pattern::matches(rule, asked) || contains(rule, asked) == Some(true))
}

/// A folder, a domain and a range allow what is within them.
fn contains(rule: &str, asked: &str) -> Option<bool> {
    let (key, allowed) = rule.split_once('=')?;
    let asked = asked.strip_prefix(key)?.strip_prefix('=')?;
    Some(match key {
        "mount" if allowed.starts_with('/') => {
            let below = asked.strip_prefix(allowed.trim_end_matches('/'))?;
            below.is_empty() || below.starts_with('/')
        }
        "route" => asked.ends_with(allowed.strip_prefix('*')?),
        "port" => {
            let allowed = ports(allowed)?;
            let asked = ports(asked)?;
            allowed.contains(asked.start()) && allowed.contains(asked.end())
        }
        "subnet" => {
            let allowed: Subnet = allowed.parse().ok()?;
            let asked: Subnet = asked.parse().ok()?;
            allowed.contains(asked.base()) && allowed.contains(asked.last())
        }
        _ => false,
    })
}

/// The labels of the nodes to which rules `node-label=KEY=VALUE` restrict a user; none if all nodes may be used.
pub fn node_labels(user: &User) -> impl Iterator<Item = (&str, &str)> {
    let rules = user.allowed.iter().filter(|_| user.role < UserRole::Admin);
    rules
        .filter_map(|rule| rule.strip_prefix("node-label="))
        .map(|label| label.split_once('=').unwrap_or((label, "")))
}

/// Whether these labels let a user use a node.
#[must_use]
pub fn allows_node(user: &User, node: &Node) -> bool {
    let mut labels = node_labels(user).peekable();
    labels.peek().is_none() || labels.any(|(key, value)| node.label(key).eq_ignore_ascii_case(value))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn every_example_is_a_rule_and_a_typo_is_none() {
        for (key, example) in KEYS {
            check(&format!("{key}={example}")).unwrap();
        }
        for rule in [
            "*",
            "mount*",
            "mount=:/export",
            "network=host",
            "network=container:a_*",
            "device=b *:* rwm",
            "image=localhost:5000/a",
        ] {
            check(rule).unwrap();
        }
        for (typed, advice) in [
            ("node_label=zone=dmz", "node-label=zone=dmz"),
            ("node-label=zone==dmz", "node-label=zone=dmz"),
            ("node-label=zone", "node-label=zone=dmz"),
            ("mounts=/srv", "mount=/srv/data"),
            ("mount=/srv\r", "mount=/srv/data"),
            ("mount=/a,/b", "one value"),
            ("capability=net_admin", "NET_ADMIN"),
            ("secret=a,b", "one value"),
            ("image=web:1", "image=registry"),
            ("port=9-1", "port=25"),
            ("privileged=true", "the rules are"),
        ] {
            assert!(check(typed).unwrap_err().to_string().contains(advice), "{typed}");
        }
    }

    #[test]
    fn a_domain_or_range_contains_nothing_beside_it() {
        for (rule, inside, outside) in [
            ("route=*.a.test", "route=b.a.test", "route=ba.test"),
            ("port=20-25", "port=21-22", "port=25-26"),
            ("subnet=10.8.0.0/16", "subnet=10.8.1.0/24", "subnet=10.8.0.0/15"),
        ] {
            assert_eq!(
                [contains(rule, inside), contains(rule, outside)],
                [Some(true), Some(false)],
                "{rule}"
            );
        }
    }

    proptest! {
        #[test]
        fn a_rule_contains_only_what_has_its_key(one in 0..KEYS.len(), other in 0..KEYS.len(), value in "[-*/:@.,=0-9aé]{0,9}") {
            let rule = format!("{}={value}", KEYS[one].0);
            let asked = format!("{}={value}", KEYS[other].0);
            prop_assert!(check(&rule).is_err() || contains(&rule, &asked) != Some(true) || one == other);
        }
    }
}
