//! One service: what changed, and whether it hurt.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use container_spec::variables::looks_secret;
use maud::{Html, html};
use proto::v1::service_spec::Mode;
use proto::v1::{self, Service, Task, TaskState, UsageKind};

use super::{Page, events, findings, requests, routes, services, tasks};
use crate::objects::{self, spec};
use crate::ui::usage::{CPU, DISK_IO, Graphs, LATENCY, MEMORY, NETWORK, REQUESTS, TASK_HISTORY_MS};
use crate::ui::{self, Tone, fact, list, range};
use crate::url::Url;
use crate::view::View;
use crate::{Result, action, format};

const MAX_BLOCKS: usize = 100;
const MAX_NOTES: usize = 12;

pub(super) async fn show(view: &View, name: &str) -> Result<Page> {
    let service = view.service(name).await?;
    let name = &spec(&service).name;
    let owner = format!("service={name}");
    let tasks =
        view.tasks(v1::ListTasksRequest { service: service.id.clone(), ..Default::default() }).await?;
    let stack = objects::stack(&service);
    let nodes = view.nodes().await.unwrap_or_default();
    let rollout = rollout(&service, &tasks, &nodes);
    let routed = Vec::from_iter((!spec(&service).routes.is_empty()).then(|| name.clone()));
    let (graphs, tasks, revisions, placement, events, requests) = tokio::join!(
        graphs(view, &service, &tasks).render(view),
        tasks::panel(view, tasks),
        view.revisions(name),
        placement(view, name),
        events::recent(view, &owner),
        requests::panel(view, &routed, "")
    );
    let controls = html! {
        a.button href=(Url::section("logs").with("of", &owner)) { "Logs" }
        @if spec(&service).mode() == Mode::Replicated { (action::SCALE.button(view, name, stack)) }
        (action::RESTART.button(view, name, stack))
        (action::SET_IMAGE.button(view, name, stack))
        @if objects::has_canary(&service) {
            (action::PROMOTE.button(view, name, stack)) (action::ABORT.button(view, name, stack))
        } @else if revisions.as_ref().is_ok_and(|all| all.len() > 1) { (action::ROLL_BACK.button(view, name, stack)) }
    };
    let summary = html! {
        .panel {
            dl.summary {
                (fact("Replicas", services::replicas(&service)))
                (fact("Image", ui::lines([format::image(objects::image(&service))])))
                (fact("Address", ui::few(services::addresses(&service, &nodes))))
                (fact("Stack", ui::link("stacks", stack)))
                (fact("Changed", ui::ago(service.updated_at_ms)))
                @if service.next_run_ms > 0 { (fact("Next run", ui::ago(service.next_run_ms))) }
            }
            (rollout)
        }
    };
    let revisions = ui::panel("Revisions", "", revisions.map(|all| revision_table(view, name, stack, &all)));
    let placement = ui::panel("Placement", "", placement);
    let settings = ui::panel("Settings", "", Ok(settings(spec(&service))));
    let columns = html! { .columns { div { (revisions) (settings) } div { (placement) (events) } } };
    let parts = vec![findings::of(view, "service", name).await, summary, graphs, requests, tasks, columns];
    Ok(Page::new(name, controls, parts).with_state(services::state(view, &service)))
}

/// The tasks that are meant to run, by revision and state. One on a lost node stays "running" until that is back.
fn rollout(service: &Service, tasks: &[Task], nodes: &[v1::Node]) -> Html {
    let down =
        Vec::from_iter(nodes.iter().filter(|it| it.status() == v1::node::Status::Down).map(|it| &it.id));
    let runs = |task: &Task| task.state() == TaskState::Running && !down.contains(&&task.node_id);
    let mut revisions = BTreeMap::<_, Vec<_>>::new();
    for task in
        tasks.iter().filter(|task| objects::is_alive(task) && task.desired_state() < TaskState::Shutdown)
    {
        revisions.entry(Reverse(task.spec_version)).or_default().push(task);
    }
    html! {
        @for (Reverse(revision), own) in revisions {
            .rollout {
                span { "Revision " (revision) }
                (tasks::blocks(own.clone(), MAX_BLOCKS))
                span.muted {
                    (own.iter().filter(|it| runs(it)).count()) " of " (own.len()) " running"
                }
            }
        }
        @if let Some(update) = service.update_status.as_ref().filter(|update| !update.message.is_empty()) {
            p.rollout.muted { "Last update: " (update.message) }
        }
    }
}

fn graphs(view: &View, service: &Service, tasks: &[Task]) -> Graphs {
    let name = &spec(service).name;
    let is_per_task = view.url.get("by") == "task";
    let mut graphs =
        Graphs::of(UsageKind::Service, name, &[CPU, MEMORY, NETWORK, DISK_IO], format!("service={name}"));
    if !spec(service).routes.is_empty() {
        graphs.metrics = &[REQUESTS, LATENCY, CPU, MEMORY];
    }
    let is_recent =
        |task: &&Task| objects::is_alive(task) || task.state_since_ms + TASK_HISTORY_MS > view.now_ms;
    let mut recent: Vec<_> = tasks.iter().filter(is_recent).collect();
    graphs.controls = html! {
        @if is_per_task && recent.len() > ui::COLOURS { span.muted { (ui::COLOURS) " of " (recent.len()) " tasks" } }
        .segments role="group" aria-label="Lines" {
            (range::segment(&view.url.with("by", ""), "Sum", !is_per_task))
            (range::segment(&view.url.without(&range::PARAMETERS).with("by", "task"), "Per task", is_per_task))
        }
    };
    if is_per_task {
        recent.sort_by_key(|task| (!objects::is_alive(task), task.slot));
        recent.truncate(ui::COLOURS);
        graphs.kind = UsageKind::Task;
        graphs.metrics = &[CPU, MEMORY];
        graphs.names = recent.iter().map(|task| task.id.clone()).collect();
        let label = |task: &&Task| tasks::name(task) + if objects::is_alive(task) { "" } else { " (ended)" };
        graphs.labels = recent.iter().map(label).collect();
    }
    graphs
}

