//! Objects of the State, as people see them.

use controller_core::object::Revision;
use controller_core::reconcile::{View, restart};
use controller_core::recovery::hosts;
use controller_core::{Convergence, DISK_FULL, Desired, Node, Service, State, Task, TaskState, Timestamp};
use proto::v1;

use super::{generic, network, options, policy, spec, state as states};

/// A service, with the number of its tasks that run, and how far its last change is now.
pub fn service(state: &State, service: &Service, now: Timestamp) -> v1::Service {
    let runs = |task: &&Task| {
        task.desired == Desired::Running && task.state == TaskState::Running && !state.is_lost(task)
    };
    let running = state.tasks_of_service(&service.id).map(AsRef::as_ref).filter(runs).count();
    let completes = |task: &&Task| {
        service.spec.mode.is_job()
            && task.state == TaskState::Complete
            && task.spec_version == service.spec_version
    };
    let completed = state.tasks_of_service(&service.id).map(AsRef::as_ref).filter(completes).count();
    let update = &service.update;
    let previous = service.previous_spec.as_deref();
    v1::Service {
        id: service.id.to_string(),
        version: service.version,
        spec: Some(spec::to_wire(&service.spec)),
        created_at_ms: service.created_at.0,
        updated_at_ms: service.updated_at.0,
        update_status: Some(v1::UpdateStatus {
            state: states::update_state(update.state).into(),
            message: update.message.clone(),
            started_at_ms: update.started_at.0,
            completed_at_ms: update.completed_at.unwrap_or_default().0,
            canary_replicas: service.active_canary().map_or(0, |canary| canary.slots),
            awaits_promotion: service.awaits_promotion(),
        }),
        running: count(running),
        spec_version: service.spec_version,
        image_digest: resolved(&service.template.container.image, service.template.digest.as_deref()),
        logins: service.logins.keys().cloned().collect(),
        container_name: service
            .spec
            .compose
            .as_ref()
            .map(|compose| compose.container_name.clone())
            .unwrap_or_default(),
        addresses: network::addresses(&service.addresses),
        wanted: count(View::of(state, &service.id).slot_numbers().count()),
        completed: count(completed),
        next_run_ms: policy::next_run(service),
        waits: service.waits,
        convergence: Some(convergence(controller_core::convergence(state, service, service.updated_at, now))),
        previous_spec: previous.map(|previous| Box::new(spec::to_wire(&previous.spec))),
        previous_image_digest: previous
            .map(|it| resolved(&it.spec.container.image, it.digest.as_deref()))
            .unwrap_or_default(),
    }
}

/// How far a change is.
pub fn convergence(known: Convergence) -> v1::Convergence {
    use v1::convergence::State;
    let (state, message, ends) = match known {
        Convergence::Waiting { message, .. } => (State::Waiting, message, false),
        Convergence::Converged => (State::Converged, String::new(), false),
        Convergence::Failed { reason, ends } => (State::Failed, reason, ends),
    };
    v1::Convergence { state: state.into(), message, ends }
}

/// The revisions of a service, the latest first.
pub fn revisions(service: &Service) -> Vec<v1::Revision> {
    let earlier = service.history.iter().rev().cloned();
    let one = |(at, revision): (usize, Revision)| v1::Revision {
        number: revision.spec_version,
        since_ms: revision.since.0,
        is_current: at == 0,
        container: Some(spec::container_to_wire(&revision.template.container)),
        ports: revision.template.ports.iter().map(spec::port_to_wire).collect(),
        networks: revision.networks.iter().map(spec::network_to_wire).collect(),
        options: options::to_wire(&revision.template.options),
        image_digest: resolved(&revision.template.container.image, revision.template.digest.as_deref()),
        has_failed: revision.failed,
        force: revision.template.force,
        docker_spec: revision.docker_spec.as_deref().unwrap_or_default().to_owned(),
    };
    std::iter::once(service.revision()).chain(earlier).enumerate().map(one).collect()
}

