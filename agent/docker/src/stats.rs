//! `GET /containers/{name}/stats`: a container's resource usage. Clients compute CPU percentages from two samples and
//! the host's CPU time between them.

use std::time::Duration;

use agent_engine::{Container, Counts, Engine, Interface, Statistics};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures::stream;
use serde_json::{Map, Value, json};

use crate::error::ApiError;
use crate::query::{Params, is_true, text};

/// Between two samples.
const INTERVAL: Duration = Duration::from_secs(1);
/// Linux counts the host's processor time in hundredths of a second.
const TICK_NS: u64 = 10_000_000;

/// `GET /containers/{name}/stats`: a line each second, or one with `stream=false`.
pub(crate) async fn stats(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let container = engine.inspect(name.trim_start_matches('/'))?;
    let flag = |name: &str, otherwise: bool| text(&params, name).map_or(otherwise, is_true);
    let is_streaming = flag("stream", true);
    let one_shot = flag("one-shot", false);
    let mut before = Sample::default();
    if !is_streaming && !one_shot && container.state.is_alive() {
        before = Sample::take(&engine, &container).await;
        tokio::time::sleep(INTERVAL).await;
    }
    let first = Sample::take(&engine, &container).await;
    let line = format!("{}\n", to_json(&container, &first, &before));
    let kind = [(CONTENT_TYPE, "application/json")];
    if !is_streaming {
        return Ok((kind, line).into_response());
    }
    let rest = stream::unfold((engine, container, first), |(engine, container, before)| async move {
        tokio::time::sleep(INTERVAL).await;
        // The stream ends with the container's removal.
        let container = engine.inspect(&container.id).ok()?;
        let now = Sample::take(&engine, &container).await;
        let line = format!("{}\n", to_json(&container, &now, &before));
        Some((line, (engine, container, now)))
    });
    let lines = futures::StreamExt::chain(stream::iter([line]), rest);
    Ok((kind, Body::from_stream(futures::StreamExt::map(lines, Ok::<_, std::convert::Infallible>)))
        .into_response())
}

/// The counters of a container and its host at one time. Empty for a container that is not running.
#[derive(Default)]
struct Sample {
    at: String,
    used: Option<Statistics>,
    host_ns: u64,
}

impl Sample {
    async fn take(engine: &Engine, container: &Container) -> Self {
        if !container.state.is_alive() {
            return Self::default();
        }
        // A container that has just exited has no statistics.
        let used = engine.statistics(&container.id).await.ok();
        let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
        Self { at: jiff::Timestamp::now().to_string(), used, host_ns: host_ns(&stat) }
    }
}

/// The host's processor time since its start, idle time included: user, nice, system, idle, iowait, irq and softirq.
fn host_ns(stat: &str) -> u64 {
    let all = stat.lines().next().and_then(|line| line.strip_prefix("cpu ")).unwrap_or_default();
    let ticks = all.split_ascii_whitespace().take(7).filter_map(|word| word.parse::<u64>().ok());
    ticks.fold(0, u64::saturating_add).saturating_mul(TICK_NS)
}

fn to_json(container: &Container, now: &Sample, before: &Sample) -> Value {
    const NEVER: &str = "0001-01-01T00:00:00Z";
    let time = |sample: &Sample| if sample.at.is_empty() { NEVER.to_owned() } else { sample.at.clone() };
    let mut all = json!({
        "name": format!("/{}", container.name),
        "id": container.id,
        "read": time(now),
        "preread": time(before),
        "num_procs": 0,
        "storage_stats": {},
        "cpu_stats": cpu(now),
        "precpu_stats": cpu(before),
        "pids_stats": {},
        "blkio_stats": blocks(now.used.as_ref()),
        "memory_stats": {},
    });
    let Some(used) = &now.used else { return all };
    let counted = &used.usage.counted;
    all["pids_stats"] = json!({ "current": counted.pids });
    if let Some(limit) = counted.pids_limit {
        all["pids_stats"]["limit"] = json!(limit);
    }
    all["memory_stats"] = json!({
        "usage": used.detail.memory_bytes,
        "stats": used.detail.memory,
        "limit": counted.memory_limit_bytes.unwrap_or(used.usage.host_memory_bytes),
    });
    if let Some(peak) = used.detail.memory_peak_bytes {
        all["memory_stats"]["max_usage"] = json!(peak);
    }
    let interfaces: Map<String, Value> =
        used.interfaces.iter().map(|(name, counts)| (name.clone(), interface(counts))).collect();
    if !interfaces.is_empty() {
        all["networks"] = Value::Object(interfaces);
    }
    all
}

