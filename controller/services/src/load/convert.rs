//! Queries for the load of a node, and its answers. The core checks the figures.

use container_spec::autoscale::Metric;
use controller_core::steering::{CanaryCounts, Query, RouteLoad, Sample, TaskLoad};
use proto::v1;

pub(crate) fn load_query(query: &Query) -> v1::LoadQuery {
    let of_metric = |metric: &Metric| v1::TaskLoadQuery {
        task_id: String::new(),
        asks_connections: false,
        metric: metric.name.clone(),
        metric_port: metric.port.into(),
        metric_path: metric.path.clone(),
    };
    let tasks = query.tasks.iter().map(|(id, metric)| v1::TaskLoadQuery {
        task_id: id.to_string(),
        asks_connections: query.connections.contains(id),
        ..metric.as_ref().map(of_metric).unwrap_or_default()
    });
    v1::LoadQuery { asks_router: query.asks_router, tasks: tasks.collect() }
}

pub(crate) fn load_sample(sample: v1::LoadSample) -> Sample {
    let route = |load: v1::RouteLoad| RouteLoad {
        requests_per_second: load.requests_per_second,
        concurrency: load.concurrency,
        busy: load.busy.iter().filter_map(|address| address.parse().ok()).collect(),
        canary: CanaryCounts {
            id: load.canary_id,
            requests: load.canary_requests,
            errors: load.canary_errors,
            slow: load.canary_slow,
        },
    };
    let task = |v1::TaskLoad { cpu_cores, metric, metric_error, connections }| TaskLoad {
        cpu_cores,
        metric,
        metric_error,
        connections,
    };
    Sample {
        routes: sample.routes.into_iter().map(|(service, load)| (service, route(load))).collect(),
        tasks: sample
            .tasks
            .into_iter()
            .filter_map(|(id, load)| Some((id.parse().ok()?, task(load))))
            .collect(),
    }
}
