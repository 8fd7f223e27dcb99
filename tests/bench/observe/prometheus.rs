//! The peer: Prometheus with a node_exporter on each node. Debian and conda-forge have no cAdvisor, so the containers'
//! series come from the agents, and what cAdvisor would cost is missing on the peer's side.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use itest::host::Host;
use itest::{programs, wait};
use serde_json::{Value, json};

use super::{AGENT_METRICS_PORT, Daemon, INTERVAL_SECONDS, curl, file_megabytes};

const EXPORTER_PORT: u16 = 9100;
const ADDRESS: &str = "127.0.0.1:9090";

pub(super) struct Prometheus<'h> {
    host: &'h Host,
    data: PathBuf,
    server: Daemon,
    exporters: Vec<Daemon>,
}

fn spawn(host: &Host, program: &str, arguments: &[String]) -> Daemon {
    let home = std::env::home_dir().expect("a home directory");
    let path = home.join(".cache/roadstead/prometheus/usr/bin").join(program);
    assert!(path.exists(), "{program} is missing: run tests/install bench");
    Daemon(host.command(path).args(arguments).stderr(Stdio::null()).spawn().expect("nsenter starts"))
}

impl<'h> Prometheus<'h> {
    /// Returns once it has scraped all nodes and tasks.
    pub(super) fn start(dir: &Path, hosts: &'h [Host], tasks: u64) -> Self {
        let exporter = |host: &Host| {
            // Only what the built-in history has of a node.
            let collectors =
                "disable-defaults cpu meminfo diskstats filesystem netdev netdev.device-include=^eth0$";
            let mut arguments: Vec<_> =
                collectors.split(' ').map(|name| format!("--collector.{name}")).collect();
            arguments.push(format!("--web.listen-address={}:{EXPORTER_PORT}", host.address()));
            spawn(host, "prometheus-node-exporter", &arguments)
        };
        let targets = |host: &Host| {
            [EXPORTER_PORT, AGENT_METRICS_PORT].map(|port| format!("{}:{port}", host.address()))
        };
        let targets: Vec<String> = hosts.iter().flat_map(targets).collect();
        let config = json!({
            "global": {"scrape_interval": format!("{INTERVAL_SECONDS}s")},
            "scrape_configs": [{"job_name": "nodes", "static_configs": [{"targets": targets}]}],
        });
        let file = dir.join("prometheus.yml");
        std::fs::write(&file, config.to_string()).expect("the directory is writable");
        let data = dir.join("prometheus");
        let arguments = [
            format!("--config.file={}", file.display()),
            format!("--storage.tsdb.path={}", data.display()),
            format!("--web.listen-address={ADDRESS}"),
        ];
        let exporters = hosts.iter().map(exporter).collect();
        let started =
            Self { host: &hosts[0], data, server: spawn(&hosts[0], "prometheus", &arguments), exporters };
        let is_complete =
            format!("sum(up) == {} and count(container_memory_working_set_bytes) >= {tasks}", targets.len());
        wait::until("Prometheus has scraped everything", wait::SOON, || started.query(&is_complete));
        started
    }

    pub(super) fn pid(&self) -> u32 {
        self.server.0.id()
    }

    pub(super) fn exporter_pids(&self) -> Vec<u32> {
        self.exporters.iter().map(|exporter| exporter.0.id()).collect()
    }

    pub(super) fn print_storage(&self) {
        let series = self.query("sum(scrape_samples_scraped)").expect("Prometheus answers");
        println!(
            "Prometheus has {series} series, and {:.1} MB of files so far, not yet compacted",
            file_megabytes(&self.data)
        );
    }

    fn query(&self, query: &str) -> Result<String, String> {
        let url = format!("http://{ADDRESS}/api/v1/query");
        let output =
            programs::output(curl(self.host).args(["--data-urlencode", &format!("query={query}"), &url]));
        let answer: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        answer["data"]["result"][0]["value"][1]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| programs::said(&output))
    }
}
