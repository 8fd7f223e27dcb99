//! What a service, task, node, volume or route uses, now or during one step of the past.

use proto::v1::{UsageFigures, UsageKind, UsagePoint};
use serde::Serialize;
use serde_json::Value;

use crate::{Named, Row, bytes, printable, short, time};

const UNKNOWN: &str = "--";

/// The usage of one object of a cluster.
#[derive(Debug, Serialize)]
pub struct ClusterUsageRow {
    r#type: String,
    name: String,
    /// Of a task.
    #[serde(skip_serializing_if = "String::is_empty")]
    id: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    node: String,
    time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    step_seconds: Option<u64>,
    #[serde(flatten)]
    mean: Figures,
    #[serde(skip_serializing_if = "Option::is_none")]
    max: Option<Figures>,
    #[serde(skip)]
    in_full: bool,
}

#[derive(Debug, Serialize)]
struct Figures {
    cpu_percent: Option<f64>,
    memory_bytes: Option<u64>,
    memory_limit_bytes: Option<u64>,
    network_received_bytes_per_second: Option<u64>,
    network_sent_bytes_per_second: Option<u64>,
    block_read_bytes_per_second: Option<u64>,
    block_written_bytes_per_second: Option<u64>,
    pids: Option<u64>,
    disk_bytes: Option<u64>,
    disk_limit_bytes: Option<u64>,
    requests_per_second: Option<f64>,
    errors_per_second: Option<f64>,
    latency_p50_seconds: Option<f64>,
    latency_p95_seconds: Option<f64>,
    tasks: Option<u64>,
}

impl From<Option<UsageFigures>> for Figures {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "rounded, and never negative"
    )]
    fn from(wire: Option<UsageFigures>) -> Self {
        let wire = wire.unwrap_or_default();
        let whole = |value: Option<f64>| value.map(|value| value.round() as u64);
        let rounded = |value: Option<f64>| value.map(|value| (value * 1e6).round() / 1e6);
        Self {
            cpu_percent: rounded(wire.cpu_cores.map(|cores| cores * 100.0)),
            memory_bytes: whole(wire.memory_bytes),
            memory_limit_bytes: whole(wire.memory_limit_bytes),
            network_received_bytes_per_second: whole(wire.received_bytes_per_second),
            network_sent_bytes_per_second: whole(wire.sent_bytes_per_second),
            block_read_bytes_per_second: whole(wire.read_bytes_per_second),
            block_written_bytes_per_second: whole(wire.written_bytes_per_second),
            pids: whole(wire.pids),
            disk_bytes: whole(wire.disk_bytes),
            disk_limit_bytes: whole(wire.disk_limit_bytes),
            requests_per_second: rounded(wire.requests_per_second),
            errors_per_second: rounded(wire.errors_per_second),
            latency_p50_seconds: rounded(wire.latency_p50_seconds),
            latency_p95_seconds: rounded(wire.latency_p95_seconds),
            tasks: whole(wire.tasks),
        }
    }
}

impl ClusterUsageRow {
    /// A point without a maximum and a step stands for the present.
    pub fn new(kind: UsageKind, name: &str, point: &UsagePoint, step_ms: Option<u64>) -> Self {
        Self {
            r#type: kind.as_str_name().trim_start_matches("USAGE_KIND_").to_lowercase(),
            name: name.to_owned(),
            id: String::new(),
            node: String::new(),
            time: time::rfc3339(point.at_ms),
            step_seconds: step_ms.map(|step| step / 1000),
            mean: point.mean.into(),
            max: point.max.map(|max| Some(max).into()),
            in_full: false,
        }
    }

    /// With the name, ID and node of this task; with `in_full` a table does not shorten the ID.
    #[must_use]
    pub fn of_task(self, task: &proto::v1::Task, in_full: bool) -> Self {
        let name = format!("{}.{}", task.service_name, task.slot);
        Self { name, id: task.id.clone(), node: task.node_name.clone(), in_full, ..self }
    }

    /// Whether it is a task that has not been sampled.
    pub fn lacks_sample(&self) -> bool {
        !self.id.is_empty() && self.mean.tasks.is_none()
    }