fn revision_table(view: &View, service: &str, stack: &str, revisions: &[v1::Revision]) -> Html {
    let headings =
        html! { th { "Revision" } th.wide { "Image" } th { "Deployed" } th { span.hidden { "Actions" } } };
    list::table(&headings, revisions, |revision| {
        html! {
            td { (revision.number) " " @if revision.has_failed { (Tone::Bad.badge("failed")) } }
            td.wide.mono.prose { (format::image(revision.container.as_ref().map_or("", |it| &it.image))) }
            td.muted { (ui::ago(revision.since_ms)) }
            td.actions {
                @if revision.is_current { span.tag { "current" } }
                @else { (action::ROLL_BACK.button_with(view, service, stack, "value", &revision.number.to_string())) }
            }
        }
    })
}

/// What `ctl service explain` says.
async fn placement(view: &View, service: &str) -> Result<Html> {
    let request = v1::ExplainServiceRequest { service: service.to_owned() };
    let explained = view.steer().explain_service(request).await?.into_inner();
    let nodes = &explained.nodes[..explained.nodes.len().min(MAX_NOTES)];
    Ok(html! {
        @for note in explained.slots.iter().take(MAX_NOTES) {
            p.notice.idle { (service) "." (note.slot) ": " (note.text) }
        }
        @for line in &explained.scaling { p.notice.idle { (line) } }
        @for volume in &explained.volumes { p.notice.idle { (volume) } }
        (list::table(&html! { th { "Node" } th.num { "Tasks" } th { "Next task" } }, nodes, |node| html! {
            td { (ui::link("nodes", &node.node)) }
            td.num { (node.tasks) }
            td.prose.muted { @if node.refusal.is_empty() { (node.turn) } @else { "cannot take it: " (node.refusal) } }
        }))
        @if explained.nodes.len().max(explained.slots.len()) > MAX_NOTES {
            footer { span.muted { "For the rest:" } (ui::command(&view.ctl(&["service", "explain", service]))) }
        }
    })
}

fn resources(resources: Option<v1::Resources>) -> String {
    let resources = resources.unwrap_or_default();
    let cpu = (resources.nano_cpus > 0).then(|| format::cores(resources.nano_cpus as f64 / 1e9));
    let memory = (resources.memory_bytes > 0).then(|| format::size(resources.memory_bytes));
    Vec::from_iter(cpu.into_iter().chain(memory)).join(", ")
}

/// Mounts, whose volumes are links.
pub(super) fn mounts(mounts: &[v1::Mount], volume_url: impl Fn(&str) -> Url) -> Html {
    html! {
        @for mount in mounts {
            .mono {
                @if mount.source.is_empty() { (format::variant(mount.kind().as_str_name(), "MOUNT_KIND_")) }
                @else if mount.kind() == v1::MountKind::Volume { a href=(volume_url(&mount.source)) { (mount.source) } }
                @else { (mount.source) }
                ":" (mount.target) @if mount.read_only { ":ro" }
            }
        }
    }
}

/// `NAME=value`, with a value only if it does not look like a secret. A user who may not read values gets none from the controllers.
fn unless_secret(variable: &str) -> String {
    match variable.split_once('=') {
        Some((name, value)) if looks_secret(name, value) => ui::masked(variable),
        _ => variable.to_owned(),
    }
}

fn settings(spec: &v1::ServiceSpec) -> Html {
    let container = spec.container.clone().unwrap_or_default();
    html! {
        dl.facts {
            (fact("Mode", format::variant(spec.mode().as_str_name(), "MODE_")))
            (fact("Schedule", ui::lines(spec.schedule.as_ref().map(|it| format!("{} {}", it.cron, it.time_zone)))))
            (fact("Command", ui::lines([format::shell(&[container.entrypoint, container.command].concat())])))
            (fact("Limits", resources(container.limits)))
            (fact("Reservations", resources(container.reservations)))
            (fact("Constraints", ui::lines(container.placement_constraints)))
            (fact("Routes", ui::links("routes", &Vec::from_iter(spec.routes.iter().map(routes::name)))))
            (fact("Mounts", mounts(spec.options.as_ref().map_or(&[], |it| &it.mounts), |name| Url::object("volumes", name))))
            (fact("Secrets, configs", ui::lines(container.files.into_iter().map(|file| file.source))))
            (fact("Environment", ui::lines(container.env.iter().map(|variable| unless_secret(variable)))))
            (fact("Labels", ui::labels(&spec.labels)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_on_a_lost_node_does_not_count_as_running() {
        let task = |node: &str, desired: TaskState| Task {
            node_id: node.into(),
            state: TaskState::Running.into(),
            desired_state: desired.into(),
            ..Task::default()
        };
        let nodes =
            [v1::Node { id: "lost".into(), status: v1::node::Status::Down.into(), ..Default::default() }];
        for (desired, expected) in
            [(TaskState::Shutdown, "1 of 1 running"), (TaskState::Running, "1 of 2 running")]
        {
            let tasks = [task("up", TaskState::Running), task("lost", desired)];
            assert!(
                rollout(&Service::default(), &tasks, &nodes).into_string().contains(expected),
                "{expected}"
            );
        }
    }
}
