//! The allow-list of fields. What is not named here stays out of the archive, also a field that is added later.
//! Strings are still redacted afterwards, unless their key is in [`NAME_KEYS`].

use ctl_client::view::status::{StatusView, severity_name};
use ctl_client::view::{protocol, state_name, time, update_state};
use proto::v1;
use serde_json::{Value, json};

/// The keys whose strings are names, IDs, versions or the values of enumerations.
pub(super) const NAME_KEYS: &str = "id name image image_digest host address version agent_version kernel architecture \
    controller_id leader_id node node_name service service_name task_id user networks env_names label_names \
    check kind mode state status availability certificate tls order driver";

/// A JSON object with these fields of a message, and after a semicolon with computed ones.
macro_rules! pick {
    ($from:ident: $($field:ident)* $(; $($key:ident = $value:expr),*)?) => {
        Value::from_iter([$((stringify!($field), json!($from.$field)),)* $($((stringify!($key), json!($value)),)*)?])
    };
}

fn each<T>(items: &[T], fields: impl Fn(&T) -> Value) -> Value {
    items.iter().map(fields).collect()
}

pub(super) fn cluster(cluster: &v1::GetClusterResponse) -> Value {
    pick!(cluster: id controller_id leader_id applied_index version lost_after_seconds strict_defaults)
}

pub(super) fn status(status: &v1::GetStatusResponse) -> Value {
    json!(StatusView::from(status))
}

pub(super) fn controller(controller: &v1::Controller) -> Value {
    pick!(controller: number name address status reachable behind joined_at_ms version)
}

pub(super) fn node(node: &v1::Node) -> Value {
    pick!(node: id name number address status_message tasks agent_version architecture kernel is_manager;
        status = node.status().as_str_name(),
        availability = node.availability().as_str_name(),
        capacity = node.capacity.map(resources),
        reserved = node.reserved.map(resources),
        label_names = Vec::from_iter(node.labels.keys()))
}

fn resources(resources: v1::Resources) -> Value {
    pick!(resources: nano_cpus memory_bytes pids)
}

fn port(port: &v1::PublishedPort) -> Value {
    pick!(port: published target count; protocol = protocol(port.protocol()), mode = port.mode().as_str_name())
}

fn mount(mount: &v1::Mount) -> Value {
    pick!(mount: read_only driver per_node;
        kind = mount.kind().as_str_name(),
        name = (mount.kind() == v1::MountKind::Volume).then_some(&mount.source))
}

pub(super) fn service(service: &v1::Service) -> Value {
    let update =
        |update: &v1::UpdateStatus| pick!(update: message started_at_ms; state = update_state(update));
    let convergence =
        |progress: &v1::Convergence| pick!(progress: message; state = progress.state().as_str_name());
    pick!(service: id created_at_ms updated_at_ms spec_version image_digest running wanted completed next_run_ms;
        spec = service.spec.as_ref().map(service_spec),
        update = service.update_status.as_ref().map(update),
        convergence = service.convergence.as_ref().map(convergence))
}

fn service_spec(spec: &v1::ServiceSpec) -> Value {
    let health = |check: &v1::HealthCheck| pick!(check: interval_ms timeout_ms retries start_period_ms);
    let options = spec.options.as_ref();
    pick!(spec: name replicas;
        mode = spec.mode().as_str_name(),
        label_names = Vec::from_iter(spec.labels.keys()),
        container = spec.container.as_ref().map(container_spec),
        ports = each(&spec.ports, port),
        networks = each(&spec.networks, |network| json!(network.network)),
        mounts = options.map(|options| each(&options.mounts, mount)),
        health = options.and_then(|options| options.health.as_ref()).map(health),
        update = spec.update.map(|policy| pick!(policy: parallelism delay_ms; order = policy.order().as_str_name())),
        restart = spec.restart.map(|policy| pick!(policy: max_attempts; mode = policy.condition().as_str_name())))
}

fn container_spec(spec: &v1::ContainerSpec) -> Value {
    pick!(spec: image stop_grace_seconds;
        env_names = Vec::from_iter(spec.env.iter().filter_map(|variable| Some(variable.split_once('=')?.0))),
        label_names = Vec::from_iter(spec.labels.keys()),
        limits = spec.limits.map(resources),
        reservations = spec.reservations.map(resources),
        constraint_count = spec.placement_constraints.len(),
        logging = spec.logging.as_ref().map(|logging| pick!(logging: driver)),
        files = each(&spec.files, |file| pick!(file: version; name = file.source, kind = file.kind().as_str_name())))
}

pub(super) fn task(task: &v1::Task) -> Value {
    pick!(task: id service_name slot node_name image spec_version address created_at_ms state_since_ms
        message error exit_code restarts retry_at_ms;
        state = state_name(task.state),
        desired_state = state_name(task.desired_state))
}

pub(super) fn stack(stack: &v1::Stack) -> Value {
    let revision = |revision: &v1::StackRevision| pick!(revision: number user started_at_ms message restores; state = revision.state().as_str_name());
    pick!(stack: name progress;
        services = each(&stack.services, |service| json!(service.spec.as_ref().map(|spec| &spec.name))),
        revisions = each(&stack.revisions, revision))
}

/// Without its path, which is the secret of many a webhook.
pub(super) fn route(status: &v1::RouteStatus) -> Value {
    let route = |route: &v1::Route| pick!(route: host port; has_path = !route.path.is_empty(), tls = route.tls().as_str_name());
    pick!(status: service ready_tasks target_error percent issuer expires_at_ms error retry_at_ms;
        certificate = status.certificate().as_str_name(),
        route = status.route.as_ref().map(route))
}

pub(super) fn cluster_volume(volume: &v1::ClusterVolume) -> Value {
    pick!(volume: name node is_node_ready epoch services size_bytes is_pending error wanted_copies move_error
        is_failing_over backup_at_ms problems is_removed;
        copies = each(&volume.copies, |copy| pick!(copy: node as_of_ms is_node_ready)),
        moving = volume.r#move.as_ref().map(|moving| pick!(moving: to is_finishing)))
}

pub(super) fn cluster_event(event: &v1::ClusterEvent) -> Value {
    pick!(event: action summary cause user;
        at = time::rfc3339(event.at_ms),
        kind = event.r#type,
        // That of an alert may be the path of a route.
        name = (event.r#type != "alert").then_some(&event.name),
        severity = severity_name(event.severity()),
        service = event.attributes.get("service"),
        node = event.attributes.get("node"),
        task_id = event.attributes.get("task"))
}

pub(super) fn container(container: &v1::Container) -> Value {
    pick!(container: id name image state pid exit_code address created_at_ms started_at_ms finished_at_ms task_id
        restart_count error health;
        ports = each(&container.ports, port),
        mounts = each(&container.mounts, mount))
}

pub(super) fn volume(volume: &v1::Volume) -> Value {
    pick!(volume: name driver anonymous created_at_ms containers)
}

pub(super) fn host_event(event: &v1::Event) -> Value {
    // The command of an exec follows a colon.
    let action = event.action.split(':').next().unwrap_or_default();
    json!({ "at": time::rfc3339_ns(event.at_ns), "kind": format!("{} {action}", event.r#type), "id": event.actor })
}
