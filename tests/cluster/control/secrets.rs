//! Secrets and configs in the containers of services: where they are, where they are not, and what a new version does.

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::{image, programs, wait};

use crate::service_images::{files_with, memory_holds};
use crate::{SOON, failure, scratch};

const FIRST: &str = "correct-horse-battery-staple";
const SECOND: &str = "tr0ub4dor-and-three";

/// Says who may read its secret, how it begins, and whether it can be changed; never what it is.
const TASK: &str = "ls -ln /run/secrets/key | cut -c1-10,11-40; cut -c1-4 /run/secrets/key; cat /etc/app.conf; /greet; \
     echo x 2>/dev/null >>/run/secrets/key && echo written || echo kept; exec sleep 1000";

/// What the newest task of the service has said.
fn said(cluster: &Cluster<'_>, expected: &str) {
    wait::until(&format!("a task says {expected:?}"), SOON, || {
        let text = cluster.ctl(&["service", "logs", "app"]);
        if text.contains(expected) { Ok(()) } else { Err(text) }
    });
}

#[track_caller]
fn no_disk_has(root: &std::path::Path, values: [&str; 2]) {
    for place in ["c0", "c0.log", "n0", "n1"] {
        for value in values {
            assert_eq!(files_with(&root.join(place), value), [""; 0]);
        }
    }
}

#[test]
fn a_secret_is_in_the_memory_of_its_tasks_and_nowhere_else_and_a_new_version_rolls_them() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.push("app", &image::busybox(&["sh", "-c", TASK]));
    let keep = |arguments: &[&str], value: &str| {
        let output = programs::output_of(&mut cluster.command(arguments), value.as_bytes());
        assert!(output.status.success(), "{}", programs::said(&output));
        programs::said(&output)
    };
    keep(&["secret", "create", "key"], FIRST);
    let template = "color=green, {{.Service.Name}} {{.Task.Slot}} on {{.Node.Hostname}}\n";
    keep(&["config", "create", "--template-driver", "golang", "conf", "-"], template);
    assert_eq!(cluster.json(&["config", "inspect", "conf"])[0]["value"], template);
    let secret = "source=key,uid=7,gid=8,mode=0440";
    let create = ["service", "create", "--name", "app", "--stop-grace-period", "1", "--secret", secret];
    keep(&["config", "create", "greet", "-"], "#!/bin/sh\necho a config can be run\n");
    let configs =
        ["--config", "source=conf,target=/etc/app.conf", "--config", "source=greet,target=/greet,mode=0555"];
    cluster.ctl(&[&create[..], &configs, &[&image]].concat());
    said(&cluster, "a config can be run");
    said(&cluster, "-r--r-----");
    said(&cluster, "corr");
    said(&cluster, "kept");
    let home: Vec<_> = cluster.spread("app").into_keys().collect();
    said(&cluster, &format!("color=green, app 1 on {}", home[0]));
    let knows = |text: &str| {
        let known = cluster.nodes.iter().filter(|node| memory_holds(node.pid(), text));
        known.map(|node| node.name.clone()).collect::<Vec<_>>()
    };
    assert_eq!(knows(FIRST), home, "only the node that runs it was told");

    let told = keep(&["secret", "update", "key", "-"], SECOND);
    assert!(told.contains("updates service app"), "{told}");
    said(&cluster, "tr0u");
    assert_eq!(
        keep(&["secret", "update", "key", "-"], SECOND).trim(),
        "2",
        "the same value is no new version"
    );
    wait::until("the update has completed", SOON, || {
        let shown = cluster.json(&["service", "inspect", "app"]);
        if shown["update"] == "completed" { Ok(()) } else { Err(shown.to_string()) }
    });

    let (exit, words) = failure(&programs::output(&mut cluster.command(&["secret", "rm", "key"])));
    assert!(exit == 6 && words.contains("used by service app"), "{exit}: {words}");
    let shown = cluster.ctl(&["secret", "inspect", "key"]) + &cluster.ctl(&["service", "inspect", "app"]);
    assert!(!shown.contains(FIRST) && !shown.contains(SECOND), "{shown}");
    no_disk_has(dir.path(), [FIRST, SECOND]);
    cluster.ctl(&["service", "rm", "app"]);
    cluster.ctl(&["secret", "rm", "key"]);
}
