//! The tables: their columns, and a row for each object. Rows are ordered by name, never by usage, so they stay put.

use std::cmp::Reverse;

use ctl_client::view::stack::StackRow;
use ctl_client::view::status::severity_name;
use ctl_client::view::{self, Named, NodeRow, ServiceRow, TaskRow, time};
use proto::v1::{self, Severity, TaskState, UsageKind};

use crate::feed::Snapshot;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Tab {
    #[default]
    Services,
    Tasks,
    Stacks,
    Nodes,
    Findings,
}

impl Tab {
    pub(crate) const ALL: [Self; 5] =
        [Self::Services, Self::Tasks, Self::Stacks, Self::Nodes, Self::Findings];

    pub(crate) fn title(self) -> &'static str {
        ["Services", "Tasks", "Stacks", "Nodes", "Findings"][self as usize]
    }

    /// The most important first: a narrow terminal drops the last.
    pub(crate) fn headings(self) -> &'static [&'static str] {
        match self {
            Self::Services => &["NAME", "REPLICAS", "STATUS", "IMAGE", "ADDRESSES"],
            Self::Tasks => &["NAME", "STATE", "NODE", "SINCE", "RESTARTS", "ID", "MESSAGE"],
            Self::Stacks => &["NAME", "TASKS", "LAST CHANGE", "SERVICES", "REVISION", "ADDRESSES"],
            Self::Nodes => &["NAME", "STATUS", "TASKS", "AVAILABILITY", "CAPACITY", "ADDRESS", "VERSION"],
            Self::Findings => &["OBJECT", "SEVERITY", "CHECK", "SINCE", "SUMMARY"],
        }
    }

    pub(crate) fn usage_kind(self) -> Option<UsageKind> {
        match self {
            Self::Services | Self::Stacks => Some(UsageKind::Service),
            Self::Tasks => Some(UsageKind::Task),
            Self::Nodes => Some(UsageKind::Node),
            Self::Findings => None,
        }
    }
}

/// What a row is about, and what a table can be limited to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Object {
    #[default]
    Cluster,
    Service(String),
    Task {
        id: String,
        service: String,
    },
    Stack(String),
    Node(String),
}

impl Object {
    pub(crate) fn service(&self) -> Option<&str> {
        match self {
            Self::Service(service) | Self::Task { service, .. } => Some(service),
            _ => None,
        }
    }

    pub(crate) fn has_task(&self, task: &v1::Task) -> bool {
        match self {
            Self::Cluster => task.desired_state() <= TaskState::Running,
            Self::Service(name) => task.service_name == *name,
            Self::Task { id, .. } => task.id == *id,
            Self::Node(name) => task.node_name == *name,
            Self::Stack(_) => false,
        }
    }
}

/// Ordered from good to bad.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    Idle,
    Good,
    Warning,
    Critical,
}

impl From<Severity> for Health {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Info => Self::Good,
            Severity::Warning => Self::Warning,
            Severity::Critical => Self::Critical,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Row {
    /// Identifies it across snapshots.
    pub(crate) key: String,
    pub(crate) object: Object,
    pub(crate) health: Health,
    /// One for each heading.
    pub(crate) cells: Vec<String>,
    /// Its usage is the sum of these.
    pub(crate) usage_names: Vec<String>,
    /// What is wrong with it.
    pub(crate) finding: Option<v1::Finding>,
}

/// The rows of a tab, within `scope`.
pub(crate) fn of(cluster: &Snapshot, tab: Tab, scope: &Object) -> Vec<Row> {
    let mut rows: Vec<Row> = match (tab, scope) {
        (Tab::Services, Object::Stack(name)) => {
            let stack = cluster.stacks.iter().filter(|stack| stack.name == *name);
            stack.flat_map(|stack| &stack.services).map(|one| service(cluster, one)).collect()
        }
        (Tab::Services, _) => cluster.services.iter().map(|one| service(cluster, one)).collect(),
        (Tab::Stacks, _) => cluster.stacks.iter().map(|one| stack(cluster, one)).collect(),
        (Tab::Nodes, _) => cluster.nodes.iter().map(|one| node(cluster, one)).collect(),
        (Tab::Findings, _) => cluster.status.findings.iter().map(|one| finding(cluster, one)).collect(),
        (Tab::Tasks, _) => {
            let mut tasks: Vec<_> = cluster.tasks.iter().filter(|task| scope.has_task(task)).collect();
            tasks.sort_by_key(|task| (&task.service_name, task.slot, Reverse(task.created_at_ms)));
            tasks.into_iter().map(|one| task(cluster, one)).collect()
        }
    };
    if !matches!(tab, Tab::Tasks | Tab::Findings) {
        rows.sort_by(|one, other| one.cells.first().cmp(&other.cells.first()));
    }
    rows.iter_mut().flat_map(|row| &mut row.cells).for_each(|cell| *cell = view::printable(cell));
    rows
}

/// These fields of an object, in the words of ctl's lists.
fn fields<const N: usize>(row: &impl Named, names: [&str; N]) -> [String; N] {
    let all = row.fields();
    names.map(|name| {
        let value = all.iter().find(|(known, ..)| *known == name).map(|(.., value)| value);
        value.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned)).unwrap_or_default()
    })
}

fn worst_finding(cluster: &Snapshot, object_type: &str, name: &str) -> Option<v1::Finding> {
    cluster.status.findings.iter().find(|one| one.object_type == object_type && one.object == name).cloned()
}

