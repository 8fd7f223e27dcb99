//! What a node is to run, as its agent is told.

use std::collections::BTreeMap;

use container_spec::task::{DOCKER_DEFAULTS_LABEL, TaskOptions};
use controller_core::ServiceId;
use controller_core::assign::{Assignment, AssignmentDiff, StackRules};
use controller_core::image::peers::ImagePeer;
use proto::v1;

use super::{generic, network, options, spec, state};

/// One message of assignments; complete when it applies to nothing.
pub fn assignments(diff: &AssignmentDiff, applies_to: Option<String>, results_in: String) -> v1::Assignments {
    v1::Assignments {
        volumes: None,
        complete: applies_to.is_none(),
        applies_to: applies_to.unwrap_or_default(),
        results_in,
        update: diff.update.iter().map(one).collect(),
        remove: diff.remove.iter().map(ToString::to_string).collect(),
        floating: None,
        peers: Vec::new(),
        images: None,
        image_settings: None,
        fabric: None,
        managers: None,
        renew: false,
        routing: None,
    }
}

/// Who can have the images of services from each other.
pub fn peers(services: BTreeMap<ServiceId, Vec<ImagePeer>>) -> Vec<v1::ServicePeers> {
    let service = |(id, peers): (ServiceId, Vec<ImagePeer>)| v1::ServicePeers {
        service_id: id.to_string(),
        nodes: peers.into_iter().map(peer).collect(),
    };
    services.into_iter().map(service).collect()
}

/// A node that can be asked for an image.
pub fn peer(peer: ImagePeer) -> v1::PeerNode {
    v1::PeerNode { node_id: peer.node.to_string(), address: peer.address, has_image: peer.has_image }
}

fn one(assignment: &Assignment) -> v1::TaskAssignment {
    let spec = &assignment.spec;
    let mut container = v1::ContainerSpec { image: spec.image(), ..spec::container_to_wire(&spec.container) };
    container.labels.remove(DOCKER_DEFAULTS_LABEL);
    v1::TaskAssignment {
        task_id: assignment.task.to_string(),
        service_id: assignment.service.to_string(),
        service_name: spec.service_name.clone(),
        slot: assignment.slot,
        desired_state: state::desired(assignment.desired).into(),
        container: Some(container),
        ports: spec.ports.iter().map(spec::port_to_wire).collect(),
        traceparent: assignment.trace.as_deref().unwrap_or_default().to_owned(),
        state: state::task_state(assignment.state).into(),
        // Added by who may decrypt it.
        auth: None,
        image_grant: String::new(),
        files: Vec::new(),
        addresses: network::addresses(&assignment.addresses),
        options: task_options(assignment),
        generic_resources: generic::to_wire(&assignment.generic),
        volumes: assignment.volumes.clone(),
        route_ports: assignment.route_ports.iter().copied().map(u32::from).collect(),
        port_timeout_ms: u64::try_from(assignment.port_timeout.as_millis()).unwrap_or(u64::MAX),
        stack: assignment.stack.clone().map(stack_rules),
        joined_tasks: assignment
            .joined
            .iter()
            .map(|(service, task)| (service.clone(), task.to_string()))
            .collect(),
        revision: assignment.revision,
        may_resume: assignment.may_resume,
    }
}

fn stack_rules(rules: StackRules) -> v1::StackRules {
    v1::StackRules {
        strict: rules.strict,
        waits_for_health: rules.waits_for_health,
        names: rules.names,
        compose_service: rules.compose_service,
        container_name: rules.container_name,
        new_paths: rules.new_paths,
        is_first_start: rules.is_first_start,
        is_job: rules.is_job,
        renews_snapshot: rules.renews_snapshot,
    }
}

fn task_options(assignment: &Assignment) -> Option<v1::TaskOptions> {
    let stored = options::to_wire(&assignment.spec.options);
    if !assignment.has_docker_defaults {
        return stored;
    }
    // Damaged ones are for the agent to refuse.
    let Ok(mut options) = TaskOptions::try_from(stored.clone().unwrap_or_default()) else { return stored };
    options.isolation.grant_compose_defaults();
    Some(options.into())
}
