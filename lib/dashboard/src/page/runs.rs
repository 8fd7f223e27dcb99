//! The runs of a stack that follows git, and the output of one.

use maud::{Html, html};
use proto::v1::{self, FollowedStack, GitCommit, GitRun, Stack, git_run::State};
use tonic::Status;
use views::git::CommitRow;

use super::Page;
use crate::ui::{self, Badge, Tone, fact, list};
use crate::url::Url;
use crate::view::View;
use crate::{Result, format};

/// The page shows so much of the output's end.
const MAX_OUTPUT_BYTES: usize = 256 << 10;

/// All of them for an empty name. An older controller has none.
pub(super) async fn followed(view: &View, stack: &str) -> Vec<FollowedStack> {
    let listed =
        view.git().list_followed_stacks(v1::ListFollowedStacksRequest { stack: stack.to_owned() }).await;
    listed.map(|answer| answer.into_inner().stacks).unwrap_or_default()
}

pub(super) fn commit(commit: Option<&GitCommit>) -> Html {
    html! { @if let Some(commit) = commit { span.mono title=(commit.id) { (CommitRow::from(commit)) } } }
}

fn state(run: &GitRun) -> Badge {
    let tone = match run.state() {
        State::Running => Tone::Busy,
        State::Deployed => Tone::Good,
        State::Interrupted => Tone::Warn,
        State::Failed => Tone::Bad,
    };
    tone.badge(views::git::status(run))
}

/// Empty unless the stack follows git, or is the preview of a pull request.
pub(super) async fn panel(view: &View, stack: &Stack) -> Html {
    let name = if stack.preview_of.is_empty() { &stack.name } else { &stack.preview_of };
    let Some(followed) = followed(view, name).await.pop() else { return html! {} };
    let runs = Vec::from_iter(
        followed.runs.iter().rev().filter(|run| *name == stack.name || run.stack == stack.name),
    );
    let headings =
        html! { th { "Run" } th { "State" } th { "Commit" } th.wide { "Stack" } th.wide { "Started" } };
    let table = list::table(&headings, &runs, |run| {
        html! {
            td.fit { a href=(Url::object("runs", name).with("run", run.number)) { "Run " (run.number) } }
            td.fit { (state(run)) }
            td.prose { (commit(run.commit.as_ref())) }
            td.wide { (ui::link("stacks", &run.stack)) }
            td.wide.muted { (ui::ago(run.started_at_ms)) }
        }
    });
    let source = html! { span.muted { (followed.branch) " of " (followed.url) ", as " (followed.user) } };
    html! { @if !runs.is_empty() { (ui::panel("Runs", source, Ok(table))) } }
}

pub(super) async fn show(view: &View, stack: &str) -> Result<Page> {
    let mut runs = followed(view, stack).await.into_iter().flat_map(|followed| followed.runs);
    let run = runs.find(|run| Some(run.number) == view.url.number("run"));
    let run = run.ok_or_else(|| {
        Status::not_found(format!("stack {stack} has no such run; only the last ones are kept"))
    })?;
    let summary = html! {
        @if !run.message.is_empty() { p.notice.warn { (run.message) } }
        .panel {
            dl.summary {
                (fact("Commit", commit(run.commit.as_ref())))
                (fact("Branch", run.commit.as_ref().map_or("", |commit| &commit.branch)))
                (fact("Stack", ui::link("stacks", &run.stack)))
                (fact("Node", &run.node))
                (fact("Started", ui::time(run.started_at_ms, "exact")))
            }
        }
    };
    let request = v1::GetRunOutputRequest { stack: stack.to_owned(), run: run.number, offset: 0 };
    let output = view.git().get_run_output(request).await.map(|answer| {
        let data = answer.into_inner().data;
        let start = data.len().saturating_sub(MAX_OUTPUT_BYTES);
        html! {
            @if start > 0 { (ui::empty("This is its end. For all of it:", &view.ctl(&["stack", "runs", stack, &run.number.to_string()]))) }
            pre { (format::printable(&data[start..])) }
        }
    });
    let parts = vec![summary, ui::panel("Output", "", output)];
    Ok(Page::new(&format!("Run {} of {stack}", run.number), html! {}, parts).with_state(state(&run)))
}
