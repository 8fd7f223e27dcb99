//! `ctl stats` for a cluster's services, tasks, nodes, volumes and routes, as its controllers know them.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use ctl_client::connect::{Cluster, Control, MAX_MESSAGE_BYTES};
use proto::v1::usage_client::UsageClient;
use proto::v1::{self, TaskState, UsageKind};
use tokio::time::sleep;

use super::{Args, ROUND, SHORT_ID_LENGTH, Screen};
use crate::error::{CommandError, Kind};
use crate::output::rows::ClusterUsageRow;
use crate::output::shape::{self, Shape};
use crate::output::{self, Format};

/// How often nodes take a sample.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// How long `--no-stream` waits for the first sample of a task that was named.
const FIRST_SAMPLE_TIMEOUT: Duration = Duration::from_secs(12);
/// Of each object that was named: about a screenful.
const DEFAULT_POINTS: u32 = 26;

/// What `--type` takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Type {
    Service,
    Task,
    Node,
    Volume,
    Route,
    Cluster,
}

impl From<Type> for UsageKind {
    fn from(chosen: Type) -> Self {
        match chosen {
            Type::Service => Self::Service,
            Type::Task => Self::Task,
            Type::Node => Self::Node,
            Type::Volume => Self::Volume,
            Type::Route => Self::Route,
            Type::Cluster => Self::Cluster,
        }
    }
}

/// Shows the present or the past.
pub(super) async fn run(cluster: Cluster, args: &Args, shape: &Shape) -> Result<ExitCode, CommandError> {
    let mut source = Source {
        usage: UsageClient::new(cluster.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES),
        control: Control::new(cluster).max_decoding_message_size(MAX_MESSAGE_BYTES),
        kind: args.r#type.map_or(UsageKind::Service, Into::into),
        args,
    };
    if let Some(since_ns) = args.since {
        return print_once(shape, &source.past(since_ns).await?);
    }
    let mut rows = source.present().await?;
    if args.no_stream {
        let deadline = Instant::now() + FIRST_SAMPLE_TIMEOUT;
        while !args.names.is_empty()
            && rows.iter().any(ClusterUsageRow::lacks_sample)
            && Instant::now() < deadline
        {
            sleep(ROUND).await;
            rows = source.present().await?;
        }
        return print_once(shape, &rows);
    }
    let watch = async {
        loop {
            let screen = Screen::new(table_of(shape, &rows));
            if output::bytes(screen.text(&rows)?.as_bytes(), false).is_err() {
                return Ok(ExitCode::from(output::READER_GONE));
            }
            note_missing(&rows);
            sleep(if screen.is_terminal { 2 * ROUND } else { SAMPLE_INTERVAL }).await;
            rows = match source.present().await {
                // A task is being replaced, or a node restarts.
                Err(error) if error.kind == Kind::NotFound => Vec::new(),
                other => other?,
            };
        }
    };
    tokio::select! {
        end = watch => end,
        _ = tokio::signal::ctrl_c() => Ok(ExitCode::SUCCESS),
    }
}

fn print_once(shape: &Shape, rows: &[ClusterUsageRow]) -> Result<ExitCode, CommandError> {
    shape::print(&table_of(shape, rows), rows)?;
    note_missing(rows);
    Ok(ExitCode::SUCCESS)
}

fn note_missing(rows: &[ClusterUsageRow]) {
    if rows.is_empty() {
        output::note("no samples found; nodes take one every 10 seconds");
    } else if rows.iter().any(ClusterUsageRow::lacks_sample) {
        output::note(
            "some tasks have no sample: they have just started, or their node is down or runs an older agent",
        );
    }
}

/// The default table has only the columns that say something about these rows.
fn table_of(shape: &Shape, rows: &[ClusterUsageRow]) -> Shape {
    let fields = ClusterUsageRow::default_fields(rows).into_iter().map(|name| format!("{{{{.{name}}}}}"));
    match fields.collect::<Vec<_>>().join("\t").parse() {
        Ok(template) if *shape == Shape::Plain(Format::Table) => Shape::Columns(template),
        _ => shape.clone(),
    }
}

/// Whether `name` is the task's slot (`web.1`), its ID, or the short form of that.
fn is_task(task: &v1::Task, name: &str) -> bool {
    name == format!("{}.{}", task.service_name, task.slot)
        || name.len() >= SHORT_ID_LENGTH && task.id.starts_with(name)
}

fn is_task_or_its_service(task: &v1::Task, name: &str) -> bool {
    task.service_name == name || is_task(task, name)
}

struct Source<'a> {
    usage: UsageClient,
    control: Control,
    kind: UsageKind,
    args: &'a Args,
}

