//! Stacks, their revisions and their plans as users see them.

use std::collections::BTreeSet;

use proto::v1::route::Tls;
use proto::v1::stack_difference::Action;
use proto::v1::stack_revision::State;
use proto::v1::{Route, Stack, StackDifference, StackRevision};
use serde::Serialize;
use serde_json::Value;

use super::git::CommitRow;
use super::{Named, Row, time};

/// A stack.
#[derive(Debug, Serialize)]
pub struct StackRow {
    name: String,
    services: usize,
    running: u32,
    wanted: u32,
    /// The one that runs; 0 before the first has worked.
    revision: u64,
    /// Of the last change.
    status: &'static str,
    updated: String,
    #[serde(skip)]
    age: String,
    user: String,
    addresses: Vec<String>,
    /// The one that is live.
    commit: Option<CommitRow>,
    preview_of: Option<String>,
    expires: Option<String>,
}

impl From<&Stack> for StackRow {
    fn from(stack: &Stack) -> Self {
        let last = stack.revisions.last().cloned().unwrap_or_default();
        // Older controllers name no live commit.
        let of_revision =
            stack.revisions.iter().find(|it| it.number == current(stack)).and_then(|it| it.commit.as_ref());

        Self {
            name: stack.name.clone(),
            services: stack.services.len(),
            running: stack.services.iter().map(|service| service.running + service.completed).sum(),
            wanted: stack.services.iter().map(|service| service.wanted).sum(),
            revision: current(stack),
            // Docker's client deploys without revisions.
            status: if stack.revisions.is_empty() || stack.is_redeployed {
                "deployed"
            } else {
                status(last.state())
            },
            updated: time::rfc3339(last.started_at_ms),
            age: time::age(last.started_at_ms, time::now_ms()),
            user: last.user,
            addresses: addresses(stack),
            commit: stack.live_commit.as_ref().or(of_revision).map(CommitRow::from),
            preview_of: Some(stack.preview_of.clone()).filter(|of| !of.is_empty()),
            expires: (stack.expires_at_ms != 0).then(|| time::rfc3339(stack.expires_at_ms)),
        }
    }
}

impl Row for StackRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "SERVICES", "TASKS", "REVISION", "LAST CHANGE", "AGE", "BY", "ADDRESSES", "COMMIT"]
    }
    fn cells(&self) -> Vec<String> {
        vec![
            self.name.clone(),
            self.services.to_string(),
            format!("{}/{}", self.running, self.wanted),
            self.revision.to_string(),
            self.status.to_owned(),
            self.age.clone(),
            self.user.clone(),
            self.addresses.join(", "),
            self.commit.as_ref().map(ToString::to_string).unwrap_or_default(),
        ]
    }
}

impl Named for StackRow {
    fn fields(&self) -> Vec<(&'static str, &'static str, Value)> {
        vec![
            ("Name", "NAME", self.name.as_str().into()),
            ("Services", "SERVICES", self.services.to_string().into()),
            ("Tasks", "TASKS", format!("{}/{}", self.running, self.wanted).into()),
            ("Revision", "REVISION", self.revision.into()),
            ("Status", "LAST CHANGE", self.status.into()),
            ("UpdatedAt", "UPDATED AT", self.updated.as_str().into()),
            ("User", "BY", self.user.as_str().into()),
            ("Addresses", "ADDRESSES", self.addresses.join(", ").into()),
        ]
    }
}

/// A revision of a stack.
#[derive(Debug, Serialize)]
pub struct RevisionRow {
    revision: u64,
    current: bool,
    status: &'static str,
    started: String,
    #[serde(skip)]
    age: String,
    user: String,
    restores: Option<u64>,
    error: String,
    #[serde(skip)]
    summary: String,
    changes: Vec<ChangeRow>,
    commit: Option<CommitRow>,
}

impl RevisionRow {
    /// The revisions of a stack, the newest first.
    pub fn all(stack: &Stack) -> Vec<Self> {
        let row = |revision: &StackRevision| Self {
            revision: revision.number,
            current: revision.number == current(stack),
            status: status(revision.state()),
            started: time::rfc3339(revision.started_at_ms),
            age: time::age(revision.started_at_ms, time::now_ms()),
            user: revision.user.clone(),
            restores: (revision.restores != 0).then_some(revision.restores),
            error: revision.message.clone(),
            summary: summary(&revision.differences),
            changes: revision.differences.iter().map(ChangeRow::from).collect(),
            commit: revision.commit.as_ref().map(CommitRow::from),
        };
        stack.revisions.iter().rev().map(row).collect()
    }
}

impl Row for RevisionRow {
    fn headings() -> Vec<&'static str> {
        vec!["REVISION", "STATUS", "AGE", "BY", "CHANGES", "ERROR", "COMMIT"]
    }
    fn cells(&self) -> Vec<String> {
        let back = self.restores.map(|number| format!("back to {number}: ")).unwrap_or_default();
        vec![
            self.revision.to_string(),
            if self.current { "current" } else { self.status }.to_owned(),
            self.age.clone(),
            self.user.clone(),
            format!("{back}{}", self.summary),
            self.error.clone(),
            self.commit.as_ref().map(ToString::to_string).unwrap_or_default(),
        ]
    }
}

