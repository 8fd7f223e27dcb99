//! Those that take turns with images, and how each says what it is to do.

use std::path::Path;
use std::time::Duration;

use itest::host::Host;
use itest::solo::Solo;

use crate::docker::Docker;
use crate::group::Group;
use crate::measure::{Samples, least_and_middle, ratio, shown};
use crate::podman::Podman;
use crate::shell::Shell;

/// How one side says each job; `{}` stands for the image, `$FILE` for its own archive.
#[derive(Debug, Clone, Copy)]
pub(super) struct Verbs {
    pub(super) pull: &'static str,
    pub(super) remove: &'static str,
    pub(super) save: &'static str,
    pub(super) load: &'static str,
    pub(super) tag: &'static str,
    pub(super) push: &'static str,
}

const OURS: Verbs = Verbs {
    pull: "image pull --quiet {}",
    remove: "image rm {}",
    save: "image save --output $FILE {}",
    load: "image load --quiet --input $FILE",
    tag: "image tag {}",
    push: "image push --quiet {}",
};
const CONTAINERD: Verbs = Verbs {
    pull: "images pull --plain-http {}",
    remove: "images rm --sync {}",
    save: "images export $FILE {}",
    load: "images import $FILE",
    tag: "images tag {}",
    push: "images push --plain-http {}",
};
const DOCKER: Verbs = Verbs {
    pull: "pull --quiet {}",
    remove: "rmi {}",
    save: "save --output $FILE {}",
    load: "load --quiet --input $FILE",
    tag: "tag {}",
    push: "push --quiet {}",
};
const PODMAN: Verbs = Verbs {
    pull: "pull --quiet --tls-verify=false {}",
    remove: "rmi {}",
    save: "save --quiet --output $FILE {}",
    load: "load --quiet --input $FILE",
    tag: "tag {}",
    push: "push --quiet --tls-verify=false {}",
};

/// One of them.
#[derive(Debug)]
pub(super) struct Side {
    name: &'static str,
    program: String,
    pub(super) verbs: Verbs,
    shell: Shell,
    group: Group,
}

impl Side {
    fn new(name: &'static str, program: String, verbs: Verbs, host: &Host, dir: &Path) -> Self {
        let group = Group::new(&name.replace(' ', "-"));
        let mut shell = Shell::start(host, &group);
        shell.run(&format!("FILE={}/{}.tar", dir.display(), name.replace(' ', "-")));
        Self { name, program, verbs, shell, group }
    }

    /// This `ctl` with that agent.
    pub(super) fn ours(name: &'static str, ctl: &Path, host: &Host, solo: &Solo<'_>, dir: &Path) -> Self {
        let ctl = format!("{} --agent-socket {}", ctl.display(), crate::socket(solo).display());
        let side = Self::new(name, ctl, OURS, host, dir);
        side.group.add(solo.agent_pid());
        side
    }

    /// Does it.
    pub(super) fn run(&mut self, verb: &str, image: &str) {
        let line = self.line(verb, image);
        self.shell.run(&line);
    }

    /// Removes its archive: podman writes into none that is there.
    pub(super) fn clear(&mut self) {
        self.shell.run("rm -f $FILE");
    }

    /// Does it, and answers by the clock and of the processors.
    pub(super) fn measure(&mut self, verb: &str, image: &str) -> (Duration, Duration) {
        let line = self.line(verb, image);
        let taken = self.shell.measure(&line, &self.group);
        (taken.wall, taken.cpu)
    }

    fn line(&self, verb: &str, image: &str) -> String {
        format!("{} {}", self.program, verb.replace("{}", image))
    }
}

/// All sides, ours first.
pub(super) fn all(
    dir: &Path,
    ours: &Host,
    theirs: &Host,
    solo: &Solo<'_>,
    docker: &Docker<'_>,
    podman: &Podman<'_>,
) -> Vec<Side> {
    let mut sides = vec![
        Side::ours("ctl", &crate::ctl(), ours, solo, dir),
        Side::new("docker", docker.line(""), DOCKER, theirs, dir),
        Side::new("containerd", docker.containerd_line(), CONTAINERD, theirs, dir),
        Side::new("podman", podman.program(), PODMAN, theirs, dir),
    ];
    docker.daemons().iter().for_each(|pid| sides[1].group.add(*pid));
    // The same containerd works for both, one after the other.
    let shared = sides[1].group.path();
    sides[2].group.count_also(&shared);
    sides
}

/// Prints what a job took of each side.
pub(super) fn print(what: &str, sides: &[Side], taken: &[Samples]) {
    println!("{what}");
    let of_wall = least_and_middle(&taken[0].wall);
    let of_cpu = least_and_middle(&taken[0].cpu);
    for (side, samples) in sides.iter().zip(taken) {
        let wall = least_and_middle(&samples.wall);
        let cpu = least_and_middle(&samples.cpu);
        println!(
            "  {:<12} least {:>12}   middle {:>12} {:>6.2}x   processors {:>12} {:>6.2}x",
            side.name,
            shown(wall.0),
            shown(wall.1),
            ratio(wall.1, of_wall.1),
            shown(cpu.1),
            ratio(cpu.1, of_cpu.1),
        );
    }
}
