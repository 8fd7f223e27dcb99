//! How agents run a stack's tasks: volumes of slots, health checks, own names and rights.

use std::process::Command;

use itest::dev::Dev;
use itest::host::{Host, Lan};
use itest::node::Node;
use itest::{programs, stand_ins, wait};

use super::Project;
use crate::SOON;

fn with_project(steps: impl FnOnce(&Project<'_>)) {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    stand_ins::provide(&dev, &[], "busybox");
    steps(&Project::new(&dev, &host, "app"));
}

impl Project<'_> {
    #[track_caller]
    fn deploy_text(&self, text: &str) {
        self.write("compose.yaml", text);
        self.ctl("deploy -y");
    }

    /// Waits until a shell in the task prints `expected`.
    #[track_caller]
    fn task_prints(&self, task: &str, script: &str, expected: &str) {
        wait::until(&format!("`{script}` prints {expected:?} in {task}"), SOON, || {
            let output = self.dev.try_ctl(&["exec", task, "sh", "-c", script]);
            let is_expected = String::from_utf8_lossy(&output.stdout).trim() == expected;
            if output.status.success() && is_expected { Ok(()) } else { Err(programs::said(&output)) }
        });
    }
}

#[test]
fn a_slot_keeps_its_anonymous_volumes_until_the_stack_is_removed_with_them() {
    with_project(|app| {
        app.write(
            "Dockerfile",
            "FROM busybox\nVOLUME /data\nCMD until rm /crash; do sleep 0.2; done 2>/dev/null; exit 1\n",
        );
        let file = |round: u32| {
            format!(
                "services: {{db: {{build: ., init: true, restart: always, volumes: [/uploads], environment: {{ROUND: {round}}}}}}}"
            )
        };
        let has_rows = |round: &str| {
            app.task_prints("app_db.1", "echo $ROUND $(cat /data/row /uploads/row)", &format!("{round} a b"));
        };
        app.deploy_text(&file(1));
        app.task_prints("app_db.1", "echo a > /data/row && echo b > /uploads/row", "");
        app.deploy_text(&file(2));
        has_rows("2");

        app.task_prints("app_db.1", "touch /crashed /crash", "");
        app.task_prints("app_db.1", "test ! -e /crashed", "");
        has_rows("2");

        app.ctl("stack rm --yes app");
        app.ctl("volume prune --force");
        assert_eq!(app.names("volume"), ["app_db.1.data", "app_db.1.uploads"]);
        app.deploy_text(&file(3));
        has_rows("3");
        app.ctl("stack rm --yes --volumes app");
        assert_eq!(app.names("volume"), [""; 0]);
    });
}

#[test]
fn a_task_does_not_start_on_a_volume_before_its_predecessor_has_stopped() {
    with_project(|app| {
        let script = "trap \"sleep 1; echo end >> /data/log; exit\" TERM; echo start >> /data/log; while :; do sleep 0.2; done";
        for (name, round) in [("db", 1), ("db", 2), ("postgres", 2)] {
            app.deploy_text(&format!(
                "services:\n  {name}:\n    image: busybox\n    command: [sh, -c, '{script}']\n    \
                 environment: {{ROUND: {round}}}\n    volumes: ['data:/data']\n    \
                 deploy: {{update_config: {{order: start-first, monitor: 1s}}}}\nvolumes: {{data: {{}}}}\n"
            ));
        }
        app.task_prints("app_postgres.1", "xargs < /data/log", "start end start end start");
    });
}

#[test]
fn checks_that_pass_under_compose_pass() {
    with_project(|app| {
        let service = |name: &str, script: &str, keys: &str, check: &str| {
            format!(
                "  {name}: {{image: busybox, init: true, command: [sh, -c, '{script} httpd -f -h /etc'], {keys} \
                 healthcheck: {{test: 'wget -q -O- http://{name}/hosts', {check}}}}}\n"
            )
        };
        let services = [
            service("single", "exec", "", "interval: 20m"),
            service("several", "exec", "deploy: {replicas: 2},", "interval: 20m"),
            service("slow", "sleep 3; exec", "", "interval: 200ms, retries: 1"),
        ];
        app.deploy_text(&format!("services:\n{}", services.concat()));
        assert_eq!(app.dev.json(&["service", "ps", "app_slow"]).as_array().map(Vec::len), Some(1));
        app.task_prints("app_single.1", "wget -q -O- http://slow/hosts | grep -w -m1 -o slow", "slow");
        app.task_prints("app_several.2", "grep -w several /etc/hosts | grep -c -w $(hostname -i)", "1");
    });
}

