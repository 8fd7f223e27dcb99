//! Plans and stacks as `ctl` prints them.

use ctl_client::deploy::Plan;
use ctl_client::view::stack::{ChangeRow, StackRow, addresses, local_name, summary};
use proto::v1::service_spec::Mode;
use proto::v1::stack_difference::Action;
use proto::v1::{Service, Stack, StackDifference};

use crate::output::{self, Format};

pub(super) fn print_plan(format: Format, planned: &Plan) {
    match format {
        Format::Table => output::line(&plan(&planned.stack, &planned.differences, &planned.volumes)),
        Format::Json => {
            output::json(&planned.differences.iter().map(ChangeRow::from).collect::<Vec<_>>());
            planned.volumes.iter().for_each(|line| output::note(line));
        }
    }
    output::warnings(&planned.warnings);
    output::warnings(&planned.risks);
}

/// A summary, a line for each object, and where the data is.
pub(super) fn plan(stack: &str, differences: &[StackDifference], volumes: &[String]) -> String {
    let cells = |difference: &StackDifference| {
        let name = local_name(stack, &difference.name);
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
    let volumes = volumes.iter().filter(|_| !differences.is_empty());
    let lines = lines.chain(volumes.map(|line| format!("  {line}")));
    [format!("{stack}: {}", summary(differences))].into_iter().chain(lines).collect::<Vec<_>>().join("\n")
}

pub(super) fn print_stack(format: Format, stack: &Stack) {
    if format == Format::Json {
        return output::json(&StackRow::from(stack));
    }
    output::line(&self::stack(stack));
    if stack.expires_at_ms != 0 {
        let end = ctl_client::view::time::rfc3339(stack.expires_at_ms);
        output::note(&format!(
            "this preview and its data are deleted at {end}, or by:  ctl stack rm {}",
            stack.name
        ));
    }
}

/// `shop: web 3/3  db 1/1`, and where it is reached.
pub(in crate::cmd) fn stack(stack: &Stack) -> String {
    let count = |service: &Service| {
        let spec = service.spec.as_ref()?;
        let name = local_name(&stack.name, &spec.name);
        Some(match spec.mode() {
            Mode::ReplicatedJob | Mode::GlobalJob if service.waits => format!("{name} scheduled"),
            Mode::ReplicatedJob | Mode::GlobalJob => {
                format!("{name} {}/{} done", service.completed, service.wanted)
            }
            _ if ctl_client::service::is_asleep(service) => format!("{name} asleep"),
            _ => format!("{name} {}/{}", service.running, service.wanted),
        })
    };
    let counts: Vec<_> = stack.services.iter().filter_map(count).collect();
    let line = format!("{}: {}     {}", stack.name, counts.join("  "), addresses(stack).join("  "));
    line.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn difference(kind: &str, name: &str, action: Action, detail: &str, rollout: &str) -> StackDifference {
        let details = Vec::from_iter((!detail.is_empty()).then(|| detail.to_owned()));
        StackDifference {
            has_data: false,
            kind: kind.into(),
            name: name.into(),
            action: action.into(),
            details,
            rollout: rollout.into(),
        }
    }

    #[test]
    fn a_plan_counts_and_lists_what_changes() {
        let differences = [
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
        assert_eq!(
            plan("shop", &differences, &["volume shop_db stays on node n1".to_owned()]),
            lines.join("\n")
        );
        assert_eq!(plan("shop", &[], &[]), "shop: no changes");
    }
}