fn service(cluster: &Snapshot, service: &v1::Service) -> Row {
    let [name, replicas, image, ports] =
        fields(&ServiceRow::from(service), ["Name", "Replicas", "Image", "Ports"]);
    let finding = worst_finding(cluster, "service", &name);
    let update = service.update_status.as_ref().map_or("", view::update_state);
    let is_job = view::is_job(service);
    let (health, status) = match &finding {
        Some(finding) => (finding.severity().into(), finding.check.as_str()),
        None if view::last_run_error(service).is_some() => (Health::Warning, "job-failed"),
        None if matches!(update, "updating" | "canary" | "rolling back" | "paused") => {
            (Health::Warning, update)
        }
        None if !is_job && service.running < service.wanted => (Health::Warning, "waiting"),
        None if service.running > 0 => (Health::Good, "running"),
        None if service.next_run_ms > 0 => (Health::Idle, "scheduled"),
        None if ctl_client::service::is_asleep(service) => (Health::Idle, "asleep"),
        None => (Health::Idle, "idle"),
    };
    let routes = service.spec.iter().flat_map(|spec| &spec.routes);
    let mut addresses: Vec<_> = routes.map(|route| format!("{}{}", route.host, route.path)).collect();
    addresses.extend((!ports.is_empty()).then_some(ports));
    let image = image.split('@').next().unwrap_or_default().trim_start_matches("cluster.invalid/").to_owned();
    Row {
        key: service.id.clone(),
        object: Object::Service(name.clone()),
        health,
        cells: vec![name.clone(), replicas, status.to_owned(), image, addresses.join(", ")],
        usage_names: vec![name],
        finding,
    }
}

fn task(cluster: &Snapshot, task: &v1::Task) -> Row {
    let now_ms = cluster.status.now_ms;
    let [name, node, restarts, id, error] =
        fields(&TaskRow::seen(task, now_ms), ["Name", "Node", "Restarts", "ID", "Error"]);
    let is_node_down =
        cluster.nodes.iter().any(|node| node.id == task.node_id && node.status() == v1::node::Status::Down);
    let is_lost = is_node_down && task.state() <= TaskState::Running;
    let state = if is_lost { "node down" } else { view::state_name(task.state) };
    Row {
        key: task.id.clone(),
        object: Object::Task { id: task.id.clone(), service: task.service_name.clone() },
        health: match task.state() {
            _ if is_lost => Health::Critical,
            TaskState::Failed | TaskState::Rejected => Health::Critical,
            TaskState::Running => Health::Good,
            state if state < TaskState::Running => Health::Warning,
            _ => Health::Idle,
        },
        finding: (!error.is_empty()).then(|| v1::Finding {
            severity: if task.error.is_empty() { Severity::Info } else { Severity::Critical }.into(),
            summary: format!("{name}: {error}"),
            ..v1::Finding::default()
        }),
        cells: vec![
            name,
            state.to_owned(),
            node,
            time::age(task.state_since_ms, now_ms),
            restarts,
            id,
            error,
        ],
        usage_names: vec![task.id.clone()],
    }
}

fn stack(cluster: &Snapshot, stack: &v1::Stack) -> Row {
    let services: Vec<Row> = stack.services.iter().map(|one| service(cluster, one)).collect();
    let worst = services.iter().max_by_key(|row| row.health);
    let own = worst_finding(cluster, "stack", &stack.name);
    let health = own.as_ref().map(|finding| finding.severity().into()).max(worst.map(|row| row.health));
    Row {
        key: stack.name.clone(),
        object: Object::Stack(stack.name.clone()),
        health: health.unwrap_or(Health::Idle),
        cells: fields(
            &StackRow::from(stack),
            ["Name", "Tasks", "Status", "Services", "Revision", "Addresses"],
        )
        .into(),
        finding: own.or_else(|| worst?.finding.clone()),
        usage_names: services.into_iter().flat_map(|row| row.usage_names).collect(),
    }
}

fn node(cluster: &Snapshot, node: &v1::Node) -> Row {
    let [status, availability] =
        fields(&NodeRow::from(node), ["Status", "Availability"]).map(|word| word.to_lowercase());
    let finding = worst_finding(cluster, "node", &node.name);
    let capacity = node.capacity.unwrap_or_default();
    let capacity =
        format!("{} CPU, {}", capacity.nano_cpus.div_ceil(1_000_000_000), view::bytes(capacity.memory_bytes));
    Row {
        key: node.id.clone(),
        object: Object::Node(node.name.clone()),
        health: match node.status() {
            v1::node::Status::Ready => finding.as_ref().map_or(Health::Good, |one| one.severity().into()),
            _ => Health::Critical,
        },
        cells: vec![
            node.name.clone(),
            status,
            node.tasks.to_string(),
            availability,
            capacity,
            node.address.clone(),
            node.agent_version.clone(),
        ],
        usage_names: vec![node.name.clone()],
        finding,
    }
}

fn finding(cluster: &Snapshot, finding: &v1::Finding) -> Row {
    let name = finding.object.clone();
    Row {
        key: format!("{} {} {name}", finding.check, finding.object_type),
        health: finding.severity().into(),
        cells: vec![
            format!("{} {name}", finding.object_type),
            severity_name(finding.severity()).to_owned(),
            finding.check.clone(),
            time::age(finding.since_ms, cluster.status.now_ms),
            finding.summary.clone(),
        ],
        object: match finding.object_type.as_str() {
            "service" => Object::Service(name),
            "stack" => Object::Stack(name),
            "node" => Object::Node(name),
            _ => Object::Cluster,
        },
        usage_names: Vec::new(),
        finding: Some(finding.clone()),
    }
}
