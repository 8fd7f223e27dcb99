//! A service from nothing to fifty tasks that run: `ctl service scale` beside
//! `docker service scale`. Both wait to see that new tasks go on, ours for one second and
//! Docker's for five, so the row of the commands as typed is followed by one without that:
//! detached, until the engine has announced fifty starts. Asking it again and again would take a core from it.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, UNIX_EPOCH};

use itest::dev::Dev;
use itest::registry::ADDRESS;
use itest::wait;

use crate::docker::Docker;
use crate::measure::{self, Row, time, turns};

const TASKS: usize = 50;
const TIMES: usize = 3;
const LONG: Duration = Duration::from_secs(180);

/// Measures and prints.
pub(crate) fn print(dev: &Dev<'_>, docker: &Docker<'_>) {
    println!("\nfrom the command until all run");
    measure::head();
    for row in rows(dev, docker) {
        measure::print(&row);
    }
}

fn rows(dev: &Dev<'_>, docker: &Docker<'_>) -> Vec<Row> {
    let image = format!("{ADDRESS}/{}", crate::IMAGE);
    dev.ctl(&["service", "create", "--name", "web", "--replicas", "0", "--stop-grace-period", "1", &image]);
    let create =
        ["service", "create", "--detach", "--no-resolve-image", "--stop-grace-period", "1s", "--name", "web"];
    docker.must(&[&create[..], &["--replicas", "0", crate::IMAGE]].concat());

    let (ours, as_typed) = turns(TIMES, || scale_ours(dev, false), || scale_docker(docker, false));
    let (again, detached) = turns(TIMES, || scale_ours(dev, true), || scale_docker(docker, true));
    dev.ctl(&["service", "rm", "web"]);
    docker.must(&["service", "rm", "web"]);
    vec![
        Row {
            what: "ctl service scale web=50, from 0".into(),
            ours,
            peer: "docker service scale",
            theirs: as_typed,
        },
        Row {
            what: "the same, until 50 run".into(),
            ours: again,
            peer: "docker, detached",
            theirs: detached,
        },
    ]
}

fn scale_ours(dev: &Dev<'_>, detached: bool) -> Duration {
    let target = format!("web={TASKS}");
    let taken = match detached {
        true => until_started(dev.command(&["system", "events"]), || {
            dev.ctl(&["service", "scale", "--detach", &target])
        }),
        false => time(|| drop(dev.ctl(&["service", "scale", &target]))),
    };
    dev.ctl(&["service", "scale", "web=0"]);
    taken
}

fn scale_docker(docker: &Docker<'_>, detached: bool) -> Duration {
    let target = format!("web={TASKS}");
    let taken = match detached {
        true => until_started(docker.command(&["events"]), || {
            docker.must(&["service", "scale", "--detach", &target])
        }),
        false => time(|| drop(docker.must(&["service", "scale", &target]))),
    };
    docker.must(&["service", "scale", "--detach", "web=0"]);
    wait::until("no container is left", LONG, || {
        let left = docker.must(&["ps", "--all", "--quiet"]);
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
    taken
}

/// From the start of `scale` until the command `events` has printed the starts of all tasks.
fn until_started(mut events: Command, scale: impl FnOnce() -> String) -> Duration {
    let now = UNIX_EPOCH.elapsed().expect("it is after 1970");
    events.args(["--filter=type=container", "--filter=event=start"]);
    events.args([format!("--since={}", now.as_secs()), format!("--until={}", (now + LONG).as_secs())]);
    let mut events = events.stdout(Stdio::piped()).spawn().expect("nsenter starts");
    let lines = BufReader::new(events.stdout.take().expect("it is piped")).lines();
    let taken = time(|| {
        scale();
        assert_eq!(lines.take(TASKS).count(), TASKS, "tasks that have started");
    });
    events.kill().and_then(|()| events.wait()).expect("it is our child");
    taken
}
