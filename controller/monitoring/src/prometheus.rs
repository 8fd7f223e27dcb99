//! The controller's Prometheus metrics (`/metrics`), and the agents to scrape (`/targets`). Only the leader describes the
//! cluster, so that a sum over all controllers counts nothing twice. Usage is served by the agents.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use axum::response::{IntoResponse as _, Response};
use controller_api::convert;
use controller_base::clock::clock;
use controller_consensus::SyncTimes;
use controller_core::routes::certificates;
use controller_core::{State, Timestamp};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use metrics::{Histogram, Labels, Metrics, Router};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::Context;

/// It never returns.
pub(crate) async fn serve(listener: Option<TcpListener>, context: Context) {
    let Some(listener) = listener else { return std::future::pending().await };
    let discovery = context.clone();
    let routes =
        Router::new().route("/targets", axum::routing::get(move || std::future::ready(targets(&discovery))));
    metrics::serve(listener, routes, move || std::future::ready(collect(&context))).await;
}

fn collect(context: &Context) -> Metrics {
    let mut metrics = Metrics::default();
    let raft = context.store.status();
    for (name, help, value) in [
        ("roadstead_controller_is_leader", "Whether this controller is the leader.", raft.leading.into()),
        (
            "roadstead_controller_has_leader",
            "Whether this controller knows a leader.",
            raft.leader.is_some().into(),
        ),
        ("roadstead_raft_term", "The Raft term, which rises with each election.", raft.term),
        (
            "roadstead_raft_applied_index",
            "The last Raft entry that was applied.",
            *context.store.changes().borrow(),
        ),
    ] {
        metrics.gauge(name, help, &Labels::NONE, value as f64);
    }
    let times = SyncTimes::current();
    let histogram =
        Histogram { bounds: &SyncTimes::BOUNDS, counts: &times.counts, sum: times.sum.as_secs_f64() };
    let help = "Time to write and sync a batch of the Raft log.";
    metrics.histogram("roadstead_raft_fsync_duration_seconds", help, &Labels::NONE, histogram);
    if raft.leading {
        let state = context.store.state();
        add_members(&mut metrics, context, &state);
        add_services(&mut metrics, &state);
        add_certificates(&mut metrics, &state);
        add_volumes(&mut metrics, &state);
        add_findings(&mut metrics, context);
    }
    metrics
}

fn seconds(time: Timestamp) -> f64 {
    time.0 as f64 / 1000.0
}

fn add_members(metrics: &mut Metrics, context: &Context, state: &State) {
    for member in context.store.group().members {
        let Some(controller) = state.controller(member.id) else { continue };
        // Names of controllers need not be unique.
        let labels = Labels::new([("controller", &controller.name)]).with("id", member.id.to_string());
        let is_reachable = member.active || member.id == context.store.status().id;
        let help = "Whether the leader hears from the controller.";
        metrics.gauge("roadstead_controller_reachable", help, &labels, is_reachable.into());
    }
    for node in state.nodes() {
        let labels = Labels::new([("node", &node.name)]);
        metrics.gauge("roadstead_node_ready", "Whether the node is up.", &labels, node.is_ready().into());
    }
}

fn add_services(metrics: &mut Metrics, state: &State) {
    for service in state.services().filter(|service| !service.spec.mode.is_job()) {
        let labels = Labels::new([("service", &service.spec.name)]);
        let shown = convert::service(state, service, clock());
        let tasks =
            state.tasks_of_service(&service.id).filter(|task| task.spec_version == service.spec_version);
        let tasks: Vec<_> = tasks.collect();
        let slots = tasks.chunk_by(|one, next| one.slot == next.slot);
        let restarts =
            slots.filter_map(|slot| slot.iter().map(|task| convert::task(state, task).restarts).max());
        let restarts = restarts.fold(0, u32::saturating_add);
        for (name, help, value) in [
            ("roadstead_service_replicas_desired", "Tasks that the service should have.", shown.wanted),
            ("roadstead_service_replicas_running", "Tasks of the service that are running.", shown.running),
            (
                "roadstead_service_restarts",
                "Restarts of the service's tasks in its current revision.",
                restarts,
            ),
        ] {
            metrics.gauge(name, help, &labels, value.into());
        }
    }
}

