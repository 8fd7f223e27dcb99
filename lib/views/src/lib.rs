//! Objects as users see them: one struct for each, whose fields are the JSON for programs and whose cells are a row of
//! a table. They are written by hand, so that the output stays stable when the wire format grows.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

use proto::v1::service_spec::Mode;
use proto::v1::{self, Service, ServiceSpec};
use serde::Serialize;
use serde_json::Value;

use port::ports;

pub mod backup;
mod cluster;
mod container;
mod explain;
mod file;
pub mod git;
mod host;
mod named;
mod network;
mod options;
mod port;
mod route;
mod space;
mod spec;
pub mod stack;
pub mod status;
pub mod time;
mod usage;
pub mod user;
pub mod variables;
pub mod volume;

pub use container::{ContainerRow, EventRow, ProcessRow, SizedContainerRow};
pub use explain::Explanation;
pub use file::FileRow;
pub use host::{DigestRow, HistoryRow, ImageRow, VariantRow, short_digest};
pub use named::event;
pub use network::NetworkRow;
pub use port::{PortRow, protocol};
pub use route::RouteRow;
pub use safe_text::printable;
pub use space::{ContainerSpaceRow, ImageSpaceRow, SpaceRow, VolumeSpaceRow};
pub use spec::specification;
pub use usage::{ClusterUsageRow, UsageRow};
pub use volume::VolumeRow;

/// An object that can be a row of a table.
pub trait Row: Serialize {
    /// The headings of the columns.
    fn headings() -> Vec<&'static str>;
    /// The cells, one per heading.
    fn cells(&self) -> Vec<String>;
}

/// A row whose fields have the names that Docker's `--format` templates use.
pub trait Named: Row {
    /// Name, heading and value of each field.
    fn fields(&self) -> Vec<(&'static str, &'static str, Value)>;
}

/// The first characters of an id, enough to tell a cluster's objects apart.
pub fn short(id: &str) -> String {
    id.chars().take(12).collect()
}

/// An image reference in its familiar form: `nginx` for `docker.io/library/nginx`.
pub fn short_image(image: &str) -> String {
    container_spec::image::familiar(image).to_owned()
}

/// `1 node`, `3 nodes`.
pub fn node_count(count: u64) -> String {
    format!("{count} node{}", if count == 1 { "" } else { "s" })
}

/// For a table: a distributed image with the short form of its digest, and without its placeholder for a registry.
fn image_cell(image: &str) -> String {
    match image.strip_prefix("cluster.invalid/").and_then(|image| image.split_once('@')) {
        Some((name, digest)) => format!("{name}@{}", short_digest(digest)),
        None => image.to_owned(),
    }
}

/// The name of a task state, as tables and JSON show it.
pub fn state_name(state: i32) -> &'static str {
    match v1::TaskState::try_from(state).unwrap_or(v1::TaskState::New) {
        v1::TaskState::New => "new",
        v1::TaskState::Pending => "pending",
        v1::TaskState::Assigned => "assigned",
        v1::TaskState::Accepted => "accepted",
        v1::TaskState::Preparing => "preparing",
        v1::TaskState::Ready => "ready",
        v1::TaskState::Starting => "starting",
        v1::TaskState::Running => "running",
        v1::TaskState::Complete => "complete",
        v1::TaskState::Shutdown => "shutdown",
        v1::TaskState::Failed => "failed",
        v1::TaskState::Rejected => "rejected",
        v1::TaskState::Remove => "remove",
        v1::TaskState::Orphaned => "orphaned",
    }
}

fn addresses(held: &[v1::NetworkAddress]) -> Vec<String> {
    held.iter().map(|held| held.address.clone()).collect()
}

/// A service.
#[derive(Debug, Serialize)]
pub struct ServiceRow {
    id: String,
    name: String,
    mode: &'static str,
    running: u32,
    /// Tasks that there should be.
    replicas: u32,
    /// The policy that sets `replicas`.
    #[serde(skip_serializing_if = "Option::is_none")]
    autoscale: Option<String>,
    /// Of a job, those that ended with success.
    completed: u32,
    image: String,
    ports: String,
    networks: Vec<String>,
    endpoint_mode: &'static str,
    virtual_addresses: Vec<String>,
    update: String,
    /// When a job runs next.
    #[serde(skip_serializing_if = "String::is_empty")]
    next_run: String,
    #[serde(skip)]
    next_run_in: String,
    /// Why the last run of a job failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_run_error: Option<String>,
    created_at: String,
    version: u64,
}

