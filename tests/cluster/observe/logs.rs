//! The logs of services and stacks on several nodes, and what restricted users see of logs and environments.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Output};

use itest::controllers::Controllers;
use itest::dev::Dev;
use itest::host::{Host, Lan};
use itest::node::Node;
use itest::registry::Registry;
use itest::wait::{self, SOON};
use itest::{processes, programs};
use serde_json::{Value, json};

use crate::{failure, scratch};

/// Each host has its own registry on this address.
const IMAGE: &str = "localhost:5000/busybox:1";
const COUNT: &str = "i=0; while i=$((i+1)); do echo $RELEASE $i; sleep 0.2; done";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Without a last line that is still being written.
fn parse(text: &str) -> Vec<Value> {
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

fn logs(group: &Controllers<'_>, command: &str) -> Vec<Value> {
    parse(&group.ctl(&words(&format!("{command} --output json"))))
}

/// The different values of a field, sorted.
fn values<'a>(lines: &'a [Value], field: &str) -> Vec<&'a str> {
    let mut values: Vec<_> = lines.iter().map(|line| line[field].as_str().unwrap()).collect();
    values.sort_unstable();
    values.dedup();
    values
}

/// Deploys the stack `shop`, whose `web` has a task on each node, and waits for their lines.
fn deploy(group: &Controllers<'_>, root: &Path, release: &str) {
    let service = |release: &str, mode: &str| {
        json!({
            "image": IMAGE, "init": true, "command": ["sh", "-c", COUNT.replace('$', "$$")],
            "environment": { "RELEASE": release }, "deploy": { "mode": mode, "update_config": { "monitor": "1s" } },
        })
    };
    let mut db = service("db", "replicated");
    db["deploy"]["placement"] = json!({ "constraints": ["node.hostname==n1"] });
    let stack = json!({ "name": "shop", "services": { "web": service(release, "global"), "db": db } });
    let file = root.join("compose.yaml");
    std::fs::write(&file, stack.to_string()).unwrap();
    group.ctl(&words(&format!("deploy -y -f {}", file.display())));
    wait::until("both nodes have lines", SOON, || {
        let lines = logs(group, &format!("service logs shop_web --grep {release}"));
        (values(&lines, "node") == ["n0", "n1"]).then_some(()).ok_or(format!("{lines:?}"))
    });
}

/// Revision 3 changes `web`, and adds a service that fails.
fn fail_deploy(group: &Controllers<'_>, root: &Path) {
    let file = root.join("compose.yaml");
    let mut stack: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    stack["services"]["web"]["environment"]["RELEASE"] = "third".into();
    stack["services"]["added"] =
        json!({ "image": IMAGE, "command": ["sh", "-c", "echo added 1; exit 1"], "depends_on": ["web"] });
    std::fs::write(&file, stack.to_string()).unwrap();
    failure(&group.try_ctl(&words(&format!("deploy -y -f {}", file.display()))));
}

#[test]
fn logs_outlive_their_tasks_and_are_followed_through_failures() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = ["l0", "l1"].map(|name| lan.host(name));
    let _registries =
        [0, 1].map(|place| Registry::with_busybox(&hosts[place], &dir.path().join(format!("r{place}"))));
    let mut group = Controllers::start(&hosts[..1], dir.path());
    let _n0 = group.node(0);
    let mut n1 = Node::new(&group, &hosts[1], "n1").start();
    group.wait_for_nodes(2);
    deploy(&group, dir.path(), "first");
    let followed = dir.path().join("followed");
    let mut follower =
        itest::ctl::ctl(&hosts[0], dir.path(), &words("stack logs shop --follow --output json"));
    let mut follower = follower.stdout(std::fs::File::create(&followed).unwrap()).spawn().unwrap();
    deploy(&group, dir.path(), "second");
    fail_deploy(&group, dir.path());

    for (command, expected) in [
        ("service logs shop_web", &["first 1", "second 1", "third 1"][..]),
        ("stack logs shop added", &["added 1"]),
        ("stack logs shop --revision 3", &["added 1", "third 1"]),
        ("service logs shop_web --revision 1", &["first 1"]),
        ("stack logs shop --revision 2", &["db 1", "second 1"]),
        ("stack logs shop web --revision 1 --tail 1", &["first 1"]),
    ] {
        assert_eq!(values(&logs(&group, &format!(r"{command} --grep \s1$")), "text"), expected, "{command}");
    }
    for (command, code) in
        [("service logs shop_web --grep (", 6), ("stack logs shop --revision 9", 3), ("stack logs no", 3)]
    {
        assert_eq!(failure(&group.try_ctl(&words(command))).0, code, "{command}");
    }

    processes::kill(n1.pid(), "STOP");
    let without_n1 = group.try_ctl(&words("stack logs shop"));
    n1.kill_agent();
    group.kill(0, "KILL");
    group.restart(0);
    n1.start_agent();
    wait::until("both nodes answer", SOON, || {
        let output = group.try_ctl(&words("stack logs --tail 0 shop"));
        output.stderr.is_empty().then_some(()).ok_or(programs::said(&output))
    });
    let (_, said) = failure(&without_n1);
    assert!(said.contains("cannot read the logs on node n1") && said.contains("@n0 | second 1"), "{said}");
    group.ctl(&words("stack rm -y shop"));
    let ended = wait::until("following ends with the stack", SOON, || {
        follower.try_wait().unwrap().ok_or(String::new())
    });
    assert!(ended.success());
    let all = logs(&group, "stack logs shop");
    assert!(all.is_sorted_by_key(|line| line["time"].as_str().map(str::to_owned)));
    assert_eq!(all.iter().filter(|line| line["text"] == "first 1" && line["revision"] == 1).count(), 2);
    let mut followed = parse(&std::fs::read_to_string(followed).unwrap());
    followed.sort_by_key(|line| line["time"].to_string());
    assert_eq!(followed, all, "no line is lost or doubled");
    let [since, until] = [3, 9].map(|index| all[index]["time"].as_str().unwrap());
    assert_eq!(logs(&group, &format!("stack logs shop --since {since} --until {until}")), all[3..=9]);

    // A new service of the same name does not inherit the lines.
    let old = logs(&group, "service logs shop_web");
    assert_eq!(values(&old, "node"), ["n0", "n1"]);
    let label = "--label com.docker.stack.namespace=shop";
    group.ctl(&words(&format!(
        "service create --name shop_web {label} --mode replicated-job {IMAGE} echo new"
    )));
    assert_eq!(group.ctl(&words("service logs --raw shop_web")), "new\n");
    assert_eq!(values(&logs(&group, "stack logs shop"), "text"), ["new"]);
    let earlier = format!("service logs shop_web --until {}", values(&old, "time").pop().unwrap());
    assert_eq!(logs(&group, &earlier), old);

    // Waiting closes an agent's standard input, which ends it.
    n1.stop();
    n1.start_agent_with(&["--task-logs-max-age", "1s"]);
    wait::until("the logs expire", SOON, || {
        let left = std::fs::read_dir(dir.path().join("n1/data/task-logs")).unwrap().count();
        (left == 0).then_some(()).ok_or(left.to_string())
    });
}

