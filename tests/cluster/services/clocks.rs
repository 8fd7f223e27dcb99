//! A host whose clock is wrong: people are told, and once it is right, so is everything else.

use std::path::Path;
use std::process::Child;

use itest::host::Lan;
use itest::{node, programs, wait};

use crate::two_nodes::Controller;

/// Starts an agent that believes what `clock` says of the time, such as "-5h".
fn agent(host: &itest::host::Host, root: &Path, controller: &str, clock: &Path) -> Child {
    let listen = format!("{}:7444", host.address());
    let mut command = node::command(host, root, "n1", controller, &listen, &["--network-pool", "0"]);
    let architecture = std::env::consts::ARCH;
    let library = format!("/usr/lib/{architecture}-linux-gnu/faketime/libfaketimeMT.so.1");
    command.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", clock);
    command.env("FAKETIME_NO_CACHE", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    command.spawn().expect("nsenter starts")
}

#[test]
fn a_wrong_clock_is_told_and_a_corrected_one_heals_by_itself() {
    programs::need("faketime", "faketime");
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = super::hosts(&lan, 2);
    let address = format!("{}:7443", hosts[0].address());
    let controller = Controller::start(&hosts[0], dir.path(), &address);
    let clock = dir.path().join("clock");
    let set = |to: &str| std::fs::write(&clock, to).expect("the test's directory is writable");
    let shows = |what: &str, words: &str| {
        wait::until(what, crate::SOON, || {
            let nodes = controller.ctl(&["node", "ls"]);
            if nodes.contains(words) { Ok(()) } else { Err(nodes) }
        });
    };
    set("-5h");
    let mut first = agent(&hosts[1], dir.path(), &address, &clock);
    shows("a host joins whose clock is behind", "ready (its clock is 5 h behind)");
    set("+20h");
    shows("its clock was set", "ready (its clock is 20 h ahead)");
    set("+0");
    shows("its clock is right", "ready  ");
    set("-3d");
    shows("a session goes on whatever the clock says", "ready (its clock is 72 h behind)");
    drop(first.stdin.take());
    first.wait().expect("it was our child");

    let mut second = agent(&hosts[1], dir.path(), &address, &clock);
    let log = dir.path().join("n1/agent.log");
    wait::until("it says why it does not connect", crate::SOON, || {
        let said = std::fs::read_to_string(&log).map_err(|error| error.to_string())?;
        if said.contains("clock") { Ok(()) } else { Err(said) }
    });
    shows("it cannot connect", "down");
    set("+0");
    shows("it is back", "ready  ");
    drop(second.stdin.take());
    second.wait().expect("it was our child");
}
