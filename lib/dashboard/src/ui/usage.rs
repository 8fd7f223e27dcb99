//! The graphs of an object's usage, with its deploys marked.

use std::collections::BTreeMap;

use maud::{Html, html};
use proto::v1::{self, UsageFigures, UsageKind, UsageSeries};

use super::graph::{Axis, Graph, Mark, Series};
use super::range::{self, Range};
use crate::url::Url;
use crate::view::{View, if_allowed};
use crate::{Result, format};

const MAX_POINTS: u32 = 120;
/// Of all objects of one request together.
const MAX_TOTAL_POINTS: usize = 20_000;
const MAX_MARKS: u32 = 30;
/// The mean of so long a step hides spikes, so the maximum is drawn too.
const MIN_PEAK_STEP_MS: u64 = 120_000;
/// How long the usage of single tasks is kept.
pub(crate) const TASK_HISTORY_MS: u64 = 15 * 60_000;

type Figure = fn(&UsageFigures) -> Option<f64>;

pub(crate) struct Metric {
    title: &'static str,
    unit: fn(f64) -> String,
    min_top: f64,
    lines: &'static [Line],
}

struct Line {
    label: &'static str,
    colour: &'static str,
    figure: Figure,
}

const MIB: f64 = 1024.0 * 1024.0;
pub(crate) const CPU: Metric = Metric {
    title: "CPU",
    unit: format::percent,
    min_top: 0.01,
    lines: &[Line { label: "", colour: "c0", figure: |it| it.cpu_cores }],
};
pub(crate) const HOST_CPU: Metric = Metric { unit: format::cores, min_top: 1.0, ..CPU };
pub(crate) const MEMORY: Metric = Metric {
    title: "Memory",
    unit: format::bytes,
    min_top: MIB,
    lines: &[Line { label: "", colour: "c1", figure: |it| it.memory_bytes }],
};
pub(crate) const DISK: Metric = Metric {
    title: "Disk",
    unit: format::bytes,
    min_top: MIB,
    lines: &[Line { label: "", colour: "c3", figure: |it| it.disk_bytes }],
};
pub(crate) const REQUESTS: Metric = Metric {
    title: "Requests",
    unit: format::rate,
    min_top: 1.0,
    lines: &[
        Line { label: "all", colour: "c2", figure: |it| it.requests_per_second },
        Line { label: "5xx", colour: "bad", figure: |it| it.errors_per_second },
    ],
};
pub(crate) const LATENCY: Metric = Metric {
    title: "Latency",
    unit: format::seconds,
    min_top: 0.01,
    lines: &[
        Line { label: "p95", colour: "c3", figure: |it| it.latency_p95_seconds },
        Line { label: "p50", colour: "idle", figure: |it| it.latency_p50_seconds },
    ],
};
pub(crate) const NETWORK: Metric = Metric {
    title: "Network",
    unit: format::byte_rate,
    min_top: 1024.0,
    lines: &[
        Line { label: "in", colour: "c5", figure: |it| it.received_bytes_per_second },
        Line { label: "out", colour: "c4", figure: |it| it.sent_bytes_per_second },
    ],
};
pub(crate) const DISK_IO: Metric = Metric {
    title: "Disk I/O",
    unit: format::byte_rate,
    min_top: 1024.0,
    lines: &[
        Line { label: "write", colour: "c6", figure: |it| it.written_bytes_per_second },
        Line { label: "read", colour: "c7", figure: |it| it.read_bytes_per_second },
    ],
};

/// A figure over time, summed over objects.
pub(crate) fn sum<'a>(
    series: impl IntoIterator<Item = &'a UsageSeries>,
    figure: Figure,
) -> BTreeMap<u64, f64> {
    let mut sums = BTreeMap::new();
    for point in series.into_iter().flat_map(|series| &series.points) {
        if let Some(value) = point.mean.as_ref().and_then(figure).filter(|value| value.is_finite()) {
            *sums.entry(point.at_ms).or_default() += value;
        }
    }
    sums
}

/// Which graphs a page has.
#[derive(Default)]
pub(crate) struct Graphs {
    pub(crate) kind: UsageKind,
    pub(crate) names: Vec<String>,
    /// One for each name, to draw the objects separately; none to draw their sum.
    pub(crate) labels: Vec<String>,
    /// Those without any data are left out.
    pub(crate) metrics: &'static [Metric],
    /// Whose events, deploys and logs belong to them, such as `service=web`; empty for the cluster's.
    pub(crate) owner: String,
    pub(crate) controls: Html,
}

impl Graphs {
    pub(crate) fn of(kind: UsageKind, name: &str, metrics: &'static [Metric], owner: String) -> Self {
        Self { kind, names: vec![name.to_owned()], metrics, owner, ..Self::default() }
    }

    fn has_deploys(&self) -> bool {
        self.owner.starts_with("service=") || self.owner.starts_with("stack=")
    }

