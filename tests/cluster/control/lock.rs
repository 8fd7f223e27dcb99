//! Keys that are locked: on no disk, opened by the one who has the unlock key, and unlocked again.

use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;

use itest::controllers::Controllers;
use itest::host::Lan;
use itest::{programs, wait};

use crate::{SOON, scratch};

/// Whether a file below a directory holds this text.
fn holds(dir: &Path, text: &str) -> bool {
    std::fs::read_dir(dir).expect("it is there").flatten().any(|entry| match entry.path() {
        path if path.is_dir() => holds(&path, text),
        path => std::fs::read(path)
            .is_ok_and(|bytes| bytes.windows(text.len()).any(|window| window == text.as_bytes())),
    })
}

/// Brings a key to a controller that waits for one; answers its exit code and what was said.
fn unlock(group: &Controllers<'_>, place: usize, key: &str) -> (Option<i32>, String) {
    let data = group.data(place);
    wait::until("it waits for its key", SOON, || {
        if data.join("unlock.sock").exists() { Ok(()) } else { Err(format!("{place}")) }
    });
    let mut command = std::process::Command::new(programs::ours("controller"));
    command.args(["unlock", "--data-dir"]).arg(&data).stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the controller's program starts");
    writeln!(child.stdin.take().expect("a pipe"), "{key}").expect("it reads");
    let output = child.wait_with_output().expect("it was our child");
    (output.status.code(), programs::said(&output))
}

#[test]
fn locked_keys_are_on_no_disk_and_who_starts_a_controller_brings_the_one_that_opens_them() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(3);
    let mut group = Controllers::start(&hosts, dir.path());
    let files: Vec<_> = (0..3).map(|place| group.data(place).join("ca")).collect();
    let wait_for_change = |number: &str| {
        wait::until("all of them have followed", SOON, || {
            let followed = |dir: &std::path::PathBuf| {
                let text = std::fs::read_to_string(dir.join("lock")).unwrap_or_default();
                text == number && !dir.join("next.json").exists()
            };
            if files.iter().all(followed) { Ok(()) } else { Err(number.to_owned()) }
        });
    };
    let secret = std::fs::read_to_string(files[0].join("state.key")).expect("a controller has its keys");
    assert!(holds(&group.data(2), &secret));
    let first = group.ctl(&["cluster", "update", "--autolock"]).trim().to_owned();
    assert_eq!(group.ctl(&["cluster", "update", "--autolock"]).trim(), first);
    wait_for_change("1");
    assert!((0..3).all(|place| !holds(&group.data(place), &secret)), "a disk has the key");

    // One waits while the others go on.
    group.kill(1, "KILL");
    group.restart(1);
    let (code, said) = unlock(&group, 1, &format!("RDUL1-{}", "0".repeat(64)));
    assert!(code == Some(4) && said.contains("does not open"), "{code:?}: {said}");
    let (code, said) = unlock(&group, 1, "a word");
    assert!(code == Some(4) && said.contains("not an unlock key"), "{code:?}: {said}");
    assert_eq!(unlock(&group, 1, &first), (Some(0), String::new()));
    group.wait_for_voters(3);

    let second = group.ctl(&["cluster", "unlock-key", "--rotate"]).trim().to_owned();
    assert_eq!(group.ctl(&["cluster", "unlock-key"]).trim(), second);
    wait_for_change("2");
    (0..3).for_each(|place| group.kill(place, "KILL"));
    let recover = ["recover", "--data-dir", &group.data(0).display().to_string()];
    let output = programs::output(hosts[0].command(programs::ours("controller")).args(recover));
    let said = programs::said(&output);
    assert!(output.status.code() == Some(4) && said.contains("--unlock-key-file"), "{said}");
    (0..3).for_each(|place| group.restart(place));
    let (code, said) = unlock(&group, 0, &first);
    assert!(code == Some(4) && said.contains("does not open"), "{code:?}: {said}");
    for place in 0..3 {
        assert_eq!(unlock(&group, place, &second), (Some(0), String::new()));
    }
    group.wait_for_voters(3);

    group.ctl(&["cluster", "update", "--autolock=false"]);
    wait_for_change("3");
    (0..3).for_each(|place| group.kill(place, "KILL"));
    (0..3).for_each(|place| group.restart(place));
    group.wait_for_voters(3);
}
