//! Plans and stacks as `ctl` prints them.

use std::collections::BTreeSet;

use proto::v1::route::Tls;
use proto::v1::service_spec::Mode;
use proto::v1::stack_difference::Action;
use proto::v1::{PlanStackResponse, Route, Service, Stack, StackDifference};
use serde::Serialize;

use super::short;
use crate::output::{self, Format};

/// One line of a plan, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct Change {
    kind: String,
    name: String,
    action: &'static str,
    details: Vec<String>,
    rollout: String,
}

impl From<&StackDifference> for Change {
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

pub(super) fn print_plan(format: Format, stack: &str, planned: &PlanStackResponse) {
    match format {
        Format::Table => output::line(&plan(stack, planned)),
        Format::Json => {
            output::json(&planned.differences.iter().map(Change::from).collect::<Vec<_>>());
            planned.volumes.iter().for_each(|line| output::note(line));
        }
    }
    output::warnings(&planned.warnings);
}

/// A summary, a line for each object, and where the data is.
pub(super) fn plan(stack: &str, planned: &PlanStackResponse) -> String {
    let differences = &planned.differences;
    let cells = |difference: &StackDifference| {
        let name = short(stack, &difference.name);
        let name = if difference.kind == "service" {
            name.to_owned()
        } else {
            format!("{} {name}", difference.kind)
        };
        let what = match difference.action() {
            Action::Create => "new".to_owned(),
            Action::Update => difference.details.join(", "),
            Action::Remove => "removed".to_owned(),
            Action::Replace => format!("recreated: {}", difference.details.join(", ")),
        };
        (name, what, difference.rollout.clone())
    };
    let rows: Vec<_> = differences.iter().map(cells).collect();
    let first = rows.iter().map(|row| row.0.len()).max().unwrap_or_default();
    let second =
        rows.iter().filter(|row| !row.2.is_empty()).map(|row| row.1.len().min(40)).max().unwrap_or_default();
    let lines = rows
        .iter()
        .map(|(name, what, how)| format!("  {name:first$}   {what:second$}   {how}").trim_end().to_owned());
    let volumes = planned.volumes.iter().filter(|_| !differences.is_empty());
    let lines = lines.chain(volumes.map(|line| format!("  {line}")));
    [format!("{stack}: {}", summary(differences))].into_iter().chain(lines).collect::<Vec<_>>().join("\n")
}

/// `2 services change, 1 is new, 1 secret changes`.
pub(super) fn summary(differences: &[StackDifference]) -> String {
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

/// `shop: web 3/3  db 1/1`, and where it is reached.
pub(super) fn print_stack(format: Format, stack: &Stack) {
    if format == Format::Json {
        return output::json(&super::list::StackRow::from(stack));
    }
    let count = |service: &Service| {
        let spec = service.spec.as_ref()?;
        let name = short(&stack.name, &spec.name);
        Some(match spec.mode() {
            Mode::ReplicatedJob | Mode::GlobalJob if service.waits => format!("{name} scheduled"),
            Mode::ReplicatedJob | Mode::GlobalJob => {
                format!("{name} {}/{} done", service.completed, service.wanted)
            }
            _ => format!("{name} {}/{}", service.running, service.wanted),
        })
    };
    let counts: Vec<_> = stack.services.iter().filter_map(count).collect();
    let line = format!("{}: {}     {}", stack.name, counts.join("  "), addresses(stack).join("  "));
    output::line(line.trim_end());
}

/// Where the stack is reached from outside.
pub(super) fn addresses(stack: &Stack) -> Vec<String> {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn difference(kind: &str, name: &str, action: Action, detail: &str, rollout: &str) -> StackDifference {
        let details = Vec::from_iter((!detail.is_empty()).then(|| detail.to_owned()));
        StackDifference {
            kind: kind.into(),
            name: name.into(),
            action: action.into(),
            details,
            rollout: rollout.into(),
        }
    }

    #[test]
    fn a_plan_counts_and_lists_what_changes() {
        let differences = vec![
            difference("service", "shop_web", Action::Update, "image 7c1f -> 9ab2", "3 tasks"),
            difference("service", "shop_db", Action::Update, "labels", ""),
            difference("service", "shop_worker", Action::Create, "", "1 task"),
            difference("secret", "shop_key", Action::Update, "version 1 -> 2", ""),
        ];
        let lines = [
            "shop: 2 services change, 1 is new, 1 secret changes",
            "  web          image 7c1f -> 9ab2   3 tasks",
            "  db           labels",
            "  worker       new                  1 task",
            "  secret key   version 1 -> 2",
            "  volume shop_db stays on node n1",
        ];
        let volumes = vec!["volume shop_db stays on node n1".to_owned()];
        let planned = PlanStackResponse { differences, volumes, ..PlanStackResponse::default() };
        assert_eq!(plan("shop", &planned), lines.join("\n"));
        assert_eq!(plan("shop", &PlanStackResponse::default()), "shop: no changes");
    }
}