fn current(stack: &Stack) -> u64 {
    stack
        .revisions
        .iter()
        .rfind(|revision| revision.state() == State::Deployed)
        .map_or(0, |revision| revision.number)
}

fn status(state: State) -> &'static str {
    match state {
        State::Deploying => "deploying",
        State::Deployed => "deployed",
        State::RollingBack => "rolling back",
        State::RolledBack => "rolled back",
        State::Failed => "failed",
        State::Removing => "removing",
    }
}

/// One line of a plan, as JSON.
#[derive(Debug, Serialize)]
pub struct ChangeRow {
    kind: String,
    name: String,
    action: &'static str,
    details: Vec<String>,
    rollout: String,
}

impl From<&StackDifference> for ChangeRow {
    fn from(difference: &StackDifference) -> Self {
        let action = match difference.action() {
            Action::Create => "create",
            Action::Update => "update",
            Action::Remove => "remove",
            Action::Replace => "replace",
        };
        let StackDifference { kind, name, details, rollout, .. } = difference.clone();
        Self { kind, name, action, details, rollout }
    }
}

/// Counts the changes: `2 services change, 1 is new, 1 secret changes`.
pub fn summary(differences: &[StackDifference]) -> String {
    let verbs = [
        (Action::Update, "changes", "change"),
        (Action::Replace, "is recreated", "are recreated"),
        (Action::Create, "is new", "are new"),
        (Action::Remove, "is removed", "are removed"),
    ];
    let mut parts = Vec::new();
    for kind in ["service", "network", "secret", "config"] {
        let mut noun = Some(kind);
        for (action, one, many) in verbs {
            let count =
                differences.iter().filter(|known| known.kind == kind && known.action() == action).count();
            if count > 0 {
                let (plural, verb) = if count == 1 { ("", one) } else { ("s", many) };
                let noun = noun.take().map(|noun| format!("{noun}{plural} ")).unwrap_or_default();
                parts.push(format!("{count} {noun}{verb}"));
            }
        }
    }
    if parts.is_empty() { "no changes".to_owned() } else { parts.join(", ") }
}

/// Where the stack is reached from outside.
pub fn addresses(stack: &Stack) -> Vec<String> {
    let specs = stack.services.iter().filter_map(|service| service.spec.as_ref());
    let url = |route: &Route| {
        let scheme = if route.tls() == Tls::Off { "http" } else { "https" };
        format!("{scheme}://{}{}", route.host, route.path)
    };
    let urls: BTreeSet<String> = specs.clone().flat_map(|spec| &spec.routes).map(url).collect();
    let ports = specs.flat_map(|spec| &spec.ports).map(|port| match port.address.as_str() {
        "" => format!("*:{}", port.published),
        address if address.contains(':') => format!("[{address}]:{}", port.published),
        address => format!("{address}:{}", port.published),
    });
    urls.into_iter().chain(ports).collect()
}

/// The name of an object as the Compose file has it: `web` for `shop_web`.
pub fn local_name<'a>(stack: &str, name: &'a str) -> &'a str {
    name.strip_prefix(stack).and_then(|rest| rest.strip_prefix('_')).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use proto::v1::{PublishedPort, Service, ServiceSpec};

    use super::*;

    #[test]
    fn the_current_revision_is_the_last_that_worked() {
        let revision =
            |number, state: State| StackRevision { number, state: state.into(), ..StackRevision::default() };
        let revisions =
            vec![revision(1, State::Deployed), revision(2, State::Deployed), revision(3, State::RolledBack)];
        let stack = Stack { revisions, ..Stack::default() };
        let statuses: Vec<_> = RevisionRow::all(&stack).iter().map(|row| row.cells().remove(1)).collect();
        assert_eq!(statuses, ["rolled back", "current", "deployed"]);
        let row = StackRow::from(&stack);
        assert_eq!((row.revision, row.status), (2, "rolled back"));
        assert_eq!(StackRow::from(&Stack::default()).status, "deployed");
    }

    #[test]
    fn a_stack_is_reached_by_its_routes_and_its_ports() {
        let port = |address: &str| PublishedPort {
            address: address.into(),
            published: 80,
            ..PublishedPort::default()
        };
        let route = Route { host: "a.example".into(), tls: Tls::Off.into(), ..Route::default() };
        let spec = ServiceSpec {
            routes: vec![route.clone(), route],
            ports: vec![port(""), port("::1")],
            ..ServiceSpec::default()
        };
        let stack =
            Stack { services: vec![Service { spec: Some(spec), ..Service::default() }], ..Stack::default() };
        assert_eq!(addresses(&stack), ["http://a.example", "*:80", "[::1]:80"]);
    }

    #[test]
    fn only_the_stacks_own_prefix_is_cut_from_a_name() {
        assert_eq!(
            ["shop_web", "shopping", "db"].map(|name| local_name("shop", name)),
            ["web", "shopping", "db"]
        );
    }
}
