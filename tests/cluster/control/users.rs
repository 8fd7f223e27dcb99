//! People: what each role may do, that a removal counts at once, and that everything is noted.

use std::process::Output;

use itest::cluster::Cluster;
use itest::controllers::Controllers;
use itest::host::Lan;
use itest::programs;

use crate::{failure, scratch};

#[test]
fn a_user_may_do_what_the_role_says_until_removed_and_everything_is_noted() {
    let lan = Lan::new();
    let dir = scratch();
    let host = lan.host("one");
    let controller = Controllers::start(std::slice::from_ref(&host), dir.path());
    let bundle = dir.path().join("dora");
    let out = bundle.display().to_string();
    controller.ctl(&["user", "create", "dora", "--role", "viewer", "--out", &out]);
    let moved = dir.path().join("elsewhere");
    std::fs::rename(&bundle, &moved).expect("it can be moved");
    let dora = |arguments: &[&str]| -> Output {
        let mut command = itest::ctl::ctl(&host, dir.path(), arguments);
        programs::output(command.env("ROADSTEAD_CONFIG", moved.join("config.json")))
    };
    let create = |name| ["service", "create", "--detach", "--name", name, "roadstead/hello"];

    assert!(dora(&["service", "ls"]).status.success());
    let (exit, said) = failure(&dora(&create("web")));
    assert!(exit == 8 && said.contains("needs the role operator, user dora is viewer"), "{exit}: {said}");

    controller.ctl(&["user", "role", "dora", "operator", "--service", "web*"]);
    let made = dora(&create("web-1"));
    assert!(made.status.success(), "{}", programs::said(&made));
    let (exit, said) = failure(&dora(&create("db")));
    assert!(exit == 8 && said.contains("user dora may not change service db"), "{exit}: {said}");
    assert_eq!(failure(&dora(&["user", "ls"])).0, 8);
    let (_, said) = failure(&dora(&["stack", "rm", "--volumes", "web"]));
    assert!(said.contains("volumes will stay"), "before the question: {said}");
    root_is_out_of_reach(&controller, &dora);
    let renewed = dora(&["user", "renew", "--days", "7"]);
    assert!(renewed.status.success(), "{}", programs::said(&renewed));
    assert!(dora(&["service", "ls"]).status.success(), "with the new certificate");

    controller.ctl(&["user", "rm", "dora"]);
    let (exit, said) = failure(&dora(&["service", "ls"]));
    assert!(exit == 8 && said.contains("removed"), "{exit}: {said}");

    let entries = controller.json(&["audit", "ls"]);
    let entries: Vec<String> = entries
        .as_array()
        .expect("a list")
        .iter()
        .map(|entry| {
            let word = |name: &str| entry[name].as_str().unwrap_or_default().to_owned();
            let refused = if word("refused").is_empty() { "" } else { " (refused)" };
            format!("{} {} {}{refused}", word("user"), word("action"), word("object"))
        })
        .collect();
    let expected = [
        "admin remove user dora",
        "dora renew own certificate",
        "dora update service web-1",
        "admin update user dora (operator) --service=web*",
        "dora update service web-1",
        "admin update user dora (operator) --service=web* mount=/etc",
        "dora create service web-1",
        "admin update user dora (operator) --service=web*",
        "admin create user dora (viewer)",
    ];
    let (refusals, changes): (Vec<_>, Vec<_>) =
        entries.into_iter().partition(|entry| entry.ends_with("(refused)"));
    assert_eq!(changes, expected);
    for refusal in ["(revoked ", "dora create service db", "dora Control.UpdateService"] {
        assert_eq!(refusals.iter().filter(|entry| entry.starts_with(refusal)).count(), 1, "{refusals:?}");
    }
}