impl Source<'_> {
    /// Without `--type`, a service that is named is shown with its tasks.
    async fn present(&mut self) -> Result<Vec<ClusterUsageRow>, CommandError> {
        let names = &self.args.names;
        let mut unknown: BTreeSet<_> = names.iter().collect();
        let mut rows = Vec::new();
        if self.kind != UsageKind::Task {
            let mut latest = self.latest(self.kind).await?;
            if self.kind == UsageKind::Service {
                let services =
                    self.control.list_services(v1::ListServicesRequest::default()).await?.into_inner();
                let all = services.services.into_iter().filter_map(|service| service.spec);
                latest = all
                    .map(|spec| latest.remove_entry(&spec.name).unwrap_or((spec.name, Default::default())))
                    .collect();
            }
            latest.retain(|name, _| names.is_empty() || unknown.remove(name));
            rows.extend(
                latest.iter().map(|(name, point)| ClusterUsageRow::new(self.kind, name, point, None)),
            );
        }
        if self.kind == UsageKind::Task || self.args.r#type.is_none() && !names.is_empty() {
            let mut tasks = self.tasks(names).await?;
            let mut latest = self.latest(UsageKind::Task).await?;
            // One that is to stop may be on a node that is lost.
            let is_wanted = |task: &v1::Task| task.desired_state() <= TaskState::Running;
            tasks.retain(|task| {
                task.state() == TaskState::Running && (is_wanted(task) || latest.contains_key(&task.id))
            });
            unknown.retain(|name| !tasks.iter().any(|task| is_task_or_its_service(task, name)));
            for task in &tasks {
                let point = latest.remove(&task.id).unwrap_or_default();
                rows.push(
                    ClusterUsageRow::new(UsageKind::Task, "", &point, None).of_task(task, self.args.no_trunc),
                );
            }
        }
        unknown.first().map_or(Ok(rows), |name| Err(self.not_found(name)))
    }

    /// Tasks are looked up only for names that are not a service's, because that needs a leader.
    async fn past(&mut self, since_ns: u64) -> Result<Vec<ClusterUsageRow>, CommandError> {
        let mut unknown = self.args.names.clone();
        let request = v1::GetUsageHistoryRequest {
            kind: self.kind.into(),
            names: unknown.clone(),
            // 0 would stand for the defaults.
            since_ms: (since_ns / 1_000_000).max(1),
            until_ms: self.args.until.map_or(0, |until_ns| (until_ns / 1_000_000).max(1)),
            max_points: match self.args.points {
                None if unknown.is_empty() && self.kind != UsageKind::Cluster => 1,
                points => points.unwrap_or(DEFAULT_POINTS),
            },
        };
        let mut rows = Vec::new();
        if self.kind != UsageKind::Task {
            let history = self.usage.get_usage_history(request.clone()).await?.into_inner();
            for series in &history.series {
                unknown.retain(|name| *name != series.name);
                let row = |point| ClusterUsageRow::new(self.kind, &series.name, point, Some(history.step_ms));
                rows.extend(series.points.iter().map(row));
            }
        }
        let wants_tasks = self.kind == UsageKind::Task || self.args.r#type.is_none() && !unknown.is_empty();
        let tasks = if wants_tasks { self.tasks(&unknown).await? } else { Vec::new() };
        if !tasks.is_empty() {
            let names = tasks.iter().map(|task| task.id.clone()).collect();
            let request = v1::GetUsageHistoryRequest { kind: UsageKind::Task.into(), names, ..request };
            let history = self.usage.get_usage_history(request).await?.into_inner();
            for task in &tasks {
                let Some(series) = history.series.iter().find(|series| series.name == task.id) else {
                    continue;
                };
                unknown.retain(|name| !is_task_or_its_service(task, name));
                let row = |point| ClusterUsageRow::new(UsageKind::Task, "", point, Some(history.step_ms));
                rows.extend(series.points.iter().map(|point| row(point).of_task(task, self.args.no_trunc)));
            }
        }
        unknown.first().map_or(Ok(rows), |name| Err(self.not_found(name)))
    }

    async fn latest(&mut self, kind: UsageKind) -> Result<BTreeMap<String, v1::UsagePoint>, CommandError> {
        let request = v1::ListUsageRequest { kind: kind.into(), service: String::new() };
        let usages = self.usage.list_usage(request).await?.into_inner().usages.into_iter();
        Ok(usages
            .map(|usage| (usage.name, v1::UsagePoint { at_ms: usage.at_ms, mean: usage.figures, max: None }))
            .collect())
    }

    /// The tasks that the names stand for, or all, by service and slot.
    async fn tasks(&mut self, names: &[String]) -> Result<Vec<v1::Task>, CommandError> {
        let mut tasks = self.control.list_tasks(v1::ListTasksRequest::default()).await?.into_inner().tasks;
        tasks.retain(|task| names.is_empty() || names.iter().any(|name| is_task_or_its_service(task, name)));
        tasks.sort_by_cached_key(|task| (task.service_name.clone(), task.slot, task.created_at_ms));
        Ok(tasks)
    }

    fn not_found(&self, name: &str) -> CommandError {
        let kind = self.kind.as_str_name().trim_start_matches("USAGE_KIND_").to_lowercase();
        let what = if self.args.r#type.is_some() { &kind } else { "service or task" };
        if self.args.since.is_some() {
            return CommandError::new(Kind::NotFound, format!("no {what} {name:?} was sampled in that time"))
                .hint(format!(
                    "tasks are kept for 15 minutes, the rest for a week:  ctl stats --type {kind} --since 7d"
                ));
        }
        CommandError::new(Kind::NotFound, format!("no {what} {name:?} is being sampled"))
            .hint(format!("list those that are:  ctl stats --type {kind} --no-stream"))
    }
}