fn cpu(sample: &Sample) -> Value {
    let Some(used) = &sample.used else {
        let usage = json!({ "total_usage": 0, "usage_in_kernelmode": 0, "usage_in_usermode": 0 });
        let throttling = json!({ "periods": 0, "throttled_periods": 0, "throttled_time": 0 });
        return json!({ "cpu_usage": usage, "throttling_data": throttling });
    };
    let counted = |name: &str| used.detail.cpu.get(name).copied().unwrap_or(0);
    json!({
        "cpu_usage": {
            "total_usage": used.usage.counted.cpu_ns,
            "usage_in_kernelmode": counted("system_usec") * 1000,
            "usage_in_usermode": counted("user_usec") * 1000,
        },
        "system_cpu_usage": sample.host_ns,
        "online_cpus": std::thread::available_parallelism().map_or(1, usize::from),
        "throttling_data": {
            "periods": counted("nr_periods"),
            "throttled_periods": counted("nr_throttled"),
            "throttled_time": counted("throttled_usec") * 1000,
        },
    })
}

fn blocks(used: Option<&Statistics>) -> Value {
    let transfers = used.map(|used| used.detail.block.as_slice()).unwrap_or_default();
    let mut bytes = Vec::new();
    let mut counts = Vec::new();
    for transfer in transfers {
        let (major, minor) = transfer.device;
        let operation = if transfer.is_write { "write" } else { "read" };
        let row = |value: u64| json!({ "major": major, "minor": minor, "op": operation, "value": value });
        bytes.push(row(transfer.bytes));
        counts.extend(transfer.operations.map(row));
    }
    let given = |rows: Vec<Value>| if rows.is_empty() { Value::Null } else { Value::Array(rows) };
    json!({
        "io_service_bytes_recursive": given(bytes),
        "io_serviced_recursive": given(counts),
        "io_queue_recursive": null,
        "io_service_time_recursive": null,
        "io_wait_time_recursive": null,
        "io_merged_recursive": null,
        "io_time_recursive": null,
        "sectors_recursive": null,
    })
}

fn interface(counts: &Interface) -> Value {
    let mut fields = Map::new();
    for (direction, Counts { bytes, packets, errors, dropped }) in
        [("rx", counts.received), ("tx", counts.sent)]
    {
        for (name, value) in
            [("bytes", bytes), ("packets", packets), ("errors", errors), ("dropped", dropped)]
        {
            fields.insert(format!("{direction}_{name}"), json!(value));
        }
    }
    Value::Object(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_s_time_is_the_sum_of_the_first_seven() {
        assert_eq!(host_ns("cpu  1 2 3 4 5 6 7 100 100 100\ncpu0 9\n"), 28 * TICK_NS);
        assert_eq!(host_ns(""), 0);
    }

    #[test]
    fn an_interface_has_eight_numbers() {
        let received = Counts { bytes: 5, packets: 1, errors: 0, dropped: 2 };
        let shown = interface(&Interface { received, sent: Counts::default() });
        assert_eq!((&shown["rx_bytes"], &shown["rx_dropped"]), (&json!(5), &json!(2)));
        assert_eq!(shown.as_object().unwrap().len(), 8);
    }
}
