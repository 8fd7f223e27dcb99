//! Containers by Docker's own client: it runs them, talks to them, reads what they wrote and ends them.

use std::io::Write;
use std::process::Stdio;

use itest::dev::Dev;
use itest::host::Host;
use itest::programs;
use itest::registry::{ADDRESS, Registry};
use itest::suite;

use crate::{Docker, scratch, text};

#[test]
fn docker_runs_containers() {
    let host = Host::new("drun");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let dev = Dev::start(&host, dir.path(), &[]);
    let image = format!("{ADDRESS}/busybox:1");
    for docker in Docker::all(&dev) {
        programs_run_with_their_streams(&docker, &image);
        a_life(&dev, &docker, &image);
        a_verb_is_done_when_it_answers(&docker, &image);
        a_program_that_reads_no_input_is_heard_out(&docker, &image);
        what_was_asked_for_is_so(&docker, &image);
        failures_have_dockers_codes(&docker, &image);
        docker.run(&["rmi", &image]);
    }
}

/// The first of them fetches the image.
fn programs_run_with_their_streams(docker: &Docker, image: &str) {
    assert_eq!(docker.run(&["run", "--rm", image, "echo", "hello"]), "hello\n");
    let line = "cat; echo error >&2; exit 7";
    let mut child = docker
        .command(&["run", "--rm", "-i", image, "sh", "-c", line])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("docker can be started");
    child.stdin.take().expect("a pipe").write_all(b"input").expect("docker reads it");
    let output = child.wait_with_output().expect("it ends");
    let said = (output.status.code(), &output.stdout[..], &output.stderr[..]);
    assert_eq!(said, (Some(7), &b"input"[..], &b"error\n"[..]));
}

fn a_life(dev: &Dev<'_>, docker: &Docker, image: &str) {
    let line = "trap 'exit 5' TERM; echo up; echo down >&2; while :; do sleep 0.1; done";
    let checked = ["--label", "part=db", "--health-cmd", "true", "--health-interval", "200ms"];
    let run = [&["run", "-d", "--name", "web"], &checked[..], &[image, "sh", "-c", line]].concat();
    let id = docker.run(&run);
    let waiting =
        docker.command(&["wait", "web"]).stdout(Stdio::piped()).spawn().expect("docker can be started");
    assert_eq!(text(&dev.json(&["ps"])[0], "id"), id.trim());
    let followed = itest::wait::until("both lines are logged", crate::SOON, || {
        let output = programs::output(&mut docker.command(&["logs", "web"]));
        if output.stdout.is_empty() || output.stderr.is_empty() {
            Err(programs::said(&output))
        } else {
            Ok(output)
        }
    });
    assert_eq!((followed.stdout, followed.stderr), (b"up\n".to_vec(), b"down\n".to_vec()));
    assert_eq!(docker.run(&["exec", "-e", "A=b", "web", "sh", "-c", "echo $A"]), "b\n");
    let failed = docker.attempt(&["exec", "web", "sh", "-c", "exit 3"]);
    assert_eq!(failed.status.code(), Some(3), "{}", programs::said(&failed));
    // Its output ends long before it does.
    let silent = docker.attempt(&["exec", "web", "sh", "-c", "exec >&- 2>&-; sleep 1; exit 3"]);
    assert_eq!(silent.status.code(), Some(3), "{}", programs::said(&silent));
    itest::wait::until("it is healthy", crate::SOON, || {
        match docker.run(&["ps", "--format", "{{.Status}}"]) {
            status if status.starts_with("Up ") && status.ends_with(" (healthy)\n") => Ok(()),
            status => Err(status),
        }
    });
    assert!(docker.run(&["top", "web"]).contains("trap"));
    docker.run(&["pause", "web"]);
    assert_eq!(docker.run(&["ps", "-q", "-f", "status=paused"]).lines().count(), 1);
    docker.run(&["unpause", "web"]);
    docker.run(&["stop", "-t", "3600", "web"]);
    let waited = waiting.wait_with_output().expect("it ends with the container");
    assert_eq!(String::from_utf8_lossy(&waited.stdout), "5\n");
    docker.run(&["rename", "web", "old"]);
    docker.run(&["start", "old"]);
    docker.run(&["kill", "old"]);
    // The client cuts the present second off a moment, so what has just happened is before the next one.
    let past =
        ["events", "--since", "1h", "--until", "-1s", "-f", "label=part=db", "--format", "{{.Action}}"];
    let happened = docker.run(&past);
    let words = ["create", "start", "die", "rename"];
    let happened: Vec<&str> = happened.lines().filter(|line| words.contains(line)).collect();
    assert!(happened.ends_with(&["create", "start", "die", "rename", "start", "die"]), "{happened:?}");
    docker.run(&["rm", "old"]);
    assert_eq!(docker.run(&["ps", "-aq"]), "");
}

