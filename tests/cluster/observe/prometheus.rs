//! A real Prometheus, with the guide's configuration and the shipped rules, on a cluster of three hosts.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use itest::ctl::words;
use itest::host::{Host, Lan};
use itest::programs::{self, Daemon};
use itest::solo::Solo;
use itest::wait;
use serde_json::Value;

use super::fixture::prometheus_program;
use crate::{SOON, failure, scratch};

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/roadstead/files/prometheus-rules.yaml");
const GUIDE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/how-to/prometheus.md");
const RULE_TESTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/cluster/observe/prometheus/rules-test.yaml");
/// Finds the agents once more, as Swarm's users find their exporters.
const NODES_JOB: &str = "  - job_name: nodes
    dockerswarm_sd_configs: [{host: 'unix:///run/docker-read.sock', role: nodes, port: 7482, refresh_interval: 30s}]
    metric_relabel_configs: [{source_labels: [__name__], regex: roadstead_agent_info, action: keep}]
";

fn curl(host: &Host, arguments: &[&str]) -> String {
    let output =
        programs::output(host.command("curl").args(words("-s --noproxy * --max-time 120")).args(arguments));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The metrics at `address`, which promtool must accept.
#[track_caller]
fn scrape(host: &Host, address: &str) -> String {
    let text = curl(host, &[&format!("http://{address}/metrics")]);
    let checked = programs::output_of(
        Command::new(prometheus_program("promtool")).args(["check", "metrics"]),
        text.as_bytes(),
    );
    assert!(
        checked.status.success() && text.contains("roadstead_build_info"),
        "{}",
        programs::said(&checked)
    );
    text
}

struct Prometheus<'h> {
    host: &'h Host,
    _process: Daemon,
}

impl<'h> Prometheus<'h> {
    fn start(host: &'h Host, dir: &Path, docker_socket: &str) -> Self {
        let guide = fs::read_to_string(GUIDE).unwrap();
        let blocks: String = guide.split("```").filter_map(|block| block.strip_prefix("yaml\n")).collect();
        let config = format!("global: {{scrape_interval: 3s, evaluation_interval: 1s}}\n{blocks}{NODES_JOB}")
            .replace("/usr/share/roadstead-agent/prometheus-rules.yaml", RULES)
            .replace("/run/docker-read.sock", docker_socket)
            .replace("30s", "3s");
        fs::write(dir.join("prometheus.yml"), config).unwrap();
        let mut command = host.command(prometheus_program("prometheus"));
        command.args(words("--config.file=prometheus.yml --storage.tsdb.path=tsdb --log.level=warn"));
        Self { host, _process: Daemon(command.current_dir(dir).stdout(Stdio::null()).spawn().unwrap()) }
    }

    /// Waits until the query has this one result.
    #[track_caller]
    fn awaits(&self, query: &str, expected: u64) {
        wait::until(&format!("{query} is {expected}"), SOON, || {
            let text = curl(
                self.host,
                &["127.0.0.1:9090/api/v1/query", "--data-urlencode", &format!("query={query}")],
            );
            let answer: Value = serde_json::from_str(&text).unwrap_or_default();
            match answer["data"]["result"].as_array().map(Vec::as_slice) {
                Some([only]) if only["value"][1] == expected.to_string().as_str() => Ok(()),
                _ => Err(text),
            }
        });
    }
}

#[test]
fn promtool_accepts_the_rules_and_they_fire_when_they_should() {
    programs::succeed(Command::new(prometheus_program("promtool")).args([
        "check",
        "rules",
        "--lint-fatal",
        RULES,
    ]));
    programs::succeed(Command::new(prometheus_program("promtool")).args(["test", "rules", RULE_TESTS]));
}

