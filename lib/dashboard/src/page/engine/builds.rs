//! The builds of one host, and the steps and output of one.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use buildkit::Timestamp;
use buildkit::control::control_client::ControlClient;
use buildkit::control::{BuildHistoryRecord, BuildHistoryRequest, StatusRequest, Vertex};
use maud::{Html, html};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::Host;
use crate::page::Page;
use crate::ui::list::{self, Listing};
use crate::ui::{self, Badge, Tone, fact};
use crate::{Result, format};

/// How much of the end of a step's output is shown.
const MAX_OUTPUT_BYTES: usize = 8 << 10;
/// For how long the progress of a running build is read, whose stream does not end.
const RUNNING_READ_TIME: Duration = Duration::from_millis(400);
const FINISHED_READ_TIME: Duration = Duration::from_secs(60);

fn ms(time: Option<&Timestamp>) -> Option<u64> {
    time.and_then(|time| {
        u64::try_from(time.seconds.saturating_mul(1000).saturating_add((time.nanos / 1_000_000).into())).ok()
    })
}

fn duration(start: Option<&Timestamp>, end: Option<&Timestamp>) -> Html {
    ui::figure(
        ms(start).zip(ms(end)).map(|(start, end)| end.saturating_sub(start) as f64 / 1000.0),
        format::seconds,
    )
}

fn name(build: &BuildHistoryRecord) -> String {
    let tag =
        build.exporters.iter().find_map(|exporter| exporter.attrs.get("name")).filter(|tag| !tag.is_empty());
    tag.map_or_else(|| format::short_id(&build.r#ref), |tag| format::image(tag))
}

fn state(build: &BuildHistoryRecord) -> Badge {
    match (&build.error, &build.completed_at) {
        (Some(_), _) => Tone::Bad.badge("failed"),
        (None, Some(_)) => Tone::Good.badge("complete"),
        (None, None) => Tone::Busy.badge("building"),
    }
}

/// One build, or all for an empty ID, the newest first.
async fn history(host: &Host<'_>, id: &str) -> Result<Vec<BuildHistoryRecord>> {
    let request = BuildHistoryRequest { r#ref: id.to_owned(), early_exit: true, ..Default::default() };
    let mut stream = ControlClient::new(host.agent()).listen_build_history(request).await?.into_inner();
    let mut builds = Vec::new();
    while let Some(event) = stream.message().await? {
        builds.extend(event.record);
    }
    builds.sort_by_key(|build| Reverse(ms(build.created_at.as_ref())));
    Ok(builds)
}

pub(super) async fn list(host: &Host<'_>) -> Result<Page> {
    let listing = Listing::new(&host.view.url, history(host, "").await?, |it| {
        format!("{} {}", name(it), state(it).text)
    });
    let headings = html! {
        th { "Build" } th { "State" } th { "Started" }
        th.num.wide { "Duration" } th.num.wide { "Steps" } th.num.wide { "Cached" }
    };
    let table = list::table(&headings, &listing.items, |build| {
        html! {
            td { a href=(host.url("builds", &build.r#ref)) { (name(build)) } }
            td { (state(build)) }
            td.muted { (ui::ago(ms(build.created_at.as_ref()).unwrap_or(0))) }
            td.num.wide { (duration(build.created_at.as_ref(), build.completed_at.as_ref())) }
            td.num.wide { (build.num_completed_steps) }
            td.num.wide { (build.num_cached_steps) }
        }
    });
    let empty = ui::empty(
        "No builds on this host. In a directory with a Dockerfile, run:",
        &host.ctl(&["build"], &["-t", "NAME", "."]),
    );
    Ok(Page::new("Builds", html! {}, vec![listing.panel(&table, &empty)]))
}

pub(super) async fn show(host: &Host<'_>, id: &str) -> Result<Page> {
    let build =
        history(host, id).await?.pop().ok_or_else(|| Status::not_found(format!("there is no build {id}")))?;
    let summary = html! {
        @if let Some(error) = &build.error { p.notice.bad { (format::printable(error.message.as_bytes())) } }
        .panel {
            dl.summary {
                (fact("Started", ui::time(ms(build.created_at.as_ref()).unwrap_or(0), "exact")))
                (fact("Duration", duration(build.created_at.as_ref(), build.completed_at.as_ref())))
                (fact("ID", ui::lines([id.to_owned()])))
            }
        }
    };
    let parts = vec![summary, ui::panel("Steps", "", steps(host, &build).await)];
    Ok(Page::new(&name(&build), html! {}, parts).with_state(state(&build)))
}

async fn steps(host: &Host<'_>, build: &BuildHistoryRecord) -> Result<Html> {
    let mut client = ControlClient::new(host.agent()).max_decoding_message_size(buildkit::MAX_MESSAGE);
    let mut stream = client.status(StatusRequest { r#ref: build.r#ref.clone() }).await?.into_inner();
    let deadline =
        Instant::now() + if build.completed_at.is_some() { FINISHED_READ_TIME } else { RUNNING_READ_TIME };
    let mut steps = HashMap::<String, Vertex>::new();
    let mut outputs = HashMap::<String, Vec<u8>>::new();
    while let Some(progress) = timeout_at(deadline, stream.message()).await.unwrap_or(Ok(None))? {
        steps.extend(progress.vertexes.into_iter().map(|step| (step.digest.clone(), step)));
        for log in progress.logs {
            let output = outputs.entry(log.vertex).or_default();
            output.extend(log.msg);
            output.drain(..output.len().saturating_sub(MAX_OUTPUT_BYTES));
        }
    }
    let mut steps = Vec::from_iter(steps.into_values());
    steps.sort_by_cached_key(|step| (ms(step.started.as_ref()).unwrap_or(u64::MAX), step.name.clone()));
    let listing = Listing::new(&host.view.url, steps, |step| step.name.clone());
    let table =
        list::table(&html! { th { "State" } th { "Step" } th.num { "Duration" } }, &listing.items, |step| {
            html! {
                td.fit {
                    @if !step.error.is_empty() { (Tone::Bad.badge("failed")) }
                    @else if step.cached { (Tone::Idle.badge("cached")) }
                    @else if step.completed.is_some() { (Tone::Good.badge("done")) }
                    @else { (Tone::Busy.badge("running")) }
                }
                td.prose.mono {
                    (format::truncate(&step.name, 1000))
                    @if let Some(output) = outputs.get(&step.digest) {
                        pre { @if output.len() == MAX_OUTPUT_BYTES { "…" } (format::printable(output)) }
                    }
                }
                td.num.fit { (duration(step.started.as_ref(), step.completed.as_ref())) }
            }
        });
    Ok(listing.show(&table, &ui::empty("No step has begun.", "")))
}
