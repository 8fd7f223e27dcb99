//! Hooks of devices: programs of the host that a vendor's specification names, in the form that `nvidia-ctk cdi generate`
//! writes. `hook.sh` is the vendor's.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::wait;

use super::Bench;
use crate::scratch;

/// The hooks of each device.
const DEVICES: [(&str, &[&[&str]]); 7] = [
    (
        "0",
        &[
            &["create-symlinks", "--link", "libvendor.so.1::/usr/libvendor.so"],
            &["update-ldcache", "--folder", "/usr/lib/vendor"],
            &["disable-device-node-modification"],
        ],
    ),
    ("look", &[&["look"]]),
    ("host", &[&["give-away"]]),
    ("wait", &[&["wait"]]),
    ("hang", &[&["hang"]]),
    ("broken", &[&["update-ldcache", "--folder", "/usr/lib"], &["reset"], &["hang"]]),
    ("missing", &[]),
];

/// A vendor's specification and its hook; answers the directory of specifications.
fn install(root: &Path) -> (PathBuf, PathBuf) {
    let vendor = root.join("vendor");
    let specifications = root.join("cdi");
    for dir in [root, &vendor, &specifications] {
        fs::create_dir_all(dir).expect("a directory");
        // Hooks are executed by the containers' own users.
        fs::set_permissions(dir, fs::Permissions::from_mode(0o755)).expect("readable");
    }
    let program = vendor.join("vendor-cdi-hook");
    fs::write(&program, include_str!("hook.sh")).expect("a file");
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("executable");
    let hook = |(device, words): (&str, &&[&str])| {
        let args: Vec<&str> = std::iter::once("vendor-cdi-hook").chain(words.iter().copied()).collect();
        serde_json::json!({
            "hookName": "createContainer", "path": program, "args": args, "env": ["PATH=/usr/bin:/bin", "VENDOR_DEBUG=false"],
            "timeout": if device == "hang" { 1 } else { 3600 },
        })
    };
    let device = |(name, hooks): (&str, &[&[&str]])| {
        let mut hooks: Vec<_> = hooks.iter().map(|words| hook((name, words))).collect();
        if name == "missing" {
            hooks.push(serde_json::json!({ "hookName": "createContainer", "path": "/usr/bin/no-such-hook" }));
        }
        serde_json::json!({ "name": name, "containerEdits": { "hooks": hooks } })
    };
    let devices: Vec<_> = DEVICES.into_iter().map(device).collect();
    let file = serde_json::json!({ "cdiVersion": "0.5.0", "kind": "vendor.com/gpu", "devices": devices });
    fs::write(specifications.join("vendor.json"), file.to_string()).expect("a file");
    (specifications, vendor)
}

#[test]
fn hooks_of_devices_prepare_a_container_and_nothing_else() {
    let host = Host::new("flags-h");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let (specifications, vendor) = install(dir.path());
    let solo =
        Solo::start_with(&host, dir.path(), &["--cdi-spec-dir", &specifications.display().to_string()]);
    let bench = Bench { solo, image: format!("{ADDRESS}/busybox:1") };
    they_change_the_containers_files(&bench);
    they_see_what_they_are_promised(&bench);
    what_goes_wrong_is_told_and_leaves_nothing(&bench);
    an_image_cannot_lead_them_out(&bench, &vendor);
    others_are_served_meanwhile(&bench, &vendor);
    one_is_given_up_with_the_agent(bench, &vendor);
}

fn they_change_the_containers_files(bench: &Bench<'_>) {
    let script = "readlink /usr/libvendor.so; cat /etc/vendor.cache /proc/version; stat -c %u /etc/vendor.cache; \
                  ls / | grep -c -e bundle -e config.json; ls /mnt 2>/dev/null; true";
    let expected = "libvendor.so.1\n/usr/lib/vendor\nModifyDeviceFiles: 0\n0\n0\n";
    for options in [&[][..], &["--privileged"], &["--userns", "host"], &["--read-only"]] {
        let out = bench.sh(&[&["--device", "vendor.com/gpu=0"], options].concat(), script);
        assert_eq!(out, expected, "{options:?}");
    }
    assert_eq!(
        bench.sh(&["--read-only", "--device", "vendor.com/gpu=0"], "touch /x 2>/dev/null; echo $?"),
        "1\n"
    );
    // At each start anew, and only where it is asked for.
    assert!(bench.sh(&[], "ls /etc/vendor.cache 2>&1; true").contains("No such file"));
}

