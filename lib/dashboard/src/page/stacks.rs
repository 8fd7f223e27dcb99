//! Stacks, and the services and deploys of one.

use std::collections::BTreeMap;

use maud::{Html, html};
use proto::v1::stack_revision::State;
use proto::v1::{self, Stack, StackRevision, UsageKind};
use tonic::Status;

use super::{Page, events, findings, logs, runs, services};
use crate::access::{self, Role};
use crate::objects::{self, differences, spec};
use crate::ui::list::{self, Listing};
use crate::ui::usage::{CPU, Graphs, MEMORY, REQUESTS};
use crate::ui::{self, Badge, Tone, fact};
use crate::url::Url;
use crate::variables::Owner;
use crate::view::View;
use crate::{Result, action, format};

/// Also those of `docker stack deploy`, which are only a label on services and have no revisions.
async fn all(view: &View) -> Result<BTreeMap<String, Stack>> {
    let listed = view.stacks().list_stacks(v1::ListStacksRequest {}).await?.into_inner().stacks;
    let mut stacks = BTreeMap::<String, Stack>::new();
    for service in view.services().await?.into_iter().filter(|it| !objects::stack(it).is_empty()) {
        let name = objects::stack(&service).to_owned();
        stacks.entry(name.clone()).or_insert(Stack { name, ..Stack::default() }).services.push(service);
    }
    stacks.extend(listed.into_iter().map(|stack| (stack.name.clone(), stack)));
    // One whose first commit has not been deployed has only runs.
    for v1::FollowedStack { name, .. } in runs::followed(view, "").await {
        stacks.entry(name.clone()).or_insert(Stack { name, ..Stack::default() });
    }
    Ok(stacks)
}

fn outcome(revision: &StackRevision) -> Badge {
    let tone = match revision.state() {
        State::Deployed => Tone::Good,
        State::Deploying | State::Removing => Tone::Busy,
        State::RollingBack | State::RolledBack => Tone::Warn,
        State::Failed => Tone::Bad,
    };
    tone.badge(format::variant(revision.state().as_str_name(), "STATE_"))
}

/// The worst of its services and its last deploy, unless a later one has found nothing to change.
fn state(view: &View, stack: &Stack) -> Badge {
    let services = stack.services.iter().map(|service| services::state(view, service));
    let last = if stack.is_redeployed { None } else { stack.revisions.last() };

    services.chain(last.map(outcome)).max().unwrap_or_else(|| Tone::Idle.badge("empty"))
}

fn addresses(stack: &Stack, nodes: &[v1::Node]) -> Html {
    ui::few(stack.services.iter().flat_map(|service| services::addresses(service, nodes)))
}

/// What runs, and where it is reached.
fn summary(stack: &Stack, nodes: &[v1::Node]) -> Html {
    let live = stack.revisions.iter().rfind(|revision| revision.state() == State::Deployed);
    let facts = html! {
        (fact("Live commit", runs::commit(stack.live_commit.as_ref())))
        (fact("Address", addresses(stack, nodes)))
        @if let Some(live) = live { (fact("Deployed", html! { (ui::ago(live.started_at_ms)) " by " (live.user) })) }
    };

    html! { @if !ui::is_blank(&facts) { .panel { dl.summary { (facts) } } } }
}

pub(super) async fn list(view: &View) -> Result<Page> {
    let (stacks, usage, nodes) = tokio::join!(all(view), view.usage(UsageKind::Service), view.nodes());
    let nodes = nodes.unwrap_or_default();
    let listing =
        Listing::new(&view.url, stacks?.into_values().collect(), |stack: &Stack| stack.name.clone());
    let headings = html! {
        th { "Name" } th { "State" } th.wide { "Commit" } th.num.wide { "Services" } th.num.wide { "CPU" } th.num.wide { "Memory" }
        th.widest { "Deployed" } th.wide { "Address" }
    };
    let table = list::table(&headings, &listing.items, |stack| {
        let figures = stack.services.iter().map(|service| usage.of(&spec(service).name));
        let total = |figure: fn(v1::UsageFigures) -> Option<f64>| {
            figures.clone().filter_map(figure).reduce(|a, b| a + b)
        };
        html! {
            td {
                (ui::link("stacks", &stack.name)) @if !stack.preview_of.is_empty() { span.muted { " preview" } }
                .narrow { (addresses(stack, &nodes)) }
            }
            td { (state(view, stack)) }
            td.wide { @if let Some(commit) = &stack.live_commit { span.mono title=(commit.subject) { (format!("{:.7}", commit.id)) } } }
            td.num.wide { (stack.services.len()) }
            td.num.wide { (ui::figure(total(|it| it.cpu_cores), format::percent)) }
            td.num.wide { (ui::figure(total(|it| it.memory_bytes), format::bytes)) }
            td.widest.muted {
                @if let Some(last) = stack.revisions.last() { (ui::ago(last.started_at_ms)) " by " (last.user) }
            }
            td.wide { (addresses(stack, &nodes)) }
        }
    });
    let empty =
        ui::empty("No stacks yet. In a directory with a Compose file, run:", &view.ctl(&["up", "-d"]));
    Ok(Page::new("Stacks", list::filter(&view.url), vec![listing.panel(&table, &empty)]))
}

