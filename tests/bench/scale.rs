//! A service from nothing to fifty tasks that run: `ctl service scale` beside
//! `docker service scale`. Both wait to see that new tasks go on, ours for one second and
//! Docker's for five, so the row of the commands as typed is followed by one without that:
//! detached, and asked again and again until fifty containers run.

use std::time::Duration;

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
    let taken = time(|| {
        if detached {
            dev.ctl(&["service", "scale", "--detach", &target]);
            wait_for(TASKS, || dev.ctl(&["container", "ls", "--quiet"]));
        } else {
            dev.ctl(&["service", "scale", &target]);
        }
    });
    dev.ctl(&["service", "scale", "web=0"]);
    taken
}

fn scale_docker(docker: &Docker<'_>, detached: bool) -> Duration {
    let target = format!("web={TASKS}");
    let taken = time(|| {
        if detached {
            docker.must(&["service", "scale", "--detach", &target]);
            wait_for(TASKS, || docker.must(&["ps", "--quiet"]));
        } else {
            docker.must(&["service", "scale", &target]);
        }
    });
    docker.must(&["service", "scale", "--detach", "web=0"]);
    wait_for(0, || docker.must(&["ps", "--quiet"]));
    taken
}

/// Until so many containers run, of which `list` has a line each.
fn wait_for(count: usize, list: impl Fn() -> String) {
    wait::closely(&format!("{count} containers run"), LONG, || {
        let running = list().lines().count();
        if running == count { Ok(()) } else { Err(format!("{running} run")) }
    });
}