#[test]
fn tasks_have_the_rights_of_compose_unless_they_give_them_up() {
    with_project(|app| {
        let sleeps = "image: busybox, init: true, command: sleep 999";
        app.deploy_text(&format!(
            "services:\n  plain: {{{sleeps}, devices: ['/dev/urandom:/dev/random']}}\n  \
             strict: {{{sleeps}, cap_drop: [NET_RAW], security_opt: [no-new-privileges]}}\n  \
             tuned: {{{sleeps}, sysctls: {{net.core.somaxconn: 99}}}}\n  \
             offline: {{{sleeps}, network_mode: none}}\n  native: {{{sleeps}, network_mode: host}}\n"
        ));
        let rights =
            "grep NoNewPrivs /proc/self/status | cut -f2; ping -c1 127.0.0.1 > /dev/null && echo raw; true";
        app.task_prints("app_plain.1", rights, "0\nraw");
        app.task_prints("app_plain.1", "stat -c %t:%T /dev/random; head -c4 /dev/random | wc -c", "1:9\n4");
        app.task_prints("app_strict.1", "grep NoNewPrivs /proc/self/status | cut -f2", "1");
        app.task_prints("app_tuned.1", "cat /proc/sys/net/core/somaxconn", "99");
        app.task_prints("app_offline.1", "ls /sys/class/net | grep -c eth; true", "0");
        let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname").expect("Linux has it");
        app.task_prints("app_native.1", "hostname", hostname.trim());
    });
}

#[test]
fn a_slot_adopts_the_anonymous_volume_of_a_task_from_before_the_stack_was_deployed() {
    with_project(|app| {
        app.ctl(
            "service create --name app_db --label com.docker.stack.namespace=app --init --mount target=/data busybox sleep 999",
        );
        app.task_prints("app_db.1", "echo kept > /data/row", "");
        let volumes = app.names("volume");
        app.deploy_text(
            "services: {db: {image: busybox, init: true, command: sleep 999, volumes: [/data], environment: {NEW: it}}}",
        );
        app.task_prints("app_db.1", "echo $NEW $(cat /data/row)", "it kept");
        app.ctl("stack rm app");
        app.ctl("volume prune --force");
        assert_eq!(app.names("volume"), volumes);
    });
}

#[test]
fn a_secret_variable_reaches_the_program_its_check_and_exec_and_no_file() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = ["n0", "n1"].map(|name| lan.host(name));
    let at = |host: usize, port: u16| format!("{}:{port}", hosts[host].address());
    let dev = Dev::start(&hosts[0], dir.path(), &["--controller", &at(0, 7443), "--agent", &at(0, 7444)]);
    let mut node = Node::new(&dev, &hosts[1], "n1").start();
    let app = Project::new(&dev, &hosts[0], "app");
    dev.wait_for_nodes(2);
    app.ctl("cluster update --lost-after 120s");
    stand_ins::provide(&dev, &["--node", "n1"], "busybox");
    app.write("key", "open-sesame");
    app.deploy_text(
        "services:\n  web:\n    image: busybox\n    init: true\n    read_only: true\n    user: '1000'\n    \
         command: [sh, -c, 'echo $$KEY > /dev/shm/seen; exec sleep 999']\n    \
         healthcheck: {test: 'test -n \"$$KEY\"'}\n    secrets: [{source: key, x-env: KEY}]\n    \
         deploy: {placement: {constraints: [node.hostname==n1]}}\nsecrets: {key: {file: key}}\n",
    );
    let has_it = || app.task_prints("app_web.1", "echo $KEY $(cat /dev/shm/seen)", "open-sesame open-sesame");
    has_it();
    let tasks = app.tasks("app_web");
    let mut grep = Command::new("grep");
    let found = programs::output(grep.args(["-rls", "-D", "skip", "open-sesame"]).arg(dir.path().join("n1")));
    assert_eq!(String::from_utf8_lossy(&found.stdout), "");

    node.kill_agent();
    node.start_agent();
    has_it();
    assert_eq!(app.tasks("app_web"), tasks);
}
