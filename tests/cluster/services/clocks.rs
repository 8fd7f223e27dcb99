//! A host whose clock is wrong: people are told, and once it is right, so is everything else.

use std::path::Path;

use itest::controllers::Controllers;
use itest::host::Lan;
use itest::node::Node;
use itest::{programs, wait};

/// Starts a node that believes what `clock` says of the time, such as "-5h".
fn start_with_clock<'h>(node: Node<'h>, clock: &Path) -> Node<'h> {
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    node.with_flags(&["--network-pool", "0"])
        .with_env("LD_PRELOAD", library)
        .with_env("FAKETIME_TIMESTAMP_FILE", clock)
        .with_env("FAKETIME_NO_CACHE", "1")
        .with_env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
        .start()
}

#[test]
fn a_wrong_clock_is_told_and_a_corrected_one_heals_by_itself() {
    programs::need("faketime", "faketime");
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let controller = Controllers::start(&hosts[..1], dir.path());
    let clock = dir.path().join("clock");
    let set = |to: &str| std::fs::write(&clock, to).expect("the test's directory is writable");
    let shows = |what: &str, words: &str| {
        wait::until(what, crate::SOON, || {
            let nodes = controller.ctl(&["node", "ls"]);
            if nodes.contains(words) { Ok(()) } else { Err(nodes) }
        });
    };
    set("-5h");
    let mut node = start_with_clock(Node::new(&controller, &hosts[1], "n1"), &clock);
    shows("a host joins whose clock is behind", "ready (its clock is 5 h behind)");
    set("+20h");
    shows("its clock was set", "ready (its clock is 20 h ahead)");
    set("+0");
    shows("its clock is right", "ready  ");
    set("-3d");
    shows("a session goes on whatever the clock says", "ready (its clock is 72 h behind)");
    node.stop();

    node.start_agent();
    node.wait_for_log("clock");
    shows("it cannot connect", "down");
    set("+0");
    shows("it is back", "ready  ");
}
