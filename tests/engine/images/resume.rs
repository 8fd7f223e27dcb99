//! Downloads that are interrupted, and what the next one costs.

use itest::host::Host;
use itest::image::{Tree, digest};
use itest::registry::Registry;
use itest::relay::Relay;
use itest::solo::Solo;
use itest::wait;

use crate::{SOON, scratch};

/// Bytes of the layer, which do not compress.
const SIZE: usize = 96 << 20;

fn noise() -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let words = std::iter::repeat_with(|| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    });
    words.take(SIZE / 8).flat_map(u64::to_le_bytes).collect()
}

#[test]
fn after_kill_9_in_the_middle_of_a_layer_the_registry_sends_the_rest_of_it() {
    let host = Host::new("imgk");
    let dir = scratch();
    let registry = Registry::start(&host, dir.path());
    let mut tree = Tree::default();
    tree.file("big", 0o644, &noise());
    let image = tree.image(&["/x"]);
    registry.push("big", "1", &image);
    let relay = Relay::between(&host, "127.0.0.1:5001", "127.0.0.1:5000");
    let mut solo = Solo::start(&host, dir.path());
    relay.hold_after(SIZE as u64 * 3 / 4);
    let mut pulling = solo.command(&["image", "pull", "--quiet", "localhost:5001/big:1"]);
    let mut pulling = pulling.stderr(std::process::Stdio::null()).spawn().expect("ctl starts");
    let rest = dir.path().join("data/agent/content/partial").join(digest(&image.layer));
    let half = SIZE as u64 / 2;
    let kept = wait::closely("half of the layer is on the disk", SOON, || {
        let here = std::fs::metadata(&rest).map_or(0, |rest| rest.len());
        if here >= half { Ok(here) } else { Err(format!("{here} of {SIZE} bytes")) }
    });
    // The record of the pull is synced half a second later, or with the record of a new container.
    solo.ctl(&["container", "create", "roadstead/hello"]);
    solo.kill_agent();
    assert!(!pulling.wait().expect("it is our child").success());
    relay.hold_after(u64::MAX);
    solo.start_again();
    let before = relay.passed();
    solo.ctl(&["image", "pull", "--quiet", "localhost:5001/big:1"]);
    let again = relay.passed() - before;
    let missing = image.layer.len() as u64 - kept;
    // Beside the layer there are documents and heads.
    assert!(again <= missing + (64 << 10), "{again} bytes for {missing} that were missing");
    assert!(solo.ctl(&["image", "ls"]).contains("localhost:5001/big:1"));
}