/// A service's networks, or its network mode where it is on none of the cluster's.
fn networks(spec: &v1::ServiceSpec) -> Vec<String> {
    let namespaces =
        spec.options.as_ref().and_then(|options| options.isolation.as_ref()?.namespaces.as_ref());
    match namespaces.map_or("", |namespaces| &namespaces.network) {
        _ if !spec.networks.is_empty() => spec.networks.iter().map(|on| on.network.clone()).collect(),
        "" | "bridge" => vec!["ingress".to_owned()],
        mode => vec![mode.to_owned()],
    }
}

impl From<&v1::Service> for ServiceRow {
    fn from(service: &v1::Service) -> Self {
        let spec = service.spec.clone().unwrap_or_default();
        let update = service.update_status.clone().unwrap_or_default();
        let mode = spec.endpoint_mode();
        let wanted_by = spec.mode();
        let networks = networks(&spec);
        Self {
            id: service.id.clone(),
            name: spec.name,
            mode: match wanted_by {
                v1::service_spec::Mode::Replicated => "replicated",
                v1::service_spec::Mode::Global => "global",
                v1::service_spec::Mode::ReplicatedJob => "replicated-job",
                v1::service_spec::Mode::GlobalJob => "global-job",
            },
            running: service.running,
            replicas: service.wanted,
            autoscale: spec.autoscale,
            completed: service.completed,
            image: short_image(&spec.container.unwrap_or_default().image),
            ports: ports(&spec.ports),
            networks,
            endpoint_mode: match mode {
                v1::service_spec::EndpointMode::Vip => "vip",
                v1::service_spec::EndpointMode::Dnsrr => "dnsrr",
            },
            virtual_addresses: addresses(&service.addresses),
            update: update_state(&update).to_owned(),
            next_run: time::rfc3339(service.next_run_ms),
            next_run_in: time::until(service.next_run_ms, time::now_ms()),
            last_run_error: last_run_error(service).map(str::to_owned),
            created_at: time::rfc3339(service.created_at_ms),
            version: service.version,
        }
    }
}

/// Why the last run of a job failed, if the service is a job and it did.
pub fn last_run_error(service: &v1::Service) -> Option<&str> {
    let convergence = service.convergence.as_ref().filter(|_| is_job(service))?;
    (convergence.state() == v1::convergence::State::Failed).then_some(&convergence.message)
}

/// The state of an update, in a word.
pub fn update_state(status: &v1::UpdateStatus) -> &'static str {
    use v1::update_status::State;
    match State::try_from(status.state).unwrap_or(State::None) {
        State::None => "",
        State::Updating if status.canary_replicas > 0 => "canary",
        State::Updating => "updating",
        State::Completed => "completed",
        State::Paused => "paused",
        State::RollingBack => "rolling back",
        State::RolledBack => "rolled back",
    }
}

impl ServiceRow {
    fn autoscale_note(&self) -> String {
        match self.autoscale.as_deref().map(str::parse::<container_spec::autoscale::Autoscale>) {
            Some(_) if self.replicas == 0 => " (asleep)".to_owned(),
            Some(Ok(policy)) => format!(" (auto {}-{})", policy.min, policy.max),
            _ => String::new(),
        }
    }
}

impl Row for ServiceRow {
    fn headings() -> Vec<&'static str> {
        vec!["ID", "NAME", "REPLICAS", "IMAGE", "NETWORKS", "PORTS", "UPDATE"]
    }
    fn cells(&self) -> Vec<String> {
        vec![
            short(&self.id),
            self.name.clone(),
            match self.mode.ends_with("job") {
                true => format!("{}/{} done", self.completed, self.replicas),
                false => format!("{}/{}{}", self.running, self.replicas, self.autoscale_note()),
            },
            image_cell(&self.image),
            self.networks.join(", "),
            self.ports.clone(),
            match (&self.last_run_error, self.next_run_in.as_str()) {
                (None, "") => self.update.clone(),
                (None, time) => format!("runs in {time}"),
                (Some(_), "") => "last run failed".to_owned(),
                (Some(_), time) => format!("last run failed; runs in {time}"),
            },
        ]
    }
}

