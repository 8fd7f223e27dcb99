//! `agent shutdown`, which a host calls that goes down: everything is stopped as its users want it, and is there again when the
//! agent is.

use std::path::Path;

use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::{processes, programs, wait};
use serde_json::Value;

use crate::{SOON, scratch};

/// Says that it was asked to end, and ends once `$PEERS` have said so: those that are asked one after the other never do.
const MEETS_OTHERS: &str = r#"
    asked() { touch "/shared/$1"; while [ "$(ls /shared | grep -c asked)" -lt "$PEERS" ]; do sleep 0.05; done; exit 0; }
    trap 'asked "asked-term-$NAME"' TERM
    trap 'asked "asked-usr1-$NAME"' USR1
    touch "/shared/ready-$NAME"
    while true; do sleep 0.1; done"#;

/// Calls `agent shutdown` for the agent whose data lies below `root`.
#[track_caller]
fn shut_down(host: &Host, root: &Path) {
    let data = root.join("data");
    let mut command = host.command(programs::ours("agent"));
    command.arg("--data-dir").arg(data.join("agent")).arg("--run-dir").arg(data.join("run")).arg("shutdown");
    programs::succeed(&mut command);
    // The agent lets go of its directories a moment before its process is gone.
    wait::until("no process is left", SOON, || {
        let left = processes::processes_of(root);
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    });
}

fn states(solo: &Solo<'_>) -> Vec<(String, String)> {
    let all = solo.json(&["container", "ls", "--all"]);
    let text = |one: &Value, field: &str| one[field].as_str().unwrap_or_default().to_owned();
    let mut all: Vec<_> =
        all.as_array().into_iter().flatten().map(|one| (text(one, "name"), text(one, "state"))).collect();
    all.sort();
    all
}

#[test]
fn a_host_that_goes_down_stops_all_at_once_and_has_them_again_after_its_boot() {
    let host = Host::new("down");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let mut solo = Solo::start(&host, dir.path());
    let image = format!("{ADDRESS}/busybox:1");
    let shared = dir.path().join("shared");
    std::fs::create_dir(&shared).expect("the test's directory is writable");
    let mount = format!("{}:/shared", shared.display());
    let run = |name: &str, options: &[&str], script: &str| {
        let variable = format!("NAME={name}");
        let fixed = ["container", "run", "-d", "--name", name, "--env", &variable, "--env", "PEERS=3"];
        let rest = ["--volume", &mount, &image, "sh", "-c", script];
        solo.ctl(&[&fixed[..], options, &rest].concat());
    };
    let patient = "--stop-timeout=600";
    run("always", &["--restart", "always", patient], MEETS_OTHERS);
    run("signal", &["--restart", "unless-stopped", "--stop-signal", "USR1", patient], MEETS_OTHERS);
    run("failure", &["--restart", "on-failure", patient], MEETS_OTHERS);
    run("deaf", &["--restart", "always", "--stop-timeout=1"], "trap '' TERM; while true; do sleep 0.1; done");
    run("plain", &["--stop-signal", "KILL"], "sleep 1000");
    run("by-hand", &["--restart", "unless-stopped", "--stop-signal", "KILL"], "sleep 1000");
    solo.ctl(&["container", "stop", "by-hand"]);
    wait::until("they listen to signals", SOON, || {
        let ready = ["always", "signal", "failure"].map(|name| shared.join(format!("ready-{name}")).exists());
        if ready == [true; 3] { Ok(()) } else { Err(format!("{ready:?}")) }
    });

    shut_down(&host, dir.path());
    for asked in ["asked-term-always", "asked-usr1-signal", "asked-term-failure"] {
        assert!(shared.join(asked).exists(), "{asked}: each has its own stop signal");
    }

    solo.start_after_death();
    let wanted = [
        ("always", "running"),
        ("by-hand", "exited"),
        ("deaf", "running"),
        ("failure", "running"),
        ("plain", "exited"),
        ("signal", "running"),
    ];
    let wanted = wanted.map(|(name, state)| (name.to_owned(), state.to_owned()));
    wait::until("what has a policy runs again", SOON, || {
        let states = states(&solo);
        if states == wanted { Ok(()) } else { Err(format!("{states:?}")) }
    });

    // An agent that crashed has left its containers, and they are stopped all the same.
    solo.kill_agent();
    shut_down(&host, dir.path());
    shut_down(&host, dir.path());
    solo.start_after_death();
    wait::until("they run again", SOON, || {
        let states = states(&solo);
        if states == wanted { Ok(()) } else { Err(format!("{states:?}")) }
    });
    solo.ctl(&["container", "rm", "--force", "always", "signal", "failure", "deaf"]);
}