/// An operator of some services asks for what would make root of the host.
fn root_is_out_of_reach(controller: &Controllers<'_>, dora: &dyn Fn(&[&str]) -> Output) {
    let ways: [&[&str]; 8] = [
        &["--mount", "type=bind,source=/,target=/host"],
        &["--mount", "type=bind,source=/run/roadstead,target=/run/roadstead"],
        &[
            "--mount",
            "type=volume,source=web,target=/x,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=/etc",
        ],
        &["--mount", "type=volume,source=db-data,target=/x"],
        &["--cap-add", "SYS_ADMIN"],
        &["--secret", "db-password"],
        &["--mode", "replicated-job", "--mount", "type=bind,source=/etc,target=/x"],
        &["--mode", "global", "--cap-add", "ALL"],
    ];
    for way in ways {
        let start = ["service", "create", "--detach", "--name", "web-2"];
        let (exit, said) = failure(&dora(&[&start, way, &["roadstead/hello"]].concat()));
        assert!(exit == 8 && said.contains("ctl user allow dora "), "{way:?}: {exit}: {said}");
    }
    let more = ["service", "update", "--detach", "--mount-add", "type=bind,source=/etc,target=/etc", "web-1"];
    assert_eq!(failure(&dora(&more)).0, 8);
    controller.ctl(&["user", "allow", "dora", "mount=/etc"]);
    let allowed = dora(&more);
    assert!(allowed.status.success(), "{}", programs::said(&allowed));
    assert_eq!(controller.ctl(&["user", "can", "dora", "web-1"]), "user dora may change service web-1\n");
    let (exit, said) = failure(&controller.try_ctl(&["user", "can", "dora", "db"]));
    assert!(exit == 8 && said.contains("only services web*"), "{exit}: {said}");
    // What it runs stays as it is, but its image, looked up again, may be another one.
    controller.ctl(&["user", "allow", "dora"]);
    let scaled = dora(&["service", "scale", "--detach", "web-1=2"]);
    assert!(scaled.status.success(), "{}", programs::said(&scaled));
    let again = ["service", "update", "--detach", "--image", "roadstead/hello", "web-1"];
    assert_eq!(failure(&dora(&again)).0, 8);
}

#[test]
fn rollbacks_configs_and_node_labels_are_no_way_around_the_rules() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = [lan.host("n0")];
    let cluster = Cluster::start(&hosts, dir.path());
    let admin = |line: &str| cluster.ctl(&line.split(' ').collect::<Vec<_>>());
    let bundle = dir.path().join("dora");
    let script = dir.path().join("script").display().to_string();
    let dora = |line: &str| {
        let mut command = itest::ctl::ctl(&hosts[0], dir.path(), &line.split(' ').collect::<Vec<_>>());
        programs::output(command.env("ROADSTEAD_CONFIG", bundle.join("config.json")))
    };
    let works = |line: &str| {
        let output = dora(line);
        assert!(output.status.success(), "{line}: {}", programs::said(&output));
    };
    let is_refused = |line: &str, words: &str| {
        let (exit, said) = failure(&dora(line));
        assert!(exit == 8 && said.contains(words), "{line}: {exit}: {said}");
    };
    admin(&format!("user create dora --role operator --out {}", bundle.display()));
    std::fs::write(&script, "one").expect("the test's directory is writable");
    admin(&format!("config create script {script}"));
    let create = "service create --detach --replicas 0 --name";
    admin(&format!(
        "{create} web --config script --mount type=bind,source=/etc,target=/host roadstead/hello"
    ));

    std::fs::write(&script, "two").expect("the test's directory is writable");
    is_refused(&format!("config update script {script}"), "mount=/etc in service web");
    admin("service update --detach --mount-rm /host web");
    is_refused("service rollback --detach web", "mount=/etc in service web");
    admin("user allow dora mount=/etc");
    works("service rollback --detach web");
    works(&format!("config update script {script}"));

    works("node update --label-add zone=db n0");
    admin("user allow dora node-label=zone=dmz");
    is_refused(&format!("{create} api roadstead/hello"), "needs the constraint node.labels.zone==dmz");
    works(&format!("{create} api --constraint node.labels.zone==dmz roadstead/hello"));
    is_refused("service update --detach --constraint-rm node.labels.zone==dmz api", "needs the constraint");
    is_refused("node update --label-add zone=dmz n0", "may not change labels");
    admin("service rm web api");
}

#[test]
fn an_operator_enters_ordinary_containers_and_others_when_allowed() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = [lan.host("n0")];
    let cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    let ctl = |line: &[&str]| cluster.ctl(line);
    ctl(&["service", "create", "--name", "plain", &image]);
    ctl(&["service", "create", "--name", "host", "--mount", "type=bind,source=/etc,target=/host", &image]);
    let bundle = dir.path().join("dora");
    ctl(&["user", "create", "dora", "--role", "operator", "--out", &bundle.display().to_string()]);
    let enters = |service: &str| {
        let mut command = itest::ctl::ctl(&hosts[0], dir.path(), &["exec", &format!("{service}.1"), "true"]);
        programs::output(command.env("ROADSTEAD_CONFIG", bundle.join("config.json")))
    };
    assert!(enters("plain").status.success(), "{}", programs::said(&enters("plain")));
    let said = failure(&enters("host")).1;
    assert!(said.contains("ctl user allow NAME --add exec"), "{said}");
    ctl(&["user", "allow", "dora", "exec"]);
    assert!(enters("host").status.success(), "{}", programs::said(&enters("host")));
    ctl(&["service", "rm", "plain", "host"]);
}