fn a_verb_is_done_when_it_answers(docker: &Docker, image: &str) {
    for _ in 0..suite::sized(1, 5) {
        docker.run(&["run", "-d", "--name", "quick", image, "sleep", "1000"]);
        docker.run(&["kill", "quick"]);
        docker.run(&["start", "quick"]);
        assert_eq!(docker.run(&["ps", "-q", "-f", "name=quick"]).lines().count(), 1, "killed, then started");
        docker.run(&["kill", "quick"]);
        docker.run(&["rm", "quick"]);
    }
}

fn a_program_that_reads_no_input_is_heard_out(docker: &Docker, image: &str) {
    let id = docker.run(&["run", "-d", image, "sleep", "1000"]);
    let script = ["sh", "-c", "echo out; exit 3"];
    for _ in 0..suite::sized(2, 15) {
        let exec = docker.command(&[&["exec", "-i", id.trim()][..], &script].concat());
        let run = docker.command(&[&["run", "--rm", "-i", image][..], &script].concat());
        for mut command in [exec, run] {
            let output = programs::output_of(&mut command, b"\n");
            let said = (output.status.code(), &output.stdout[..], &output.stderr[..]);
            assert_eq!(said, (Some(3), &b"out\n"[..], &b""[..]), "{command:?}");
        }
    }
    docker.run(&["rm", "-f", id.trim()]);
}

fn what_was_asked_for_is_so(docker: &Docker, image: &str) {
    docker.run(&["volume", "create", "--label", "a=b", "data"]);
    docker.run(&["run", "--rm", "-v", "data:/data", image, "sh", "-c", "echo kept > /data/file"]);
    let options = ["--mount", "type=volume,source=data,target=/data,readonly", "--tmpfs", "/scratch"];
    let line = "cat /data/file; touch /data/x 2>/dev/null || echo ro; hostname; ulimit -n; id -u; grep -c scratch /proc/mounts";
    let limits =
        ["--hostname", "name", "--ulimit", "nofile=77", "--user", "nobody", "--read-only", "-m", "64m"];
    let said = docker.run(&[&["run", "--rm"], &options[..], &limits, &[image, "sh", "-c", line]].concat());
    assert_eq!(said, "kept\nro\nname\n77\n65534\n1\n");
    assert_eq!(docker.run(&["volume", "ls", "-q", "-f", "label=a"]), "data\n");
    docker.run(&["volume", "rm", "data"]);
}

fn failures_have_dockers_codes(docker: &Docker, image: &str) {
    for (line, code, words) in [
        (&["run", "--rm", image, "nowhere"][..], 127, "nowhere"),
        (&["run", "--rm", image, "/etc/passwd"], 126, "permission denied"),
        (&["run", "--rm", "--pid", "odd", image, "true"], 125, "invalid"),
        (&["run", "--rm", "-p", "127.0.0.1:x:80", image, "true"], 125, "x"),
    ] {
        let output = docker.attempt(line);
        let said = programs::said(&output);
        assert!(output.status.code() == Some(code) && said.contains(words), "{line:?}: {said}");
    }
    assert!(docker.refused(&["start", "nobody"]).contains("No such container: nobody"));
    assert_eq!(docker.run(&["ps", "-aq"]), "", "what could not start was to be removed");
}