fn they_see_what_they_are_promised(bench: &Bench<'_>) {
    let id = bench.start(&["--name", "seen", "--device", "vendor.com/gpu=look"]);
    let seen = bench.solo.ctl(&["exec", "seen", "cat", "/seen"]);
    let line =
        |name: &str| seen.lines().find_map(|line| line.strip_prefix(name)).expect(name).trim().to_owned();
    let state: serde_json::Value = serde_json::from_str(&line("state")).expect("it is JSON");
    assert_eq!(
        (state["id"].as_str(), state["status"].as_str()),
        (Some(id.as_str()), Some("creating")),
        "{state}"
    );
    assert_eq!(line("user"), "0");
    assert_eq!(line("environment"), "PATH=/usr/bin:/bin VENDOR_DEBUG=false");
    // Its pipes, and what a shell opens itself: the script, where it writes to, and the directory it lists.
    let is_its_own =
        |open: &str| ["pipe:", "/mnt/rootfs/seen", "/proc/"].iter().any(|known| open.starts_with(known));
    let descriptors = line("descriptors");
    let leaked: Vec<_> = descriptors
        .split(' ')
        .filter(|open| !is_its_own(open) && !open.ends_with("vendor-cdi-hook"))
        .collect();
    assert!(leaked.is_empty(), "{leaked:?}");
    let processes = bench.solo.ctl(&["top", "seen"]);
    assert_eq!(processes.lines().count(), 2, "a hook left something running: {processes}");
    // Whoever looks into a hook sees the host's files.
    let said = bench.refused(&["--pid", "container:seen", "--device", "vendor.com/gpu=0"]);
    assert!(said.contains("processes of another container"), "{said}");
    bench.solo.ctl(&["container", "rm", "-f", "seen"]);
}

fn what_goes_wrong_is_told_and_leaves_nothing(bench: &Bench<'_>) {
    for (device, reason) in [
        ("broken", "no card answers to reset"),
        ("missing", "/usr/bin/no-such-hook"),
        ("hang", "longer than its timeout"),
        ("host", "/given"),
    ] {
        let said = bench.refused(&["--device", &format!("vendor.com/gpu={device}")]);
        assert!(said.contains(reason), "{device}: {said}");
    }
    assert_eq!(bench.solo.ctl(&["ps", "-aq"]), "", "nothing of them is left");
}

/// A link of the image is followed among the host's files, where the hook itself looks.
fn an_image_cannot_lead_them_out(bench: &Bench<'_>, vendor: &Path) {
    let canary = vendor.join("canary");
    fs::write(&canary, "alive").expect("a file");
    fs::set_permissions(&canary, fs::Permissions::from_mode(0o666)).expect("everybody may write it");
    let script = format!("ln -s {} /etc/vendor.cache", canary.display());
    bench.solo.ctl(&["run", "--name", "linked", &bench.image, "sh", "-c", &script]);
    bench.solo.ctl(&["container", "commit", "linked", "linked:1"]);
    bench.solo.ctl(&["container", "rm", "linked"]);
    for users in ["", "host"] {
        let line = ["run", "--rm", "--userns", users, "--device", "vendor.com/gpu=0", "linked:1", "true"];
        let (code, said) = bench.solo.refused(&line);
        assert!(code == 125 && said.contains("Read-only file system"), "{code}: {said}");
    }
    assert_eq!(fs::read_to_string(&canary).expect("it is there"), "alive");
}

/// Starts a container whose hook waits for a file, and answers when it does.
fn start_waiting(bench: &Bench<'_>, vendor: &Path) -> std::process::Child {
    let line = ["run", "--rm", "--device", "vendor.com/gpu=wait", &bench.image, "echo", "after"];
    let waiting = bench.solo.command(&line).stdout(std::process::Stdio::piped()).spawn().expect("ctl starts");
    wait::closely("the hook runs", wait::SOON, || {
        is_running(vendor).then_some(()).ok_or_else(|| "it does not".to_owned())
    });
    waiting
}

fn is_running(vendor: &Path) -> bool {
    let program = format!("{}/vendor-cdi-hook wait", vendor.display());
    Command::new("pgrep").args(["-f", &program]).output().is_ok_and(|found| found.status.success())
}

fn others_are_served_meanwhile(bench: &Bench<'_>, vendor: &Path) {
    let waiting = start_waiting(bench, vendor);
    assert_eq!(bench.sh(&[], "echo before"), "before\n");
    fs::write(vendor.join("go"), "").expect("a file");
    let output = waiting.wait_with_output().expect("it ends");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "after\n");
    fs::remove_file(vendor.join("go")).expect("it is there");
}

fn one_is_given_up_with_the_agent(mut bench: Bench<'_>, vendor: &Path) {
    let mut waiting = start_waiting(&bench, vendor);
    bench.solo.kill_agent();
    assert!(!waiting.wait().expect("it ends").success());
    // After 45 s the runtime would end the hook anyway.
    wait::until("the hook is ended", std::time::Duration::from_secs(40), || {
        if is_running(vendor) { Err("it runs".to_owned()) } else { Ok(()) }
    });
    bench.solo.start_again();
    // It is there as one that was never started.
    let left = bench.solo.json(&["ps", "-a"]);
    assert_eq!(
        (left.as_array().map(Vec::len), left[0]["status"].as_str()),
        (Some(1), Some("Created")),
        "{left}"
    );
    bench.solo.ctl(&["container", "rm", left[0]["id"].as_str().expect("an id")]);
    assert_eq!(bench.sh(&[], "echo still"), "still\n");
}
