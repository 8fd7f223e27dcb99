//! What a user should know after a deploy has worked: how long requests waited, and which lines of the file would end that.

use container_spec::mount::Mount;
use futures::future::join_all;
use proto::v1::update_policy::Order;
use proto::v1::{ListTasksRequest, Service, ServiceSpec, Stack, StackRevision, Task, TaskState};

use crate::target::Target;
use crate::view::stack::local_name;
use crate::view::{is_job, printable};

/// The most services that are looked at.
const MAX_SERVICES: usize = 50;
/// A task that was killed sooner was not waited for.
const MIN_KILL_MS: u64 = 5_000;
/// The exit code after SIGKILL.
const KILLED: i32 = 137;

/// Sentences about the services that a revision has changed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// How long each was not served.
    pub pauses: Vec<String>,
    /// What does not work as its file says.
    pub warnings: Vec<String>,
}

/// Describes a revision that is deployed. The report is empty if the tasks cannot be read.
pub async fn report(target: &Target, stack: &Stack, revision: u64) -> Report {
    let mut report = Report::default();
    let Some(revision) = stack.revisions.iter().find(|known| known.number == revision) else { return report };
    let Ok(control) = target.control().await else { return report };

    let services = Vec::from_iter(changed_services(stack, revision).take(MAX_SERVICES));
    let calls = services.iter().map(async |service| {
        let request = ListTasksRequest { service: service.id.clone(), ..ListTasksRequest::default() };
        control.clone().list_tasks(request).await.map(|answer| answer.into_inner().tasks).unwrap_or_default()
    });
    for (service, tasks) in services.iter().zip(join_all(calls).await) {
        let Some(spec) = &service.spec else { continue };
        report.add(local_name(&stack.name, &spec.name), spec, &tasks, revision.started_at_ms);
    }
    report
}

/// The services that a revision has created or changed, without jobs.
pub(super) fn changed_services<'a>(
    stack: &'a Stack,
    revision: &'a StackRevision,
) -> impl Iterator<Item = &'a Service> {
    stack.services.iter().filter(|service| {
        let name = service.spec.as_ref().map(|spec| &spec.name);
        !is_job(service)
            && revision
                .differences
                .iter()
                .any(|change| change.kind == "service" && Some(&change.name) == name)
    })
}

impl Report {
    fn add(&mut self, name: &str, spec: &ServiceSpec, tasks: &[Task], since_ms: u64) {
        let running: Vec<&Task> = tasks.iter().filter(|task| task.state() == TaskState::Running).collect();
        if let Some(task) = running.iter().find(|task| !task.missing_check_program.is_empty()) {
            self.warnings.push(format!(
                "{name} runs unchecked: its health check needs {}, which is not in its image",
                printable(&task.missing_check_program)
            ));
        }

        let stopped = tasks
            .iter()
            .filter(|task| task.stop_requested_ms >= since_ms && task.state() == TaskState::Shutdown);
        let Some(old) = stopped.max_by_key(|task| task.stop_requested_ms) else { return };
        let stop_ms = old.state_since_ms.saturating_sub(old.stop_requested_ms);
        if old.exit_code == Some(KILLED) && stop_ms >= MIN_KILL_MS {
            self.warnings.push(format!(
                "{name} did not end at its stop signal, and was killed after {}; have its program end at that signal, or add  init: true",
                seconds(stop_ms)
            ));
        }

        if let [new] = running[..]
            && new.running_since_ms > old.state_since_ms
        {
            self.pauses.extend(pause(name, spec, stop_ms, new.running_since_ms - old.state_since_ms));
        }
    }
}