fn add_certificates(metrics: &mut Metrics, state: &State) {
    for host in certificates::hosts(state, clock()) {
        let Some((_, issued)) = host.served() else { continue };
        let labels = Labels::new([("host", host.name)]);
        let help = "When the certificate that is served for the host expires.";
        metrics.gauge(
            "roadstead_certificate_expiry_timestamp_seconds",
            help,
            &labels,
            seconds(issued.expires_at),
        );
    }
}

fn add_volumes(metrics: &mut Metrics, state: &State) {
    for volume in state.cluster_volumes() {
        let labels = Labels::new([("volume", &volume.name)]);
        let mut available = 0;
        for (id, copy) in volume.copies.iter().filter(|(_, copy)| copy.is_wanted && !copy.snapshot.is_empty())
        {
            let Some(node) = state.node(id) else { continue };
            available += u32::from(node.is_ready());
            let labels = labels.with("node", &node.name);
            let help = "The time of the data in the node's copy of the volume.";
            metrics.gauge("roadstead_volume_copy_timestamp_seconds", help, &labels, seconds(copy.as_of));
        }
        let help = "Copies that the volume should have on other nodes.";
        metrics.gauge("roadstead_volume_copies_desired", help, &labels, volume.options.copies.into());
        let help = "Copies of the volume on other nodes that are up.";
        metrics.gauge("roadstead_volume_copies_available", help, &labels, available.into());
        if volume.options.backup.is_some() {
            let at = volume.backups.last.as_ref().map_or(0.0, |last| seconds(last.at));
            let help = "The time of the volume's last good backup; 0 before the first.";
            metrics.gauge("roadstead_volume_backup_timestamp_seconds", help, &labels, at);
        }
    }
}

fn add_findings(metrics: &mut Metrics, context: &Context) {
    let findings = crate::status::findings(context).into_iter().map(|finding| {
        [
            ("severity", finding.severity().as_str_name().trim_start_matches("SEVERITY_").to_lowercase()),
            ("check", finding.check),
            ("object_type", finding.object_type),
            ("object", finding.object),
            ("silenced", finding.is_silenced.to_string()),
        ]
    });
    // Findings that differ only in their words would be the same series twice.
    for labels in BTreeSet::from_iter(findings) {
        metrics.gauge("roadstead_finding", "A problem that ctl status shows.", &Labels::new(labels), 1.0);
    }
}

/// Prometheus' HTTP service discovery. A node that is down stays listed, so that its `up` is 0.
fn targets(context: &Context) -> Response {
    let state = context.store.state();
    let nodes = state.nodes().count();
    let addresses = context.usage.metrics_addresses();
    if addresses.is_none() && nodes > 0 {
        // On an error Prometheus keeps the targets that it has; on an empty list it drops them.
        return (StatusCode::SERVICE_UNAVAILABLE, "this controller has not heard of any agent yet\n")
            .into_response();
    }
    let groups = addresses.into_iter().flatten().filter_map(|(id, listening)| {
        let node = state.node(&id)?;
        let target = target(listening, &node.description.address, nodes == 1)?;
        Some(json!({"targets": [target], "labels": {"node": node.name, "__meta_roadstead_node_id": id.as_str()}}))
    });
    ([(CONTENT_TYPE, "application/json")], groups.collect::<Value>().to_string()).into_response()
}

/// Where others reach a listener of a node. With several hosts, a loopback address would lead to the wrong one.
fn target(listening: SocketAddr, node_address: &str, is_only_node: bool) -> Option<String> {
    if listening.ip().is_unspecified() {
        return node_address.rsplit_once(':').map(|(host, _)| format!("{host}:{}", listening.port()));
    }
    let is_local = is_only_node || node_address.parse().is_ok_and(|own: SocketAddr| own.ip().is_loopback());
    (is_local || !listening.ip().is_loopback()).then(|| listening.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_an_address_that_leads_to_its_node() {
        for (listening, node, is_only, expected) in [
            ("0.0.0.0:9100", "10.0.0.2:7444", false, Some("10.0.0.2:9100")),
            ("[::]:9100", "[fd00::2]:7444", false, Some("[fd00::2]:9100")),
            ("10.1.0.2:9100", "n2.example:7444", false, Some("10.1.0.2:9100")),
            ("127.0.0.1:9100", "10.0.0.2:7444", true, Some("127.0.0.1:9100")),
            ("127.0.0.1:9100", "10.0.0.2:7444", false, None),
        ] {
            assert_eq!(target(listening.parse().unwrap(), node, is_only).as_deref(), expected);
        }
    }
}