/// A task's state for people. Nobody knows whether a task still runs while its node is down.
pub fn shown_state(task: &v1::Task) -> &'static str {
    if task.is_node_down { "node down" } else { state_name(task.state) }
}

/// A task of a service.
#[derive(Debug, Serialize)]
pub struct TaskRow {
    id: String,
    service: String,
    slot: u32,
    image: String,
    image_digest: String,
    node: String,
    desired_state: &'static str,
    /// As its node last reported it.
    state: &'static str,
    node_down: bool,
    #[serde(skip)]
    shown_state: &'static str,
    since: String,
    #[serde(skip)]
    age: String,
    address: String,
    addresses: Vec<String>,
    pid: u32,
    exit_code: Option<i32>,
    /// Earlier tasks of its slot and revision that ended by themselves.
    restarts: u32,
    message: String,
    error: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    retry_at: String,
    #[serde(skip)]
    retry_in: String,
    /// Whether tables show the whole id.
    #[serde(skip)]
    whole: bool,
}

impl From<&v1::Task> for TaskRow {
    fn from(task: &v1::Task) -> Self {
        Self::seen(task, time::now_ms())
    }
}

impl TaskRow {
    /// A task as of `now_ms` by the controller's clock, which may differ from the one here.
    pub fn seen(task: &v1::Task, now_ms: u64) -> Self {
        Self {
            id: task.id.clone(),
            service: task.service_name.clone(),
            slot: task.slot,
            image: short_image(&task.image),
            image_digest: task.image_digest.clone(),
            node: if task.node_name.is_empty() { task.node_id.clone() } else { task.node_name.clone() },
            desired_state: state_name(task.desired_state),
            state: state_name(task.state),
            node_down: task.is_node_down,
            shown_state: shown_state(task),
            since: time::rfc3339(task.state_since_ms),
            age: time::age(task.state_since_ms, now_ms),
            address: task.address.clone(),
            addresses: addresses(&task.addresses),
            pid: task.pid,
            exit_code: task.exit_code,
            restarts: task.restarts,
            message: task.message.clone(),
            error: task.error.clone(),
            retry_at: time::rfc3339(task.retry_at_ms),
            retry_in: time::until(task.retry_at_ms, now_ms),
            whole: false,
        }
    }

    /// With its whole id also in tables.
    #[must_use]
    pub fn whole(self, whole: bool) -> Self {
        Self { whole, ..self }
    }
}

impl Row for TaskRow {
    fn headings() -> Vec<&'static str> {
        vec!["TASK", "SLOT", "IMAGE", "NODE", "ADDRESS", "DESIRED", "STATE", "SINCE", "RESTARTS", "ERROR"]
    }
    fn cells(&self) -> Vec<String> {
        let why = if self.error.is_empty() && self.state != "running" { &self.message } else { &self.error };
        vec![
            if self.whole { self.id.clone() } else { short(&self.id) },
            format!("{}.{}", self.service, self.slot),
            image_cell(&self.image),
            self.node.clone(),
            self.addresses.first().unwrap_or(&self.address).clone(),
            self.desired_state.to_owned(),
            self.shown_state.to_owned(),
            self.age.clone(),
            self.restarts.to_string(),
            if self.retry_in.is_empty() {
                why.clone()
            } else {
                format!("{why}; next try in {}", self.retry_in)
            },
        ]
    }
}

/// A node of the cluster.
#[derive(Debug, Serialize)]
pub struct NodeRow {
    id: String,
    name: String,
    availability: &'static str,
    status: &'static str,
    message: String,
    address: String,
    tasks: u32,
    cpus: f64,
    memory_bytes: u64,
    reserved_cpus: f64,
    reserved_memory_bytes: u64,
    version: String,
    kernel: String,
    /// Empty for a worker.
    manager_status: &'static str,
}

#[expect(clippy::cast_precision_loss, reason = "a number of cores needs no 53 bits")]
fn cores(nano_cpus: u64) -> f64 {
    nano_cpus as f64 / 1e9
}

