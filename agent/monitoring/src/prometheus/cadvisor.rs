//! Containers and the host under the names and labels that cAdvisor gives them with Docker, which dashboards rely on.

use std::collections::BTreeMap;

use agent_engine::container::usage::Meter;
use agent_engine::{Container, Interface};
use agent_node::host;
use container_spec::task::STACK_LABEL;
use metrics::{Labels, Metrics};

use crate::usage::host::Host;

/// The container labels that are always exported. Others can hold secrets, and scrapes need no credentials.
const LABEL_KEYS: [&str; 5] = [
    STACK_LABEL,
    "com.docker.compose.container-number",
    "com.docker.compose.project",
    "com.docker.compose.service",
    "com.docker.swarm.service.id",
];
/// Each series repeats its labels, so longer values are cut.
const MAX_LABEL_CHARS: usize = 256;
/// The kernel's default, in microseconds.
const CPU_PERIOD: u64 = 100_000;

/// Adds series with the same labels. A figure that is not known adds none.
struct Series<'a>(&'a mut Metrics, &'a Labels);

impl Series<'_> {
    fn add(&mut self, name: &'static str, help: &'static str, value: impl Into<Option<u64>>) {
        match value.into() {
            Some(value) if name.ends_with("_total") => self.0.counter(name, help, self.1, value as f64),
            Some(value) => self.0.gauge(name, help, self.1, value as f64),
            None => {}
        }
    }

    fn add_micros(&mut self, name: &'static str, help: &'static str, micros: Option<u64>) {
        if let Some(micros) = micros {
            self.0.counter(name, help, self.1, micros as f64 / 1e6);
        }
    }

    fn add_cpu(&mut self, nanos: u64) {
        let labels = self.1.with("cpu", "total");
        self.0.counter("container_cpu_usage_seconds_total", "CPU time used.", &labels, nanos as f64 / 1e9);
    }

    fn add_memory(&mut self, with_cache: Option<u64>, working_set: Option<u64>) {
        self.add("container_memory_usage_bytes", "Memory, with all page cache.", with_cache);
        self.add("container_memory_working_set_bytes", "Memory, without inactive page cache.", working_set);
    }

    fn add_interfaces(&mut self, interfaces: &BTreeMap<String, Interface>) {
        for (name, Interface { received, sent }) in interfaces {
            let mut series = Series(self.0, &self.1.with("interface", name));
            series.add("container_network_receive_bytes_total", "Bytes received.", received.bytes);
            series.add("container_network_receive_packets_total", "Packets received.", received.packets);
            series.add("container_network_receive_errors_total", "Receive errors.", received.errors);
            series.add("container_network_receive_packets_dropped_total", "Inbound drops.", received.dropped);
            series.add("container_network_transmit_bytes_total", "Bytes sent.", sent.bytes);
            series.add("container_network_transmit_packets_total", "Packets sent.", sent.packets);
            series.add("container_network_transmit_errors_total", "Send errors.", sent.errors);
            series.add("container_network_transmit_packets_dropped_total", "Outbound drops.", sent.dropped);
        }
    }
}

/// `more_keys` are further container labels to export.
pub(super) fn labels(container: &Container, node_id: &str, more_keys: &[String]) -> Labels {
    let keys = more_keys.iter().map(String::as_str).chain(LABEL_KEYS);
    let mut own: Vec<_> =
        keys.filter_map(|key| Some((key, container.config.labels.get(key)?.as_str()))).collect();
    if let Some(task) = &container.config.task {
        own.extend([
            ("com.docker.swarm.node.id", node_id),
            ("com.docker.swarm.service.name", container.name.split('.').next().unwrap_or_default()),
            ("com.docker.swarm.task.id", task),
            ("com.docker.swarm.task.name", &container.name),
        ]);
    }
    // A map, because `a.b` and `a-b` become one name, and a repeated name would fail the whole scrape.
    let mut labels = BTreeMap::from([
        // Not the real cgroup: dashboards select containers by this prefix.
        ("id".to_owned(), format!("/docker/{}", container.id)),
        ("image".to_owned(), container.config.image.clone()),
        ("name".to_owned(), container.name.clone()),
    ]);
    for (key, value) in own {
        let key = key.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        labels.insert(format!("container_label_{key}"), value.chars().take(MAX_LABEL_CHARS).collect());
    }
    Labels::new(labels)
}