    pub(crate) async fn render(self, view: &View) -> Html {
        let default = self.default_range(view).await;
        let graphs = self.graphs(view, Range::of(view, default)).await;
        if super::is_denied(&graphs) {
            return html! {};
        }
        let related =
            |section| range::carry(&view.url, default, &Url::section(section).with("of", &self.owner));
        html! {
            section {
                header.bar {
                    h2 { "Usage" }
                    a href=(related("events")) { "Events of this time" }
                    @if self.has_deploys() { a href=(related("logs")) { "Logs of this time" } }
                    (self.controls)
                    (range::picker(&view.url, default))
                }
                (graphs.unwrap_or_else(|status| super::error(&status)))
            }
        }
    }

    /// An hour, or less while the graphs of a new object would be mostly empty.
    async fn default_range(&self, view: &View) -> &'static str {
        let names = self.names.iter().take(super::COLOURS).cloned().collect();
        let request = v1::GetUsageHistoryRequest {
            kind: self.kind.into(),
            names,
            max_points: 60,
            ..Default::default()
        };
        let series = view.history(request).await.unwrap_or_default().series;
        let first_ms = series.iter().filter_map(|series| Some(series.points.first()?.at_ms)).min();
        match first_ms.map(|ms| view.now_ms.saturating_sub(ms) / 60_000) {
            Some(..5) => "5m",
            Some(5..20) => "15m",
            _ => "1h",
        }
    }

    async fn graphs(&self, view: &View, range: Range) -> Result<Html> {
        let until_ms = range.until_ms.unwrap_or(view.now_ms).min(view.now_ms);
        let since_ms = range.since_ms.unwrap_or(until_ms.saturating_sub(TASK_HISTORY_MS)).min(until_ms);
        let share = u32::try_from(MAX_TOTAL_POINTS / self.names.len().max(1)).unwrap_or(MAX_POINTS);
        let request = v1::GetUsageHistoryRequest {
            kind: self.kind.into(),
            names: self.names.clone(),
            since_ms,
            until_ms,
            max_points: share.clamp(2, MAX_POINTS),
        };
        let history = view.history(request).await?;
        let axis = Axis { since_ms, until_ms, step_ms: history.step_ms };
        let marks =
            if self.has_deploys() { if_allowed(self.marks(view, axis).await) } else { Ok(Vec::new()) };
        let graphs = self.metrics.iter().map(|metric| Graph {
            title: metric.title,
            unit: metric.unit,
            min_top: metric.min_top,
            axis,
            series: self.series(metric, &history),
            marks: marks.as_deref().unwrap_or_default(),
        });
        let graphs: Vec<_> = graphs.filter(|graph| !graph.series.is_empty()).collect();
        Ok(html! {
            @if graphs.is_empty() {
                .panel { (super::empty("No usage was recorded in this time. Nodes report it every 10 seconds.", "")) }
            } @else {
                .graphs data-count=(graphs.len()) { @for graph in &graphs { (graph) } }
            }
            @if let Err(status) = &marks { p.notice.warn { "Deploys are not marked. " (super::reason(status)) } }
        })
    }

    fn series(&self, metric: &Metric, response: &v1::GetUsageHistoryResponse) -> Vec<Series> {
        let history = &response.series;
        let mut all = Vec::new();
        for line in metric.lines {
            if self.labels.is_empty() {
                let points = sum(history, line.figure);
                all.push(Series { label: line.label.to_owned(), colour: line.colour.to_owned(), points });
            }
            for (name, label) in self.names.iter().zip(&self.labels) {
                let points = sum(history.iter().filter(|series| series.name == *name), line.figure);
                all.push(Series { label: label.clone(), colour: super::colour(label), points });
            }
        }
        if let ([line], [only]) = (metric.lines, &history[..])
            && self.labels.is_empty()
            && response.step_ms >= MIN_PEAK_STEP_MS
        {
            let points = only
                .points
                .iter()
                .filter_map(|it| Some((it.at_ms, it.max.as_ref().and_then(line.figure)?)))
                .collect();
            all.push(Series { label: "peak".to_owned(), colour: "idle".to_owned(), points });
        }
        all.retain(|series| !series.points.is_empty());
        all
    }

    async fn marks(&self, view: &View, axis: Axis) -> Result<Vec<Mark>> {
        let filters =
            [&self.owner, "type=service", "event=create", "event=update", "event=rollback", "event=scale"];
        let request = v1::FollowClusterEventsRequest {
            since_ms: Some(axis.since_ms),
            until_ms: Some(axis.until_ms),
            tail: Some(MAX_MARKS),
            filters: filters.map(str::to_owned).into(),
            ..Default::default()
        };
        let mark = |event: v1::ClusterEvent| {
            let is_revision = event.action != "scale" && self.owner.starts_with("service=");
            let revision = event.attributes.get("revision").filter(|_| is_revision);
            let label = revision.map_or(event.action, |revision| format!("rev {revision}"));
            Mark { at_ms: event.at_ms, label, description: format::truncate(&event.summary, 200) }
        };
        Ok(view.events(request).await?.into_iter().map(mark).collect())
    }
}
