//! Usage on several nodes, as `ctl stats` shows it on a machine without an agent, while controllers and nodes go away.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use itest::controllers::Controllers;
use itest::host::{Host, Lan};
use itest::programs;
use itest::wait::{self, SOON};
use serde_json::Value;

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn stats(group: &Controllers<'_>, arguments: &str) -> Result<Vec<Value>, String> {
    let rows = group.try_json(&words(&format!("stats --no-stream {arguments}")))?;
    Ok(rows.as_array().expect("a list").clone())
}

#[track_caller]
fn wait_for(group: &Controllers<'_>, arguments: &str, holds: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    wait::until(&format!("ctl stats {arguments}"), SOON, || {
        let rows = stats(group, arguments)?;
        if !rows.is_empty() && holds(&rows) { Ok(rows) } else { Err(Value::from(rows).to_string()) }
    })
}

fn is_positive(row: &Value, field: &str) -> bool {
    row[field].as_f64().is_some_and(|value| value > 0.0)
}

fn file_sizes(data: &Path) -> BTreeMap<PathBuf, u64> {
    let files = std::fs::read_dir(data.join("history/usage")).unwrap().map(Result::unwrap);
    files.map(|file| (file.path(), file.metadata().unwrap().len())).collect()
}

/// Services, tasks, nodes, volumes and routes have the figures that they should.
fn check_figures(group: &Controllers<'_>, hosts: &[Host]) {
    let visit = |name: &str, host: &Host| {
        let header = format!("Host: {name}");
        programs::output(host.command("curl").args([
            "-sm5",
            "--noproxy",
            "*",
            "-H",
            &header,
            host.address(),
        ]));
    };
    wait_for(group, "--type route", |rows| {
        visit("shop.test", &hosts[0]);
        visit("shut.test", &hosts[1]);
        let [shop, shut] = rows else { return false };
        is_positive(shop, "latency_p95_seconds")
            && shop["errors_per_second"] == 0.0
            && is_positive(shut, "errors_per_second")
            && shut["errors_per_second"] == shut["requests_per_second"]
    });
    let rows = wait_for(group, "web", |rows| {
        let of_tasks: Option<u64> = rows[1..].iter().map(|task| task["memory_bytes"].as_u64()).sum();
        rows.len() == 3
            && is_positive(&rows[0], "memory_bytes")
            && rows[0]["memory_bytes"].as_u64() == of_tasks
    });
    assert_eq!(rows[0]["memory_limit_bytes"], 128 << 20);
    assert_ne!(rows[1]["node"], rows[2]["node"]);
    assert_eq!(stats(group, "web.2").unwrap()[0]["id"], rows[2]["id"]);
    wait_for(group, "--type node", |rows| {
        rows.len() == 2 && rows.iter().all(|node| node["tasks"] == 1 && is_positive(node, "disk_bytes"))
    });
    wait_for(group, "--type volume data", |rows| rows[0]["disk_bytes"].is_u64());
    wait_for(group, "--since 10m web.1", |rows| is_positive(&rows[0]["max"], "memory_bytes"));
    let table = group.ctl(&words("stats --no-stream"));
    assert!(table.starts_with("NAME") && table.contains("/ 128.00 MiB") && table.contains("shut"), "{table}");
    for line in ["stats web.3", "stats --type node n9", "stats --since 1h nothing"] {
        assert_eq!(group.try_ctl(&words(line)).status.code(), Some(3), "{line}");
    }
}

#[test]
fn usage_is_summed_over_nodes_and_outlives_services_and_leaders() {
    const PAST: &str = "--since 1h --points 0 web";
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = ["c0", "c1", "c2"].map(|name| lan.host(name));
    let mut group = Controllers::start(&hosts, dir.path());
    let [mut first, mut second] = [0, 1].map(|place| group.node(place));
    group.wait_for_nodes(2);
    let away = (group.leader() + 1) % 3;
    group.kill(away, "KILL");
    for service in [
        "web --replicas 2 --route shop.test=80 --limit-memory 64M --mount source=data,target=/data",
        "shut --replicas 0 --route shut.test=80",
    ] {
        group.ctl(&words(&format!("service create --tls off --name {service} roadstead/hello")));
    }
    check_figures(&group, &hosts);

    // On a busy machine an election or a missed heartbeat writes to the log, and a later interval has to show it.
    let leader = group.leader();
    let end_of_log = || std::fs::read(group.data(leader).join("raft/synced")).unwrap();
    let past = wait::until("an interval adds a point, but no Raft entry and no byte", SOON, || {
        let known = wait_for(&group, PAST, |_| true).len();
        let before = (end_of_log(), file_sizes(&group.data(leader)));
        let past = wait_for(&group, PAST, |rows| rows.len() > known + 1);
        let after = (end_of_log(), file_sizes(&group.data(leader)));
        if before == after { Ok(past) } else { Err(format!("{before:?} became {after:?}")) }
    });

    // The service, a node and the leader go. The controller that saw none of it comes back, and may lead.
    group.ctl(&words("service rm web"));
    second.stop();
    group.ask_only(Some(3 - leader - away));
    wait_for(&group, &format!("--stale {PAST}"), |rows| rows.starts_with(&past));
    group.kill(leader, "KILL");
    group.restart(away);
    group.ask_only(Some(away));
    wait_for(&group, "--type node", |rows| rows.len() == 1 && rows[0]["name"] == "n0");
    wait_for(&group, &format!("--stale {PAST}"), |rows| rows.starts_with(&past));
    wait_for(&group, "--stale --since 7d --type route shut.test", |rows| {
        rows.iter().any(|row| is_positive(&row["max"], "errors_per_second"))
    });
    first.stop();

    // Alone, from its files.
    group.kill(3 - leader - away, "KILL");
    group.kill(away, "KILL");
    group.restart(away);
    wait_for(&group, PAST, |rows| rows.starts_with(&past));
    wait_for(&group, "--stale --since 20h --type node", |rows| rows.len() == 2);
}
