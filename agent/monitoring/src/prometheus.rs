//! The agent's Prometheus metrics, read anew for each scrape. Containers and the host have cAdvisor's names.

mod cadvisor;

use std::net::SocketAddr;

use agent_engine::ContainerState::{Created, Exited, Paused, Restarting, Running};
use agent_node::link::Link;
use agent_router::{LATENCY_BOUNDS, Requests};
use metrics::{Histogram, Labels, Metrics};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::usage::Sampler;
use crate::usage::host::Host;

/// The agent's options for its metrics.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "prometheus")]
pub struct Options {
    /// Serve Prometheus metrics (/metrics) on this address, over plain HTTP [default: disabled]
    #[arg(long, value_name = "IP:PORT")]
    pub metrics: Option<SocketAddr>,
    /// Container label to add to the metrics of containers, besides those that name their service, stack and Compose
    /// project; may be repeated
    #[arg(long = "metrics-label", value_name = "KEY", requires = "metrics")]
    pub metrics_labels: Vec<String>,
}

/// Serves the metrics until it is dropped.
pub async fn serve(listener: TcpListener, options: Options, sampler: Sampler, link: watch::Receiver<Link>) {
    let scrape = move || {
        let sampler = sampler.clone();
        let link = link.borrow().clone();
        let keys = options.metrics_labels.clone();
        async move {
            let routes = sampler.routes().await.unwrap_or_default();
            let collected = tokio::task::spawn_blocking(move || collect(&sampler, &link, &keys, &routes));
            // It fails only while the agent exits.
            collected.await.unwrap_or_default()
        }
    };
    metrics::serve(listener, metrics::Router::new(), scrape).await;
}

fn collect(sampler: &Sampler, link: &Link, label_keys: &[String], routes: &[Requests]) -> Metrics {
    let mut metrics = Metrics::default();
    let host = Host::read(&sampler.data_dir);
    cadvisor::add_host(&mut metrics, &host);
    for meter in sampler.engine.meters() {
        let labels = cadvisor::labels(&meter.container, &link.node_id, label_keys);
        cadvisor::add_container(&mut metrics, &labels, &meter, &host);
    }

    let node = Labels::new([("node_id", &link.node_id), ("node_name", &link.node_name)]);
    metrics.gauge("roadstead_agent_info", "Always 1, with the node's ID and name.", &node, 1.0);
    if !link.node_id.is_empty() {
        let help = "Whether the agent is connected to a controller.";
        metrics.gauge("roadstead_agent_connected", help, &Labels::NONE, link.connected.into());
    }
    let containers = sampler.engine.list();
    for state in [Created, Running, Paused, Restarting, Exited] {
        let count = containers.iter().filter(|container| container.state == state).count();
        let labels = Labels::new([("state", state.to_string())]);
        metrics.gauge("roadstead_agent_containers", "Containers, by state.", &labels, count as f64);
    }
    if let Some(room) = host.room {
        let help = "Size of the file system with the data directory.";
        metrics.gauge("roadstead_agent_disk_size_bytes", help, &Labels::NONE, room.total as f64);
        let help = "Free space on the file system with the data directory.";
        metrics.gauge("roadstead_agent_disk_free_bytes", help, &Labels::NONE, room.free as f64);
        let help = "Inodes of the file system with the data directory; 0 if their number is not limited.";
        metrics.gauge("roadstead_agent_disk_inodes", help, &Labels::NONE, room.total_inodes as f64);
        let help = "Free inodes on the file system with the data directory.";
        metrics.gauge("roadstead_agent_disk_free_inodes", help, &Labels::NONE, room.free_inodes as f64);
    }

    for (name, size) in sampler.volumes.read() {
        let labels = Labels::new([("volume", name)]);
        metrics.gauge("roadstead_volume_used_bytes", "Data in a volume.", &labels, size.bytes as f64);
        if let Some(limit) = size.limit_bytes {
            metrics.gauge("roadstead_volume_size_bytes", "Size limit of a volume.", &labels, limit as f64);
        }
    }

    for requests in routes {
        let labels = Labels::new([("route", &requests.route), ("service", &requests.service)]);
        for (code, count) in ["1xx", "2xx", "3xx", "4xx", "5xx"].into_iter().zip(requests.statuses) {
            let help = "Requests to this node's router, by status.";
            metrics.counter("roadstead_route_requests_total", help, &labels.with("code", code), count as f64);
        }
        let sum = requests.latency_micros as f64 / 1e6;
        let latency = Histogram { bounds: &LATENCY_BOUNDS, counts: &requests.latency_buckets, sum };
        let help = "Time until the response began.";
        metrics.histogram("roadstead_route_request_duration_seconds", help, &labels, latency);
    }
    metrics
}
