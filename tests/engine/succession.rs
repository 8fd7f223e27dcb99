//! One verb right after another: each finds done what the one before it answered.

use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::{programs, suite};

use crate::scratch;

fn state(solo: &Solo<'_>) -> String {
    solo.json(&["inspect", "c"])[0]["state"]["status"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn every_verb_finds_done_what_the_last_one_answered() {
    let host = Host::new("next");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let solo = Solo::start(&host, dir.path());
    let image = format!("{ADDRESS}/busybox:1");
    let run = |options: &[&str], command: &[&str]| {
        solo.ctl(&[&["run", "-d", "--name", "c"], options, &[&image], command].concat());
    };
    let asleep = ["sleep", "1000"];
    for _ in 0..suite::sized(2, 8) {
        // What ends it, then a start.
        run(&["--restart", "always"], &asleep);
        for ends in
            [&[&["kill", "c"][..]][..], &[&["pause", "c"], &["kill", "c"]], &[&["stop", "-t", "0", "c"]]]
        {
            for verb in ends {
                solo.ctl(verb);
            }
            assert_eq!(state(&solo), "exited", "{ends:?}");
            solo.ctl(&["start", "c"]);
            assert_eq!(state(&solo), "running", "{ends:?}");
        }
        solo.ctl(&["restart", "-t", "0", "c"]);
        assert_eq!(state(&solo), "running");
        // What ends it, then its removal.
        solo.ctl(&["kill", "c"]);
        solo.ctl(&["rm", "c"]);
        run(&[], &["true"]);
        solo.ctl(&["wait", "c"]);
        solo.ctl(&["start", "c"]);
        solo.ctl(&["wait", "c"]);
        solo.ctl(&["rm", "c"]);
        // One that removes itself: its name is free, whoever ended it.
        run(&["--rm"], &asleep);
        solo.ctl(&["kill", "c"]);
        run(&["--rm"], &asleep);
        solo.ctl(&["stop", "-t", "0", "c"]);
        run(&["--rm"], &["true"]);
        // Gone or about to be: either is what was wanted.
        let removed = programs::said(&solo.try_ctl(&["rm", "--force", "c"]));
        assert!(!removed.contains("being"), "{removed}");
    }
}

/// A signal that ends it for good does so while it waits for its next start, too.
#[test]
fn a_container_that_keeps_failing_is_killed_between_two_starts() {
    let host = Host::new("between");
    let dir = scratch();
    let solo = Solo::start(&host, dir.path());
    solo.ctl(&["run", "-d", "--name", "c", "--restart", "always", "--env", "PORT=none", "roadstead/hello"]);
    itest::wait::closely("it waits for its next start", crate::SOON, || {
        let state = state(&solo);
        if state == "restarting" { Ok(()) } else { Err(state) }
    });
    solo.ctl(&["kill", "c"]);
    assert_eq!(state(&solo), "exited");
    solo.ctl(&["rm", "c"]);
}