/// Adds nothing for one that has just ended.
pub(super) fn add_container(metrics: &mut Metrics, labels: &Labels, meter: &Meter, host: &Host) {
    let Some((detail, sample)) = meter.detail().zip(meter.sample()) else { return };
    let config = &meter.container.config;
    let mut series = Series(metrics, labels);
    series.add("container_last_seen", "The Unix time of this scrape.", agent_base::now_ms() / 1000);
    let started = meter.container.started_at_ms.map(|ms| ms / 1000);
    series.add("container_start_time_seconds", "When it started, as Unix time.", started);
    series.add("container_threads", "Processes and threads.", sample.pids);
    series.add("container_threads_max", "Limit of processes and threads.", config.limits.pids);

    let cpu = |name: &str| detail.cpu.get(name).copied();
    series.add_cpu(sample.cpu_ns);
    series.add_micros("container_cpu_user_seconds_total", "CPU time in user mode.", cpu("user_usec"));
    series.add_micros("container_cpu_system_seconds_total", "CPU time in the kernel.", cpu("system_usec"));
    let resources = &config.isolation.resources;
    let period = resources.cpu_period.unwrap_or(CPU_PERIOD);
    series.add("container_spec_cpu_period", "Period of the CPU limit, in microseconds.", period);
    series.add("container_spec_cpu_shares", "Relative CPU weight.", resources.cpu_shares.unwrap_or(1024));
    let quota = config.limits.nano_cpus.map(|nanos| nanos.saturating_mul(period) / 1_000_000_000);
    if let Some(quota) = quota.or_else(|| resources.cpu_quota?.try_into().ok()) {
        series.add("container_spec_cpu_quota", "CPU limit per period, in microseconds.", quota);
        series.add("container_cpu_cfs_periods_total", "Periods in which it ran.", cpu("nr_periods"));
        series.add("container_cpu_cfs_throttled_periods_total", "Periods throttled.", cpu("nr_throttled"));
        series.add_micros(
            "container_cpu_cfs_throttled_seconds_total",
            "Time throttled.",
            cpu("throttled_usec"),
        );
    }

    let memory = |v1: &str, v2: &str| detail.memory.get(v1).or(detail.memory.get(v2)).copied();
    series.add_memory(Some(detail.memory_bytes), Some(sample.memory_bytes));
    series.add("container_memory_rss", "Anonymous memory, in bytes.", memory("total_rss", "anon"));
    series.add("container_memory_cache", "Page cache, in bytes.", memory("total_cache", "file"));
    series.add(
        "container_memory_mapped_file",
        "Mapped files, in bytes.",
        memory("total_mapped_file", "file_mapped"),
    );
    series.add("container_memory_swap", "Swap, in bytes.", detail.swap_bytes);
    series.add("container_memory_max_usage_bytes", "Peak memory.", detail.memory_peak_bytes);
    series.add("container_oom_events_total", "Processes killed for lack of memory.", meter.oom_kills());
    let limit = config.limits.memory_bytes.unwrap_or(0);
    series.add("container_spec_memory_limit_bytes", "Memory limit; 0 for none.", limit);
    let soft_limit = resources.memory_reservation.unwrap_or(0);
    series.add("container_spec_memory_reservation_limit_bytes", "Soft memory limit; 0 for none.", soft_limit);

    series.add_interfaces(&meter.interfaces().unwrap_or_default());
    for transfer in detail.block {
        let Some(device) = host.device_names.get(&transfer.device) else { continue };
        let mut series = Series(metrics, &labels.with("device", format!("/dev/{device}")));
        if transfer.is_write {
            series.add("container_fs_writes_bytes_total", "Bytes written to a disk.", transfer.bytes);
            series.add("container_fs_writes_total", "Writes to a disk.", transfer.operations);
        } else {
            series.add("container_fs_reads_bytes_total", "Bytes read from a disk.", transfer.bytes);
            series.add("container_fs_reads_total", "Reads from a disk.", transfer.operations);
        }
    }
}

/// To cAdvisor the host is the container `/`.
pub(super) fn add_host(metrics: &mut Metrics, host: &Host) {
    let mut machine = Series(metrics, &Labels::NONE);
    let cores = host::capacity().nano_cpus / 1_000_000_000;
    machine.add("machine_cpu_cores", "Logical processors.", cores);
    machine.add("machine_memory_bytes", "Installed memory.", host.memory_total_bytes);
    let mut root = Series(metrics, &Labels::new([("id", "/")]));
    if let Some(nanos) = host.cpu_ns {
        root.add_cpu(nanos);
    }
    root.add_memory(host.memory_with_cache_bytes, host.memory_bytes);
    root.add_interfaces(&host.interfaces);
    let used = host.room.map(|room| room.total.saturating_sub(room.free));
    root.add("container_fs_usage_bytes", "Used space on the data directory's disk.", used);
    root.add(
        "container_fs_limit_bytes",
        "Size of the data directory's disk.",
        host.room.map(|room| room.total),
    );
}
