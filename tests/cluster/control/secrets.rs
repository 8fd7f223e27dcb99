//! Secrets and configs in the containers of services: where they are, where they are not, and what a new version does.

use itest::host::Lan;
use itest::registry::Registry;
use itest::{dev, image, programs, wait};

use crate::service_images::{files_with, memory_holds};
use crate::two_nodes::{Controller, agent_with};
use crate::{SOON, failure, scratch};

const FIRST: &str = "correct-horse-battery-staple";
const SECOND: &str = "tr0ub4dor-and-three";

/// Says who may read its secret, how it begins, and whether it can be changed; never what it is.
const TASK: &str = "ls -ln /run/secrets/key | cut -c1-10,11-40; cut -c1-4 /run/secrets/key; cat /etc/app.conf; /greet; \
     echo x 2>/dev/null >>/run/secrets/key && echo written || echo kept; exec sleep 1000";

/// What the newest task of the service has said.
fn said(controller: &Controller<'_>, expected: &str) {
    wait::until(&format!("a task says {expected:?}"), SOON, || {
        let text = controller.ctl(&["service", "logs", "app"]);
        if text.contains(expected) { Ok(()) } else { Err(text) }
    });
}

#[track_caller]
fn no_disk_has(root: &std::path::Path, values: [&str; 2]) {
    for place in ["controller", "controller.log", "one", "two"] {
        for value in values {
            assert_eq!(files_with(&root.join(place), value), [""; 0]);
        }
    }
}

#[test]
fn a_secret_is_in_the_memory_of_its_tasks_and_nowhere_else_and_a_new_version_rolls_them() {
    let lan = Lan::new();
    let dir = scratch();
    let first = lan.host("one");
    let second = lan.host("two");
    let address = format!("{}:7443", first.address());
    let registry_address = format!("{}:5000", first.address());
    let registry = Registry::start_at(&first, dir.path(), &registry_address);
    registry.push("app", "1", &image::busybox(&["sh", "-c", TASK]));
    let controller = Controller::start(&first, dir.path(), &address);
    let agents = [(&first, "one"), (&second, "two")].map(|(host, name)| {
        let listen = format!("{}:7444", host.address());
        let options = ["--insecure-registry", &registry_address];
        (name, agent_with(host, dir.path(), name, &address, &listen, &options))
    });
    controller.wait_for_nodes(2);
    let keep = |arguments: &[&str], value: &str| {
        let output = programs::output_of(&mut dev::ctl(&first, dir.path(), arguments), value.as_bytes());
        assert!(output.status.success(), "{}", programs::said(&output));
        programs::said(&output)
    };
    keep(&["secret", "create", "key"], FIRST);
    let template = "color=green, {{.Service.Name}} {{.Task.Slot}} on {{.Node.Hostname}}\n";
    keep(&["config", "create", "--template-driver", "golang", "conf", "-"], template);
    assert_eq!(controller.json(&["config", "inspect", "conf"])[0]["value"], template);
    let image = format!("{registry_address}/app:1");
    let secret = "source=key,uid=7,gid=8,mode=0440";
    let create = ["service", "create", "--name", "app", "--stop-grace-period", "1", "--secret", secret];
    keep(&["config", "create", "greet", "-"], "#!/bin/sh\necho a config can be run\n");
    let configs =
        ["--config", "source=conf,target=/etc/app.conf", "--config", "source=greet,target=/greet,mode=0555"];
    controller.ctl(&[&create[..], &configs, &[&image]].concat());
    said(&controller, "a config can be run");
    said(&controller, "-r--r-----");
    said(&controller, "corr");
    said(&controller, "kept");
    let home: Vec<_> = controller.spread("app").into_keys().collect();
    said(&controller, &format!("color=green, app 1 on {}", home[0]));
    let knows = |text: &str| {
        let known = agents.iter().filter(|(_, agent)| memory_holds(agent.id(), text));
        known.map(|(name, _)| (*name).to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(knows(FIRST), home, "only the node that runs it was told");

    let told = keep(&["secret", "update", "key", "-"], SECOND);
    assert!(told.contains("updates service app"), "{told}");
    said(&controller, "tr0u");
    assert_eq!(
        keep(&["secret", "update", "key", "-"], SECOND).trim(),
        "2",
        "the same value is no new version"
    );
    wait::until("the update has completed", SOON, || {
        let shown = controller.json(&["service", "inspect", "app"]);
        if shown["update"] == "completed" { Ok(()) } else { Err(shown.to_string()) }
    });

    let (exit, words) =
        failure(&programs::output(&mut dev::ctl(&first, dir.path(), &["secret", "rm", "key"])));
    assert!(exit == 6 && words.contains("used by service app"), "{exit}: {words}");
    let shown =
        controller.ctl(&["secret", "inspect", "key"]) + &controller.ctl(&["service", "inspect", "app"]);
    assert!(!shown.contains(FIRST) && !shown.contains(SECOND), "{shown}");
    no_disk_has(dir.path(), [FIRST, SECOND]);
    controller.ctl(&["service", "rm", "app"]);
    controller.ctl(&["secret", "rm", "key"]);
    for (_, mut agent) in agents {
        drop(agent.stdin.take());
        let _ = agent.wait();
    }
}
