//! `ctl service run`: a one-off command with the settings and the data of a stack's service.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Output, Stdio};

use itest::{processes, programs, stand_ins, wait};

use super::{Project, on_two_nodes, runs};
use crate::{SOON, failure};

const FILE: &str = r"
services:
  db:
    image: busybox
    command: sleep 9999
    init: true
    environment: {ROUND: first, KEPT: kept}
    ports: ['8080:80']
    volumes: ['db:/data', '/anonymous', './seed:/seed:ro']
    secrets: [password]
    configs: [settings]
    deploy: {update_config: {monitor: 1s}}
volumes: {db: }
secrets: {password: {file: password.txt}}
configs: {settings: {file: settings.txt}}
";

/// Deploys [`FILE`] with its data on `n1`, and writes to both volumes. Both nodes have the image.
fn deploy(project: &Project<'_>) {
    stand_ins::provide(project.dev, &["--node", "n1"], "busybox");
    project.write("compose.yaml", FILE);
    project.write("password.txt", "secret\n");
    project.write("settings.txt", "config\n");
    std::fs::create_dir(project.folder.join("seed")).expect("/tmp is writable");
    project.write("seed/file", "seed\n");
    project.ctl("volume create --node n1 --label com.docker.stack.namespace=app app_db");
    project.ctl("deploy --yes");
    assert_eq!(runs(project, "app_db")["node"], "n1");
    project.ctl("exec app_db.1 touch /data/row /anonymous/page");
}

fn shell(project: &Project<'_>, options: &str, script: &str) -> Command {
    let mut command = project.command(&format!("service run {options} -- sh -c"));
    command.arg(script);
    command
}

/// Starts a command that runs until it is stopped, and waits for its first line.
fn spawn(project: &Project<'_>) -> Child {
    let mut command = shell(project, "app_db", "echo started; exec sleep 9999");
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("ctl starts");
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().expect("it is piped")).read_line(&mut line).expect("it is text");
    assert_eq!(line, "started\n");
    child
}

/// The services, and the containers and volumes of `n1`.
fn inventory(project: &Project<'_>) -> [String; 3] {
    ["service ls --quiet", "ps --all --quiet --node n1", "volume ls --quiet --node n1"]
        .map(|line| project.ctl(line))
}

#[track_caller]
fn assert_output(output: &Output, code: i32, stdout: &[u8]) {
    assert!(
        output.status.code() == Some(code) && output.stdout == stdout,
        "{}: {:.2000}",
        output.status,
        programs::said(output)
    );
}

#[test]
fn a_command_has_the_settings_and_data_of_its_service_and_leaves_nothing() {
    on_two_nodes(|project, _| {
        deploy(project);
        let before = inventory(project);
        let script = "cat /run/secrets/password /settings /seed/file; echo $ROUND $KEPT $ROADSTEAD_NODE $PWD; \
                      echo /data/* /anonymous/*; touch /data/new; printf 'a\\0\\377'; echo warning >&2; exit 3";
        let expected = b"secret\nconfig\nseed\nsecond kept n1 /seed\n/data/row /anonymous/page\na\0\xff";
        let output = programs::output(&mut shell(project, "-e ROUND=second -w /seed app_db", script));
        assert_output(&output, 3, expected);
        assert!(output.stderr.ends_with(b"warning\n"), "{output:?}");
        assert_eq!(project.ctl("exec app_db.1 ls /data"), "new\nrow\n");

        let counted =
            programs::output_of(&mut project.command("service run -i app_db wc -c"), &vec![7; 1 << 20]);
        assert_output(&counted, 0, b"1048576\n");
        // More than the log of a container keeps.
        assert_output(
            &project.attempt("service run app_db head -c 40000000 /dev/zero"),
            0,
            &vec![0; 40_000_000],
        );
        project.refused("service run app_db missing", 127, "missing");
        project.refused("service run app_db /settings", 126, "/settings");
        project.refused("service run -u stranger app_db true", 125, "stranger");
        project.refused("service run nothing true", 125, "no service");

        let interrupted = spawn(project);
        processes::kill(interrupted.id(), "INT");
        assert_eq!(interrupted.wait_with_output().expect("it ends").status.code(), Some(130));
        assert_eq!(inventory(project), before);

        // A deploy replaces the service's task beside the command; removing the stack stops the command.
        let mut running = spawn(project);
        project.edit("compose.yaml", "first", "third");
        project.ctl("deploy --yes");
        assert!(running.try_wait().expect("it is our child").is_none());
        project.ctl("stack rm app");
        assert_eq!(running.wait_with_output().expect("it ends").status.code(), Some(125));
        assert_eq!([project.names("service"), project.names("secret")], [[""; 0]; 2]);
        project.ctl("deploy --yes");
        assert_eq!(project.ctl("service run app_db ls /data"), "new\nrow\n");
    });
}

#[test]
fn a_command_needs_the_node_of_the_data_and_the_right_to_change_the_service() {
    on_two_nodes(|project, node| {
        deploy(project);
        project.ctl("service scale app_db=0");
        let as_user = |name: &str, options: &str| {
            let mut command = shell(project, options, "echo /data/* /anonymous/*; printf '\\377'; exit 4");
            programs::output(command.env("ROADSTEAD_CONFIG", project.folder.join(name).join("config.json")))
        };
        project.ctl("user create dora --role operator --service app_* --out dora");
        project.ctl("user create erin --role operator --service app_db-run-* --out erin");
        assert_output(&as_user("dora", "app_db"), 4, b"/data/row /anonymous/page\n\xff");
        for (name, options, text) in
            [("dora", "-i app_db", "may only change"), ("erin", "app_db", "may not run")]
        {
            let (code, said) = failure(&as_user(name, options));
            assert!(code == 125 && said.contains(text), "{code}: {said}");
        }
        let audit = project.ctl("audit ls");
        assert!(audit.lines().any(|line| line.contains("dora") && line.contains("app_db-run-")), "{audit}");

        let job = project.ctl("service run --detach app_db ls /data");
        let job = job.trim();
        wait::until("the job has written its line", SOON, || {
            match project.ctl(&format!("service logs --raw {job}")) {
                log if log == "row\n" => Ok(()),
                log => Err(log),
            }
        });
        project.refused(&format!("service update --force {job}"), 6, "one-off command");
        project.ctl(&format!("service rm {job}"));

        node.begin_stop();
        wait::until("n1 is down", SOON, || match project.ctl("node ls") {
            nodes if nodes.contains("down") => Ok(()),
            nodes => Err(nodes),
        });
        project.refused("service run app_db true", 125, "volume app_db is on node n1, which is down");
        assert_eq!(project.names("service"), ["app_db"]);
        assert_eq!(project.ctl("volume ls --quiet"), "");
    });
}
