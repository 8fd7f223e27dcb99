//! Updates that wait for health, and the options of containers on their way to the kernel.

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::Lan;
use itest::{programs, wait};

use crate::SOON;

#[test]
fn a_task_serves_once_it_is_healthy_and_one_that_never_is_replaces_nothing() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    let create = "service create --name db --replicas 2 --update-order start-first --allow-overlap --update-monitor 1s \
                  --hostname db-{{.Task.Slot}} --env NODE={{.Node.Hostname}} --read-only --cap-drop ALL \
                  --mount type=volume,source=data-{{.Task.Slot}},target=/data --mount type=tmpfs,target=/tmp \
                  --health-cmd 'test -e /data/good' --health-interval 200ms --health-retries 1000 --detach";
    let mut line: Vec<&str> = words(create);
    line.extend([image.as_str()]);
    cluster.ctl(&line);
    let starting = wait::closely("both wait for their health", SOON, || {
        let tasks = cluster.json(&["service", "ps", "db"]);
        let tasks = tasks.as_array().cloned().unwrap_or_default();
        match tasks.len() == 2 && tasks.iter().all(|task| task["state"] == "starting") {
            true => Ok(tasks),
            false => Err(format!("{tasks:?}")),
        }
    });
    for task in &starting {
        let name = format!("db.{}", task["slot"]);
        // By the name of the task: wherever it runs.
        let said = cluster.ctl(&["exec", &name, "sh", "-c", "echo > /data/good; hostname; echo $NODE"]);
        assert_eq!(said, format!("db-{}\n{}\n", task["slot"], text(task, "node")));
        let said = cluster.inside(task, &["busybox", "touch", "/file"]);
        assert!(programs::said(&said).contains("Read-only"), "{said:?}");
    }
    wait::until("both run", SOON, || match cluster.running("db").len() {
        2 => Ok(()),
        count => Err(count.to_string()),
    });

    let before = cluster.running("db");
    let line = words("service update --health-cmd false --health-retries 2 --update-failure-action pause db");
    let refused = cluster.try_ctl(&line);
    assert!(programs::said(&refused).contains("paused: the task in slot 1 failed: unhealthy"), "{refused:?}");
    let after = cluster.running("db");
    assert!(before.iter().zip(&after).all(|(old, new)| old["id"] == new["id"]), "{after:?}");
    cluster.ctl(&["service", "rm", "db"]);
}

/// A line of a shell, as far as quotes go.
fn words(line: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for (number, part) in line.split('\'').enumerate() {
        match number % 2 {
            0 => words.extend(part.split_whitespace()),
            _ => words.push(part),
        }
    }
    words
}