/// A task, with the name of its node.
pub fn task(state: &State, task: &Task) -> v1::Task {
    let node = task.node.as_ref();
    let name = node.and_then(|id| state.node(id)).map(|node| node.name.clone());
    let service = state.service(&task.service);
    let retry_at = service.and_then(|service| restart::retry_at(service, task));
    v1::Task {
        id: task.id.to_string(),
        version: task.version,
        service_id: task.service.to_string(),
        service_name: task.spec.service_name.clone(),
        slot: task.slot,
        node_id: node.map(ToString::to_string).unwrap_or_default(),
        node_name: name.unwrap_or_default(),
        image: task.spec.container.image.clone(),
        desired_state: states::desired(task.desired).into(),
        state: states::task_state(task.state).into(),
        state_since_ms: task.since.0,
        message: match task.is_wanted() && state.is_lost(task) {
            true => "its node is down".to_owned(),
            false => task.message.clone(),
        },
        error: task.error.clone(),
        exit_code: task.exit_code,
        address: task.address.clone(),
        created_at_ms: task.created_at.0,
        spec_version: task.spec_version,
        pid: task.pid,
        retry_at_ms: retry_at.unwrap_or_default().0,
        image_digest: resolved(&task.spec.container.image, task.spec.digest.as_deref()),
        addresses: network::addresses(&task.addresses),
        generic_resources: generic::to_wire(&task.generic),
        moves: task.moves,
        restarts: task.restarts(),
        is_node_down: state.is_lost(task) && !task.state.is_finished(),
        running_since_ms: task.running_since.unwrap_or_default().0,
        stop_requested_ms: task.stop_requested_at.unwrap_or_default().0,
        missing_check_program: task.missing_check_program.clone(),
    }
}

/// A node, with what is placed on it.
pub fn node(state: &State, node: &Node) -> v1::Node {
    let description = &node.description;
    let tasks = state.tasks_on_node(&node.id).filter(|task| task.is_wanted()).count();

    // Restored controllers have only the backup's word that it is ready.
    let is_unheard = node.is_ready() && hosts::is_awaited(state, &node.id);
    let (status, status_message) = if is_unheard {
        (v1::node::Status::Unknown, "has not answered since the controllers were restored".to_owned())
    } else {
        (states::node_status(node.status), status_message(node))
    };

    v1::Node {
        id: node.id.to_string(),
        version: node.version,
        name: node.name.clone(),
        status: status.into(),
        status_message,
        address: description.address.clone(),
        labels: description.labels.clone().into_iter().chain(node.labels.clone()).collect(),
        capacity: Some(spec::resources_to_wire(description.capacity)),
        reserved: Some(spec::resources_to_wire(state.usage(&node.id).reserved)),
        tasks: count(tasks),
        agent_version: description.agent_version.clone(),
        os: description.os.clone(),
        architecture: description.architecture.clone(),
        kernel: description.kernel.clone(),
        joined_at_ms: node.joined_at.0,
        availability: states::availability_to_wire(node.availability).into(),
        agent_labels: description.labels.clone().into_iter().collect(),
        number: node.number.into(),
        generic_resources: generic::to_wire(&description.generic),
        free_generic_resources: generic::to_wire(&state.free_generic(node, None)),
        is_manager: node.is_manager,
        manager: None,
    }
}

/// Why a node is down, or what its people should look at.
fn status_message(node: &Node) -> String {
    if !node.is_ready() || !node.status_message.is_empty() {
        return node.status_message.clone();
    }
    let disk = node.description.disk_percent;
    let clock = node.description.clock_ahead_minutes;
    let disk = match disk {
        0 => None,
        DISK_FULL => Some("its disk is full: it gets no more tasks".to_owned()),
        percent => Some(format!("its disk is {percent} % full")),
    };
    let minutes = clock.unsigned_abs();
    let off = if minutes < 120 { format!("{minutes} min") } else { format!("{} h", (minutes + 30) / 60) };
    let clock =
        (clock != 0).then(|| format!("its clock is {off} {}", if clock > 0 { "ahead" } else { "behind" }));
    disk.into_iter().chain(clock).collect::<Vec<_>>().join("; ")
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// The digest that a tag was resolved to; empty for an image that names its digest itself.
fn resolved(image: &str, digest: Option<&str>) -> String {
    digest.filter(|_| !image.contains('@')).unwrap_or_default().to_owned()
}