    /// The fields for a table of these rows: those that suit their type, and that any of them has a value for.
    pub fn default_fields(rows: &[Self]) -> Vec<&'static str> {
        let Some(first) = rows.first() else { return Vec::new() };
        let suitable = match (first.r#type.as_str(), first.max.is_some()) {
            ("route", false) => "Name Requests Errors P50 P95",
            ("route", true) => "Time Name Requests MaxRequests Errors MaxErrors P95 MaxP95",
            ("task", false) => "ID Name Node CPUPerc MemUsage NetIO BlockIO PIDs",
            ("task", true) => "Time ID Name Node CPUPerc MaxCPUPerc MemUsage MaxMem",
            (_, false) => "Name Node Tasks CPUPerc MemUsage NetIO BlockIO Disk Requests Errors P95",
            (_, true) => "Time Name Tasks CPUPerc MaxCPUPerc MemUsage MaxMem Disk Requests Errors P95",
        };
        let fields: Vec<_> =
            rows.iter().flat_map(Named::fields).filter(|(.., value)| value != UNKNOWN).collect();
        suitable.split(' ').filter(|name| fields.iter().any(|field| field.0 == *name)).collect()
    }
}

/// A field's name in templates, its heading, and its text.
type Column = (&'static str, &'static str, fn(&ClusterUsageRow) -> Option<String>);

const COLUMNS: [Column; 22] = [
    ("Time", "TIME", |row| text(&row.time)),
    ("Type", "TYPE", |row| text(&row.r#type)),
    ("ID", "ID", |row| if row.in_full { text(&row.id) } else { text(&short(&row.id)) }),
    ("Name", "NAME", |row| text(&row.name)),
    ("Node", "NODE", |row| text(&row.node)),
    ("Tasks", "TASKS", |row| Some(row.mean.tasks.filter(|_| row.id.is_empty())?.to_string())),
    ("CPUPerc", "CPU %", |row| row.mean.cpu_percent.map(percent)),
    ("MaxCPUPerc", "MAX CPU %", |row| row.max.as_ref()?.cpu_percent.map(percent)),
    ("MemUsage", "MEM USAGE / LIMIT", |row| sizes(row.mean.memory_bytes, row.mean.memory_limit_bytes)),
    ("MemPerc", "MEM %", |row| {
        super::percent(row.mean.memory_bytes?, row.mean.memory_limit_bytes?).map(percent)
    }),
    ("MaxMem", "MAX MEM", |row| row.max.as_ref()?.memory_bytes.map(bytes)),
    ("NetIO", "NET I/O PER S", |row| {
        sizes(row.mean.network_received_bytes_per_second, row.mean.network_sent_bytes_per_second)
    }),
    ("BlockIO", "BLOCK I/O PER S", |row| {
        sizes(row.mean.block_read_bytes_per_second, row.mean.block_written_bytes_per_second)
    }),
    ("PIDs", "PIDS", |row| Some(row.mean.pids?.to_string())),
    ("Disk", "DISK USAGE / LIMIT", |row| sizes(row.mean.disk_bytes, row.mean.disk_limit_bytes)),
    ("Requests", "REQ/S", |row| row.mean.requests_per_second.map(rate)),
    ("MaxRequests", "MAX REQ/S", |row| row.max.as_ref()?.requests_per_second.map(rate)),
    ("Errors", "5XX/S", |row| row.mean.errors_per_second.map(rate)),
    ("MaxErrors", "MAX 5XX/S", |row| row.max.as_ref()?.errors_per_second.map(rate)),
    ("P50", "P50", |row| row.mean.latency_p50_seconds.map(latency)),
    ("P95", "P95", |row| row.mean.latency_p95_seconds.map(latency)),
    ("MaxP95", "MAX P95", |row| row.max.as_ref()?.latency_p95_seconds.map(latency)),
];

fn text(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| printable(text))
}

fn percent(value: f64) -> String {
    format!("{value:.2}%")
}

fn sizes(first: Option<u64>, second: Option<u64>) -> Option<String> {
    Some(bytes(first?) + &second.map(|second| format!(" / {}", bytes(second))).unwrap_or_default())
}

/// A few errors in a long step must not look like none.
fn rate(value: f64) -> String {
    if value > 0.0 && value < 0.01 { "<0.01".to_owned() } else { format!("{value:.2}") }
}

fn latency(seconds: f64) -> String {
    if seconds < 1.0 { format!("{:.1}ms", seconds * 1000.0) } else { format!("{seconds:.2}s") }
}

impl Row for ClusterUsageRow {
    fn headings() -> Vec<&'static str> {
        COLUMNS.iter().map(|(_, heading, _)| *heading).collect()
    }
    fn cells(&self) -> Vec<String> {
        COLUMNS.iter().map(|(.., cell)| cell(self).unwrap_or_else(|| UNKNOWN.to_owned())).collect()
    }
}

impl Named for ClusterUsageRow {
    fn fields(&self) -> Vec<(&'static str, &'static str, Value)> {
        COLUMNS
            .iter()
            .zip(self.cells())
            .map(|((name, heading, _), cell)| (*name, *heading, cell.into()))
            .collect()
    }
}
