//! Tasks as a table and as blocks, and the page of one: why it ended.

use std::cmp::Reverse;

use maud::{Html, html};
use proto::v1::{self, Task, TaskState, UsageKind};
use tonic::{Code, Status};

use super::engine::containers;
use super::{Page, events, logs};
use crate::objects::{is_alive, stack};
use crate::ui::list::{self, Listing};
use crate::ui::usage::{CPU, Graphs, MEMORY, NETWORK};
use crate::ui::{self, Badge, Tone, fact, range};
use crate::url::Url;
use crate::view::View;
use crate::{Result, action, format};

/// The page of a task does not wait long for its node, which may be the reason why it ended.
const NODE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

pub(super) fn name(task: &Task) -> String {
    format!("{}.{}", task.service_name, task.slot)
}

/// It names the service too, so that it still leads to the log when the task is gone.
fn url(task: &Task) -> Url {
    Url::object("tasks", &task.id).with("service", &task.service_name)
}

fn state(task: &Task) -> Badge {
    let tone = match task.state() {
        _ if task.is_node_down => Tone::Bad,
        _ if is_alive(task) && task.desired_state() > TaskState::Running => {
            return Tone::Idle.badge("stopping");
        }
        TaskState::Running => Tone::Good,
        TaskState::Pending => Tone::Warn,
        TaskState::Failed | TaskState::Rejected | TaskState::Orphaned => Tone::Bad,
        _ if is_alive(task) => Tone::Busy,
        _ => Tone::Idle,
    };
    tone.badge(views::shown_state(task))
}

/// Why it failed or waits.
fn note(task: &Task) -> &str {
    if task.error.is_empty() && task.state() < TaskState::Running { &task.message } else { &task.error }
}

/// One block for each task, the worst first. The keyboard skips them: tables have the same links.
pub(super) fn blocks(mut tasks: Vec<&Task>, limit: usize) -> Html {
    tasks.sort_by_cached_key(|task| (Reverse(state(task).tone), &task.service_name, task.slot));
    html! {
        span.blocks {
            @for task in tasks.iter().take(limit) {
                @let state = state(task);
                a.(state.tone) href=(url(task)) tabindex="-1" title={ (name(task)) ": " (state.text) } {}
            }
            @if tasks.len() > limit { span.muted { "+" (tasks.len() - limit) } }
        }
    }
}

pub(super) async fn panel(view: &View, mut tasks: Vec<Task>) -> Html {
    let usage = view.usage(UsageKind::Task).await;
    let shows_all = view.url.get("tasks") == "all";
    tasks.retain(|task| shows_all || task.state() != TaskState::Shutdown);
    tasks.sort_by_cached_key(|it| {
        (!is_alive(it), it.service_name.clone(), it.slot, Reverse(it.created_at_ms))
    });
    let figures = |task: &Task| if is_alive(task) { usage.of(&task.id) } else { v1::UsageFigures::default() };
    list::sort_by_usage(&view.url, &mut tasks, figures);
    let text = |task: &Task| format!("{} {} {} {}", name(task), task.node_name, state(task).text, note(task));
    let listing = Listing::new(&view.url, tasks, text);
    let headings = html! {
        th { "Task" } th { "State" } th.wide { "Since" } th { "Node" } th.num.widest { "Revision" }
        th.num.widest { "Restarts" } (list::usage_headings(&view.url)) th.wide { "Message" }
    };
    let table = list::table(&headings, &listing.items, |task| {
        html! {
            @let figures = figures(task);
            td { a href=(url(task)) { (name(task)) } }
            td { (state(task)) }
            td.wide.muted { (ui::ago(task.state_since_ms)) }
            td { (ui::link("nodes", &task.node_name)) }
            td.num.widest { (task.spec_version) }
            td.num.widest { (task.restarts) }
            td.num.wide { (ui::figure(figures.cpu_cores, format::percent)) }
            td.num.wide { (ui::figure(figures.memory_bytes, format::bytes)) }
            td.wide.prose.muted { (format::truncate(note(task), 200)) }
        }
    });
    let controls = html! {
        .segments role="group" aria-label="Which tasks" {
            (range::segment(&view.url.with("tasks", ""), "Current and failed", !shows_all))
            (range::segment(&view.url.with("tasks", "all"), "All", shows_all))
        }
        (list::filter(&view.url))
    };
    ui::panel("Tasks", controls, Ok(listing.show(&table, &ui::empty("No tasks.", ""))))
}

pub(super) async fn show(view: &View, id: &str) -> Result<Page> {
    let task = match view.tasks(v1::ListTasksRequest { id: id.to_owned(), ..Default::default() }).await {
        Err(status) if status.code() == Code::NotFound => None,
        tasks => tasks?.pop(),
    };
    let service = task.as_ref().map_or(view.url.get("service"), |task| &task.service_name);
    if service.is_empty() {
        return Err(Status::not_found(format!("there is no task {id}")));
    }
    let owner = format!("task={id}");
    let mut page = match &task {
        Some(task) => describe(view, task).await,
        None => {
            let notice = html! {
                p.notice.idle {
                    "The cluster no longer lists this task of " (ui::link("services", service)) ". Its log and events are kept for a while."
                }
            };
            Page::new(&format!("Task {}", format::short_id(id)), html! {}, vec![notice])
        }
    };
    page.parts.push(logs::panel(view));
    if task.as_ref().is_some_and(|task| task.state() >= TaskState::Running) {
        page.parts
            .push(Graphs::of(UsageKind::Task, id, &[CPU, MEMORY, NETWORK], owner.clone()).render(view).await);
    }
    page.parts.push(events::recent(view, &owner).await);
    let mut log = logs::query(view);
    log.request.service = service.to_owned();
    log.request.task = id.to_owned();
    Ok(Page { log: Some(log), ..page })
}

async fn describe(view: &View, task: &Task) -> Page {
    let container = tokio::time::timeout(NODE_TIMEOUT, view.container(&task.node_name, &task.id)).await;
    let service = view.service(&task.service_name).await.unwrap_or_default();
    let inspection =
        container.ok().and_then(Result::ok).map(|it| containers::inspection(&it)).unwrap_or_default();
    let summary = html! {
        @if !note(task).is_empty() { p.notice.(state(task).tone) { (note(task)) } }
        .panel {
            dl.summary {
                (fact("Service", ui::link("services", &task.service_name)))
                (fact("Node", ui::link("nodes", &task.node_name)))
                (fact(if is_alive(task) { "Since" } else { "Ended" }, ui::ago(task.state_since_ms)))
                (containers::exit(task.exit_code, &inspection))
                (fact("Restarts", task.restarts))
                @if task.retry_at_ms > view.now_ms { (fact("Next attempt", ui::ago(task.retry_at_ms))) }
                (fact("Revision", task.spec_version))
                (fact("Image", ui::lines([format::image(&task.image)])))
                (fact("Address", &task.address))
                (fact("ID", ui::lines([format::short_id(&task.id)])))
            }
        }
        (containers::health_checks(&inspection))
    };
    let controls = html! {
        @if matches!(task.state(), TaskState::Starting | TaskState::Running) {
            (action::TERMINAL.button_with(view, &task.id, stack(&service), "node", &task.node_name))
        }
    };
    Page::new(&name(task), controls, vec![summary]).with_state(state(task))
}