#[test]
fn prometheus_discovers_and_scrapes_three_hosts() {
    let lan = Lan::new();
    let hosts = ["one", "two", "three", "monitor"].map(|name| lan.host(name));
    let monitor = &hosts[3];
    let dir = scratch();
    let socket = dir.path().join("read.sock").display().to_string();
    let start = |index: usize, name: &str, more: &str| {
        let flags = format!("--name {name} --metrics 0.0.0.0:7482 {more}");
        Solo::start_with(&hosts[index], &dir.path().join(name), &words(&flags))
    };
    // The controller outlives this agent, and the next one has to restart it with the new option.
    let mut first = start(0, "one", "");
    first.ctl(&words("cluster init --advertise 192.0.2.1"));
    let token = first.ctl(&words("cluster token"));
    first.kill_agent();
    let one = start(0, "one", "--controller-arg --metrics=0.0.0.0:7481");
    let two = start(1, "two", &format!("--docker-socket {socket},scope=read,optional"));
    let three = start(2, "three", "");
    let prometheus = Prometheus::start(monitor, dir.path(), &socket);
    prometheus.awaits("roadstead_controller_is_leader", 1);
    for worker in [&two, &three] {
        worker.ctl(&["cluster", "join", "--token", token.trim(), "192.0.2.1:7443"]);
    }
    prometheus.awaits("sum(roadstead_node_ready)", 3);
    let mut create =
        itest::ctl::ctl(&hosts[0], one.root(), &words("network create --driver overlay monitoring"));
    programs::succeed(create.env("ROADSTEAD_CONFIG", one.root().join("data/run/ctl.json")));
    one.ctl(&words("user create prometheus --role viewer --docker-socket two"));
    one.ctl(&words(
        "service create --name web --mode global --network monitoring --route shop.test=80,tls=off \
         --mount source=files,target=/files roadstead/hello",
    ));
    one.ctl(&words(
        "service create --name db --constraint node.hostname==one \
         --mount source=db,volume-driver=cluster,volume-opt=size=256m,target=/db roadstead/hello",
    ));
    for host in &hosts[..3] {
        wait::until("the route is served", SOON, || {
            let page = curl(monitor, &["-H", "Host: shop.test", &format!("{}/?private", host.address())]);
            if page.contains("task ") && !page.contains("503 Service") { Ok(()) } else { Err(page) }
        });
    }

    prometheus.awaits(r#"count(sum by (node) (up{job="roadstead-agent"} == 1))"#, 3);
    prometheus.awaits(r#"count(roadstead_agent_info{job="nodes"})"#, 3);
    prometheus.awaits(r#"count(up{job="tasks", service="web"})"#, 3);
    prometheus
        .awaits(r#"sum(roadstead_route_requests_total{route="shop.test", service="web", code="2xx"})"#, 3);
    prometheus.awaits(r#"count(roadstead_volume_used_bytes{volume="files"})"#, 3);
    prometheus.awaits(r#"roadstead_volume_size_bytes{volume="db"}"#, 256 << 20);
    // How dashboards for Swarm and for Docker select and group containers.
    let tasks = r#"{container_label_com_docker_swarm_node_id=~".+", id=~"/docker/.*", image!=""}"#;
    for figure in [
        format!("irate(container_cpu_usage_seconds_total{tasks}[1m])"),
        format!("rate(container_cpu_user_seconds_total{tasks}[1m])"),
        format!("rate(container_network_receive_bytes_total{tasks}[1m])"),
        format!("rate(container_last_seen{tasks}[5m])"),
        format!("container_memory_usage_bytes{tasks} - container_memory_cache"),
    ] {
        prometheus.awaits(&format!("count(sum by (name) ({figure}))"), 4);
        prometheus
            .awaits(&format!("count(sum by (container_label_com_docker_swarm_service_name) ({figure}))"), 2);
    }

    lan.plug(&hosts[2], false);
    prometheus.awaits(r#"count(ALERTS{alertname="RoadsteadTargetDown", node="three"})"#, 1);
    prometheus
        .awaits(r#"count(ALERTS{alertname="RoadsteadCheckFailing", check="node-down", object="three"})"#, 1);
    let served = scrape(monitor, "192.0.2.1:7481") + &scrape(monitor, "192.0.2.1:7482");
    assert!(!served.contains("private") && !served.contains(monitor.address()), "{served}");
    assert_has_what_the_rules_name(&served);
    lan.plug(&hosts[2], true);
}

fn assert_has_what_the_rules_name(served: &str) {
    let rules = fs::read_to_string(RULES).unwrap();
    let names = rules.split(|letter: char| !letter.is_ascii_lowercase() && letter != '_');
    for name in names.filter(|word| word.starts_with("roadstead_") || word.starts_with("container_")) {
        let exists = served.lines().any(|line| line.split(['{', ' ']).next() == Some(name));
        assert!(exists, "a rule names {name}, which nobody serves");
    }
}

/// A number from a process's cgroup, by its file in version 1 and in version 2; `FILE:KEY` for a table.
fn cgroup_number(pid: &Value, v1: &str, v2: &str) -> f64 {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
    let directory = |controller: &str| {
        let mut rows = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let (names, path) = rows.find(|(names, _)| names.split(',').any(|name| name == controller))?;
        Some(format!("/sys/fs/cgroup/{names}{path}"))
    };
    let place = match directory(v1.split('.').next().unwrap()) {
        Some(directory) => format!("{directory}/{v1}"),
        None => format!("{}/{v2}", directory("").unwrap()),
    };
    let (file, key) = place.split_once(':').unwrap_or((&place, ""));
    let text = fs::read_to_string(file).unwrap();
    let number: f64 = text.lines().find_map(|line| words(line.strip_prefix(key)?)[0].parse().ok()).unwrap();
    if key.ends_with("_usec") { number * 1000.0 } else { number }
}

#[test]
fn the_figures_of_a_standalone_agent_equal_the_cgroups_files() {
    let host = Host::new("metrics");
    let dir = scratch();
    let flags = "--metrics 127.0.0.1:7482 --metrics-label a.b --metrics-label a-b";
    let agent = Solo::start_with(&host, dir.path(), &words(flags));
    let run = "run -d --name web --memory 64m --cpus 0.5 --label password=sesame --label a.b=1 --label";
    agent.ctl(&[words(run), vec!["a-b=\"}\n\\", "roadstead/hello"]].concat());
    agent.ctl(&words("pause web"));
    let pid = agent.json(&["ps"])[0]["pid"].clone();
    let file = |v1, v2| cgroup_number(&pid, v1, v2);
    wait::closely("the figures are equal", SOON, || {
        let text = scrape(&host, "127.0.0.1:7482");
        assert!(text.contains(r#"container_label_a_b="\"}\n\\""#) && !text.contains("sesame"), "{text}");
        let used = file("memory.usage_in_bytes", "memory.current");
        let inactive = file("memory.stat:total_inactive_file", "memory.stat:inactive_file");
        for (name, expected) in [
            ("container_cpu_usage_seconds_total{", file("cpuacct.usage", "cpu.stat:usage_usec") / 1e9),
            ("container_memory_usage_bytes{", used),
            ("container_memory_working_set_bytes{", used - inactive),
            ("container_memory_rss{", file("memory.stat:total_rss", "memory.stat:anon")),
            ("container_spec_memory_limit_bytes{", file("memory.limit_in_bytes", "memory.max")),
            ("container_spec_cpu_quota{", file("cpu.cfs_quota_us", "cpu.max")),
            ("container_threads{", file("pids.current", "pids.current")),
        ] {
            let line = text.lines().find(|line| line.starts_with(name) && line.contains(r#"name="web""#));
            if line.and_then(|line| line.rsplit(' ').next()?.parse().ok()) != Some(expected) {
                return Err(format!("{name}}} is not {expected}: {line:?}"));
            }
        }
        Ok(())
    });
    agent.ctl(&words("rm --force web"));
    assert!(!scrape(&host, "127.0.0.1:7482").contains(r#"name="web""#));

    for (option, code, reason) in [
        ("--metrics=127.0.0.1:7482", 15, "choose another address with --metrics"),
        ("--controller-arg=--metric", 2, "unexpected argument '--metric'"),
        ("--controller-arg=--metrics=7481", 2, "invalid value '7481'"),
        ("--controller-arg=--name=other", 2, "cannot be used multiple times"),
    ] {
        let mut second = host.command(programs::ours("agent"));
        second.arg("--data-dir").arg(dir.path().join("data2")).arg("--run-dir").arg(dir.path().join("run2"));
        second.args(["--exit-with-stdin", "--stop-containers-on-exit", option]).stdin(Stdio::null());
        let (exit_code, said) = failure(&programs::output(&mut second));
        assert!(exit_code == code && said.contains(reason), "{option}: {exit_code}: {said}");
    }
}