pub(super) async fn show(view: &View, name: &str) -> Result<Page> {
    let stack = all(view)
        .await?
        .remove(name)
        .ok_or_else(|| Status::not_found(format!("there is no stack {name}")))?;
    let owner = format!("stack={name}");
    let names = stack.services.iter().map(|service| spec(service).name.clone()).collect();
    let graphs =
        Graphs { names, metrics: &[CPU, MEMORY, REQUESTS], owner: owner.clone(), ..Graphs::default() };
    let (nodes, volumes, services, graphs, events) = tokio::join!(
        view.nodes(),
        view.volumes(),
        services::listing(view, stack.services.clone()),
        graphs.render(view),
        events::recent(view, &owner)
    );

    let is_preview = !stack.preview_of.is_empty();
    let variables = Owner {
        stack: if is_preview { stack.preview_of.clone() } else { name.to_owned() },
        of_previews: is_preview,
    };
    let may_read_variables = view
        .user
        .as_ref()
        .is_none_or(|user| access::refusal(user, Role::Operator, Some(&variables.stack), None).is_none());
    let controls = html! {
        a.button href=(Url::section("logs").with("of", &owner)) { "Logs" }
        @if may_read_variables { a.button href=(variables.page()) { "Variables" } }
        (action::SILENCE.button_with(view, "", name, "stack", name))
        @if volumes.iter().flatten().any(|volume| volume.owner == name && !volume.repository.is_empty()) {
            a.button href=(Url::section("backups").with("stack", name)) { "Backups" }
        }
        @if !rollback_targets(&stack).is_empty() { (action::ROLL_BACK_STACK.button(view, name, name)) }
    };
    let parts = vec![
        html! {
            (findings::of(view, "stack", name).await) @if !stack.progress.is_empty() { p.notice.busy { (stack.progress) } }
            @if !stack.preview_of.is_empty() {
                p.notice {
                    "A preview of " (stack.preview_of) ". It is deleted with its data "
                    @if stack.expires_at_ms == 0 { "when its pull request is closed" } @else { "on " (ui::time(stack.expires_at_ms, "exact")) } "."
                }
            }
        },
        summary(&stack, &nodes.unwrap_or_default()),
        ui::panel("Services", list::filter(&view.url), Ok(services)),
        graphs,
        runs::panel(view, &stack).await,
        html! { .columns { (ui::panel("Deploys", "", Ok(deploys(view, &stack)))) (events) } },
    ];
    Ok(Page::new(name, controls, parts).with_state(state(view, &stack)))
}

/// The revisions that worked, without the last of them: that is live, also if later ones have failed.
fn rollback_targets(stack: &Stack) -> Vec<u64> {
    let deployed = stack.revisions.iter().rev().filter(|revision| revision.state() == State::Deployed);
    // A deploy that could not be undone has left no revision live.
    let is_any_live = stack.revisions.last().is_some_and(|last| last.state() != State::Failed);
    deployed.skip(is_any_live.into()).map(|revision| revision.number).collect()
}

fn deploys(view: &View, stack: &Stack) -> Html {
    let targets = rollback_targets(stack);
    html! {
        @if stack.revisions.is_empty() { (ui::empty("Only stacks of ctl deploy have revisions.", "")) }
        @for (age, revision) in stack.revisions.iter().rev().enumerate() {
            .deploy {
                details open[age == 0] {
                    summary {
                        strong { "Revision " (revision.number) } (outcome(revision))
                        span.muted { (ui::ago(revision.started_at_ms)) " by " (revision.user) }
                        @if let Some(commit) = &revision.commit { span.mono { (format!("{:.7}", commit.id)) } }
                    }
                    (runs::commit(revision.commit.as_ref()))
                    @if !revision.message.is_empty() { p.notice.warn { (revision.message) } }
                    (differences(&revision.differences))
                }
                @if matches!(revision.state(), State::RolledBack | State::Failed) {
                    .actions { a.button href=(logs::of_revision(&stack.name, revision.number)) { "Logs" } }
                }
                @if targets.contains(&revision.number) {
                    .actions {
                        (action::ROLL_BACK_STACK.button_with(view, &stack.name, &stack.name, "value", &revision.number.to_string()))
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_live_revision_is_no_target_of_a_rollback() {
        let targets = |last| {
            let revision = |(state, number): (State, u64)| StackRevision {
                number,
                state: state.into(),
                ..Default::default()
            };
            let revisions =
                [State::Deployed, State::Deployed, last].into_iter().zip(1..).map(revision).collect();
            rollback_targets(&Stack { revisions, ..Stack::default() })
        };
        assert_eq!(targets(State::RolledBack), [1]);
        assert_eq!(targets(State::Deployed), [2, 1]);
        assert_eq!(targets(State::Failed), [2, 1]);
    }
}
