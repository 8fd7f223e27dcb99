//! Images of real size on their way: pulled and unpacked from a registry on loopback, pulled again after one layer
//! changed, saved, loaded and pushed, by every side in turn.
//!
//! `ROADSTEAD_BEFORE` names a folder with an earlier `agent` and `ctl`, which then take the place of the peers.

use std::path::Path;
use std::time::Duration;

use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;

use self::side::Side;
use crate::before::Before;
use crate::docker::Docker;
use crate::measure::Samples;
use crate::podman::Podman;

mod payload;
mod side;

/// Bytes of the files of an image.
const SIZE: u64 = 1 << 30;
/// Layers of the one with many.
const MANY: usize = 20;
/// Turns of each side; some take half a minute for one.
const TURNS: usize = 3;

/// Measures and prints.
pub(crate) fn print(dir: &Path, ours: &Host, theirs: &Host, docker: &Docker<'_>, podman: &Podman<'_>) {
    let solo = Solo::start(ours, &dir.join("images"));
    fill(dir, &solo);
    // The same files, where the others reach them.
    let _registry = Registry::start(theirs, dir);
    let earlier = Before::start(theirs, &dir.join("before"), &[]);
    let mut sides = match &earlier {
        Some(earlier) => vec![
            Side::ours("ctl", &crate::ctl(), ours, &solo, dir),
            Side::ours("ctl before", &earlier.ctl, theirs, &earlier.solo, dir),
        ],
        None => side::all(dir, ours, theirs, &solo, docker, podman),
    };
    println!("images of {} MiB; ratios to the first row of each job", SIZE >> 20);
    for (what, image) in [("pull 1 layer", "one:1"), ("pull 20 layers", "many:1")] {
        pulls(what, &mut sides, &named(image));
    }
    let before = named("many:1");
    let after = named("many:2");
    sides.iter_mut().for_each(|side| side.run(side.verbs.pull, &before));
    pulls("pull after 1 of 20 layers changed", &mut sides, &after);
    let saved = turns(&mut sides, |side| {
        side.clear();
        side.measure(side.verbs.save, &before)
    });
    side::print("save", &sides, &saved);
    sides.iter_mut().for_each(|side| side.run(side.verbs.remove, &before));
    let loaded = turns(&mut sides, |side| {
        let taken = side.measure(side.verbs.load, &before);
        side.run(side.verbs.remove, &before);
        taken
    });
    side::print("load", &sides, &loaded);
    sides.iter_mut().for_each(|side| side.run(side.verbs.load, &before));
    let mut copies = (0..).map(|number| named(&format!("copy-{number}:1")));
    let pushed = turns(&mut sides, |side| {
        let copy = copies.next().unwrap_or_default();
        side.run(side.verbs.tag, &format!("{before} {copy}"));
        side.measure(side.verbs.push, &copy)
    });
    side::print("push", &sides, &pushed);
    let peak = std::fs::read_to_string(format!("/proc/{}/status", solo.agent_pid())).unwrap_or_default();
    let peak = peak.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("unknown");
    println!("most memory of the agent: {}", peak.trim());
}

fn pulls(what: &str, sides: &mut [Side], image: &str) {
    let taken = turns(sides, |side| {
        let taken = side.measure(side.verbs.pull, image);
        side.run(side.verbs.remove, image);
        taken
    });
    side::print(what, sides, &taken);
}

/// Every side does it, as often as there are turns.
fn turns(sides: &mut [Side], mut job: impl FnMut(&mut Side) -> (Duration, Duration)) -> Vec<Samples> {
    let mut taken = vec![Samples::default(); sides.len()];
    for _ in 0..itest::suite::setting("ROADSTEAD_BENCH_TURNS", TURNS) {
        for (side, samples) in sides.iter_mut().zip(&mut taken) {
            let (wall, cpu) = job(side);
            samples.wall.push(wall);
            samples.cpu.push(cpu);
        }
    }
    taken
}

fn named(image: &str) -> String {
    format!("{ADDRESS}/{image}")
}

/// Makes the images and pushes them.
fn fill(dir: &Path, solo: &Solo<'_>) {
    let one = payload::layers(1, SIZE);
    let mut before = payload::layers(MANY + 1, SIZE + SIZE / MANY as u64);
    let changed = before.split_off(MANY);
    let after = [&before[..MANY - 1], &changed].concat();
    for (image, layers) in [("one:1", &one), ("many:1", &before), ("many:2", &after)] {
        let name = named(image);
        let archive = payload::archive(dir, &name, layers);
        solo.ctl(&["image", "load", "--quiet", "--input", &archive.display().to_string()]);
        solo.ctl(&["image", "push", "--quiet", &name]);
        solo.ctl(&["image", "rm", &name]);
        std::fs::remove_file(archive).expect("it was just made");
    }
}