impl From<&v1::Node> for NodeRow {
    fn from(node: &v1::Node) -> Self {
        let capacity = node.capacity.unwrap_or_default();
        let reserved = node.reserved.unwrap_or_default();
        Self {
            id: node.id.clone(),
            name: node.name.clone(),
            availability: match node.availability() {
                v1::node::Availability::Active => "active",
                v1::node::Availability::Pause => "pause",
                v1::node::Availability::Drain => "drain",
            },
            status: match v1::node::Status::try_from(node.status) {
                Ok(v1::node::Status::Ready) => "ready",
                Ok(v1::node::Status::Down) => "down",
                _ => "unknown",
            },
            message: node.status_message.clone(),
            address: node.address.clone(),
            tasks: node.tasks,
            cpus: cores(capacity.nano_cpus),
            memory_bytes: capacity.memory_bytes,
            reserved_cpus: cores(reserved.nano_cpus),
            reserved_memory_bytes: reserved.memory_bytes,
            version: node.agent_version.clone(),
            kernel: node.kernel.clone(),
            manager_status: node.manager.as_ref().map_or("", |manager| match manager.is_reachable {
                _ if manager.is_leader => "leader",
                Some(true) => "reachable",
                Some(false) => "unreachable",
                None => "unknown",
            }),
        }
    }
}

impl Row for NodeRow {
    fn headings() -> Vec<&'static str> {
        vec!["ID", "NAME", "STATUS", "TASKS", "CPUS", "MEMORY", "ADDRESS", "VERSION"]
    }
    fn cells(&self) -> Vec<String> {
        let mut status = if self.message.is_empty() {
            self.status.to_owned()
        } else {
            format!("{} ({})", self.status, self.message)
        };
        if self.availability != "active" {
            status = format!("{status}, {}", self.availability);
        }
        vec![
            short(&self.id),
            self.name.clone(),
            status,
            self.tasks.to_string(),
            format!("{:.1}/{:.1}", self.reserved_cpus, self.cpus),
            format!("{}/{}", bytes(self.reserved_memory_bytes), bytes(self.memory_bytes)),
            self.address.clone(),
            self.version.clone(),
        ]
    }
}

/// A size for people: "12.30 MiB".
#[expect(clippy::cast_precision_loss, reason = "only two decimals are shown")]
pub fn bytes(count: u64) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"].into_iter().zip(1..7);
    match units.map(|(unit, power)| (unit, 1024_u64.pow(power))).rfind(|(_, size)| count >= *size) {
        Some((unit, size)) => format!("{:.2} {unit}", count as f64 / size as f64),
        None => format!("{count} B"),
    }
}

/// Whether its tasks are meant to end.
pub fn is_job(service: &Service) -> bool {
    let mode = service.spec.as_ref().map(ServiceSpec::mode);
    matches!(mode, Some(Mode::ReplicatedJob | Mode::GlobalJob))
}

/// `key=value,...`
pub(crate) fn listed(labels: &Value) -> String {
    let pairs = labels.as_object().into_iter().flatten();
    let pairs = pairs.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default()));
    pairs.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_binary_units_and_two_decimals() {
        let shown = [0, 1023, 1024, 1536 << 10, u64::MAX].map(bytes);
        assert_eq!(shown, ["0 B", "1023 B", "1.00 KiB", "1.50 MiB", "16.00 EiB"]);
    }

    #[test]
    fn a_job_counts_completed_tasks_and_a_service_running_ones() {
        let replicas = |mode: v1::service_spec::Mode| {
            let spec = Some(v1::ServiceSpec { mode: mode.into(), ..v1::ServiceSpec::default() });
            let service = v1::Service { spec, running: 1, completed: 2, wanted: 3, ..v1::Service::default() };
            ServiceRow::from(&service).cells().remove(2)
        };
        assert_eq!(replicas(v1::service_spec::Mode::Replicated), "1/3");
        assert_eq!(replicas(v1::service_spec::Mode::GlobalJob), "2/3 done");
    }

    #[test]
    fn a_failed_task_shows_its_error_and_its_next_try() {
        let task = v1::Task { error: "exit code 1".into(), retry_at_ms: 9_000, ..v1::Task::default() };
        let cells = TaskRow::seen(&task, 4_000).cells();
        assert_eq!(cells.len(), TaskRow::headings().len());
        assert_eq!(cells.last().unwrap(), "exit code 1; next try in 5s");
    }
}