fn docker(dev: &Dev<'_>, line: &str) -> Output {
    programs::need("docker", "docker.io");
    let socket = format!("unix://{}/data/run/docker.sock", dev.root().display());
    programs::output(
        Command::new("docker").env("DOCKER_CONFIG", dev.root()).args(["-H", &socket]).args(words(line)),
    )
}

#[test]
fn users_see_only_their_logs_and_no_environment_and_need_rules_for_collectors() {
    let host = Host::new("lusr");
    let dir = scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    let admin = |line: &str| dev.ctl(&words(line));
    let labels = "--label com.docker.stack.namespace=app --container-label com.docker.stack.namespace=app";
    let create = format!(
        "service create -d --no-resolve-image {labels} -e KEY=s3cret --log-driver local --log-opt env=KEY"
    );
    for name in ["web", "db"] {
        let output = docker(&dev, &format!("{create} --name {name} roadstead/hello"));
        assert!(output.status.success(), "{output:?}");
        admin(&format!("service update --env KEY=s3cret2 --update-monitor 1s {name}"));
    }
    let node = dev.running("web")[0]["node"].as_str().unwrap().to_owned();
    let bundle = dir.path().join("dora");
    admin(&format!("user create dora --service web* --out {}", bundle.display()));
    let dora = |line: &str| programs::output(&mut itest::ctl::ctl(&host, &bundle, &words(line)));

    let ways = [
        "service inspect web",
        "service revisions web --output json",
        "inspect web.1",
        "logs --details web.1",
        "service logs --details web",
    ];
    for (rule, shown, absent) in [("env", "s3cret", "hidden"), ("", "hidden", "s3cret")] {
        admin(&format!("user allow dora {rule}"));
        for line in ways {
            let said = programs::said(&dora(line));
            assert!(said.contains(shown) && !said.contains(absent), "{line}: {said}");
        }
    }
    let plan = |change: &str| programs::said(&dora(&format!("service update --dry-run {change} web")));
    assert_eq!(plan("--env KEY=s3cret2"), plan("--env KEY=wrong"), "a plan confirms no guess");
    assert_eq!(
        plan("--replicas 2"),
        programs::said(&dev.try_ctl(&words("service update --dry-run --replicas 2 web")))
    );

    admin("run -d --name web.1.plain roadstead/hello");
    for line in ["service logs db", "logs db.1", &format!("logs --node {node} web.1.plain")] {
        let (code, said) = failure(&dora(line));
        assert!(code == 8 && said.contains("may not read the logs"), "{line}: {said}");
    }
    assert_eq!(values(&parse(&programs::said(&dora("stack logs app --output json"))), "service"), ["web"]);
    for user in dev.json(&["user", "ls"]).as_array().unwrap() {
        dev.ctl(&["user", "docker-socket", user["name"].as_str().unwrap()]);
    }
    admin(&format!("user docker-socket dora {node}"));
    assert!(failure(&docker(&dev, "service logs db")).1.contains("may not read the logs"));
    let task = dev.running("web")[0]["id"].as_str().unwrap().to_owned();
    for line in ["service inspect web", "service logs --details web", &format!("inspect --type task {task}")]
    {
        let said = programs::said(&docker(&dev, line));
        assert!(said.contains("hidden") && !said.contains("s3cret"), "{line}: {said}");
    }
    admin("service rm db");
    assert!(admin("service logs db").contains("db.1"));
    assert_eq!(failure(&dora("service logs db")).0, 3);

    let collector = host.listen("127.0.0.1:5140");
    let rules = "log-address=tcp://127.0.0.1:5140 log-driver=syslog";
    let update = "service update --log-driver syslog --log-opt syslog-address=tcp://127.0.0.1:5140 --log-opt tag={{.Name}} web";
    admin("user role dora operator");
    assert!(failure(&dora(update)).1.contains(&format!("ctl user allow dora --add {rules}")));
    admin(&format!("user allow dora {rules}"));
    assert!(dora(update).status.success());
    let line = BufReader::new(collector.accept().unwrap().0).lines().next().unwrap().unwrap();
    assert!(line.contains("web.1."), "{line}");
}