/// `None` for a service that has neither an address nor data, and so probably no clients.
fn pause(name: &str, spec: &ServiceSpec, stop_ms: u64, start_ms: u64) -> Option<String> {
    let mounts = spec.options.iter().flat_map(|options| options.mounts.iter().cloned());
    let has_data = mounts.flat_map(Mount::try_from).any(|mount| mount.writes_data());

    let total = seconds(stop_ms + start_ms);
    let what = match (spec.routes.is_empty(), spec.ports.is_empty()) {
        (false, _) => format!("requests to {name} waited up to {total}"),
        (true, false) => format!("the ports of {name} were closed for at least {total}"),
        (true, true) if has_data => {
            return Some(format!(
                "{name} was down for at least {total}; requests that needed it may have failed"
            ));
        }
        (true, true) => return None,
    };

    let starts_first = spec.update.is_some_and(|update| update.order() == Order::StartFirst);
    let may_overlap = spec.options.as_ref().is_some_and(|options| options.allow_overlap);

    let mut lines = Vec::new();
    if !starts_first {
        lines.push("deploy: {update_config: {order: start-first}}");
    }
    // A service that is to start first and did not has a volume of its image.
    if !may_overlap && (has_data || starts_first) {
        lines.push("x-allow-overlap: true");
    }

    let mut text = format!(
        "{what}: {} for the old task to stop, {} for the new one to start",
        seconds(stop_ms),
        seconds(start_ms)
    );

    // Without a route or a check, a task counts as started before its program listens.
    let has_check = spec.options.as_ref().is_some_and(|options| options.health.is_some());
    if spec.routes.is_empty() && !has_check {
        text += ", and then until its program listened";
        lines.push("healthcheck: {test: COMMAND}    # unless its image has one");
    }

    if !lines.is_empty() {
        let condition = if has_data || starts_first { "use its volumes" } else { "run" };
        text += &format!("\n  to end that, if two versions may {condition} at once, add to the service:");
        text.extend(lines.iter().map(|line| format!("\n    {line}")));
    }
    Some(text)
}

fn seconds(ms: u64) -> String {
    format!("{}.{} s", (ms + 50) / 1000, (ms + 50) % 1000 / 100)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report_of(spec: &ServiceSpec, stopped_ms: u64, running_ms: u64) -> Report {
        let old = Task {
            state: TaskState::Shutdown.into(),
            stop_requested_ms: 1_000,
            state_since_ms: stopped_ms,
            exit_code: Some(KILLED),
            ..Task::default()
        };
        let new = Task { state: TaskState::Running.into(), running_since_ms: running_ms, ..Task::default() };

        let mut report = Report::default();
        report.add("web", spec, &[old, new], 500);
        report
    }

    #[test]
    fn a_pause_is_split_into_stop_and_start_and_has_its_cure() {
        let routed = ServiceSpec { routes: vec![proto::v1::Route::default()], ..ServiceSpec::default() };
        let report = report_of(&routed, 11_000, 12_250);

        assert!(
            report.pauses[0]
                .starts_with("requests to web waited up to 11.3 s: 10.0 s for the old task to stop, 1.3 s")
        );
        assert!(report.pauses[0].ends_with("deploy: {update_config: {order: start-first}}"));
        assert!(report.warnings[0].contains("killed after 10.0 s"));
    }

    #[test]
    fn a_port_without_a_health_check_stays_closed_until_its_program_listens() {
        let spec = ServiceSpec { ports: vec![proto::v1::PublishedPort::default()], ..ServiceSpec::default() };
        let pause = &report_of(&spec, 2_000, 2_400).pauses[0];

        assert!(pause.contains("0.4 s for the new one to start, and then until its program listened"));
        assert!(pause.contains("order: start-first") && pause.contains("healthcheck:"));
    }

    #[test]
    fn nothing_is_said_if_the_new_task_ran_first_or_nobody_reaches_it() {
        let routed = ServiceSpec { routes: vec![proto::v1::Route::default()], ..ServiceSpec::default() };

        assert_eq!(report_of(&routed, 1_100, 900), Report::default());
        assert_eq!(report_of(&ServiceSpec::default(), 1_100, 2_000), Report::default());
    }
}
