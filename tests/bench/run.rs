//! One throw-away container that does nothing, from the command to its end, by every
//! side in turn: the clock, the processors, the system calls.

use std::path::Path;
use std::time::Duration;

use itest::calls::{self, Attached, Calls};
use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;

use crate::before::Before;
use crate::docker::{self, Docker};
use crate::floor::Floor;
use crate::group::Group;
use crate::measure::{self, Samples};
use crate::podman::Podman;
use crate::runc::Runc;
use crate::shell::Shell;

/// Turns of each side.
const TIMES: usize = 30;
/// Turns beside an earlier build, which differs by a few percent.
const TIMES_BESIDE_BEFORE: usize = 200;
/// Lives under strace.
const TRACED: u64 = 10;

/// One of those that take turns.
struct Side {
    name: &'static str,
    line: String,
    group: Group,
    shell: Shell,
    samples: Samples,
    /// Daemons whose system calls count, beside those of the command; none means that the command is all.
    daemons: Vec<u32>,
}

impl Side {
    fn new(name: &'static str, line: String, host: &Host, group: Group, daemons: Vec<u32>) -> Self {
        for pid in &daemons {
            group.add(*pid);
        }
        let mut side = Self {
            name,
            line,
            shell: Shell::start(host, &group),
            group,
            samples: Samples::default(),
            daemons,
        };
        // The first fetches the image or fills caches.
        for _ in 0..3 {
            side.shell.run(&side.line);
        }
        side
    }

    /// This `ctl` with that agent.
    fn ours(name: &'static str, ctl: &Path, host: &Host, solo: &Solo<'_>) -> Self {
        let line = format!(
            "{} --agent-socket {} container run --rm {ADDRESS}/{} true",
            ctl.display(),
            crate::socket(solo).display(),
            crate::IMAGE
        );
        let mut group = Group::new(&name.replace(' ', "-"));
        group.count_also(&format!("/roadstead/{}", itest::inventory::cgroups(solo.root()).instance));
        Self::new(name, line, host, group, vec![solo.agent_pid(), solo.keeper_pid()])
    }

    /// Docker's client with that agent. A process is in one group only, so the agent is in that of [`Side::ours`].
    fn on_our_socket(name: &'static str, arguments: &str, host: &Host, solo: &Solo<'_>) -> Self {
        let socket = crate::socket(solo).with_file_name("docker.sock");
        let line = format!("{} --host unix://{} {arguments}", docker::program("docker"), socket.display());
        Self::new(name, line, host, Group::new(&name.replace(' ', "-")), Vec::new())
    }

    fn turn(&mut self) {
        let line = self.line.clone();
        let taken = self.shell.measure(&line, &self.group);
        self.samples.wall.push(taken.wall);
        self.samples.cpu.push(taken.cpu);
    }

    /// System calls of one life: of the whole command, or of the daemons alone.
    fn count(&mut self, dir: &Path) -> (Calls, u64) {
        if self.daemons.is_empty() {
            return (calls::of_line(dir, &self.line), 1);
        }
        let attached = Attached::to(dir, &self.daemons);
        for _ in 0..TRACED {
            let line = self.line.clone();
            self.shell.run(&line);
        }
        std::thread::sleep(Duration::from_millis(200));
        (attached.end(), TRACED)
    }
}

/// What is compared.
pub(crate) struct Sides<'a> {
    pub(crate) dir: &'a Path,
    pub(crate) ours: &'a Host,
    pub(crate) theirs: &'a Host,
    pub(crate) solo: &'a Solo<'a>,
    pub(crate) docker: &'a Docker<'a>,
    pub(crate) podman: &'a Podman<'a>,
    pub(crate) runc: &'a Runc,
    pub(crate) floor: &'a Floor,
}

/// Measures and prints. An earlier build takes the place of the peers.
pub(crate) fn print(sides: &Sides<'_>) {
    let Sides { dir, ours, theirs, .. } = *sides;
    let own = Side::ours("ctl container run --rm", &crate::ctl(), ours, sides.solo);
    let run = format!("run --rm {ADDRESS}/{} true", crate::IMAGE);
    let client = Side::on_our_socket("docker run on ours", &run, ours, sides.solo);
    let client_alone = Side::on_our_socket("docker ps on ours", "ps --quiet", ours, sides.solo);
    // Not the peers' host, where Docker's firewall rules would slow it.
    let host = Host::new("before");
    if let Some(before) = Before::start(&host, &dir.join("solo-before"), &crate::NETWORK_POOL) {
        let _registry = Registry::start(&host, dir);
        let earlier = Side::ours("ctl before", &before.ctl, &host, &before.solo);
        let earlier_client = Side::on_our_socket("docker run before", &run, &host, &before.solo);
        return compare(dir, &mut [own, earlier, client, earlier_client, client_alone], TIMES_BESIDE_BEFORE);
    }
    let podmans = Group::new("podman");
    let podman = sides.podman.line(&podmans);
    let mut dockers = Group::new("docker");
    dockers.count_also("/docker");
    let docker = sides.docker.line(&format!("run --rm {} true", crate::IMAGE));
    let floor = sides.floor.line(&sides.runc.layer());
    let mut all = [
        own,
        client,
        client_alone,
        Side::new("bare system calls", floor, theirs, Group::new("floor"), Vec::new()),
        Side::new("runc run", sides.runc.line(), theirs, Group::new("runc"), Vec::new()),
        Side::new("docker run --rm", docker, theirs, dockers, sides.docker.daemons()),
        Side::new("podman run --rm", podman, theirs, podmans, Vec::new()),
    ];
    compare(dir, &mut all, TIMES);
}

fn compare(dir: &Path, all: &mut [Side], times: usize) {
    for _ in 0..times {
        all.iter_mut().for_each(Side::turn);
    }
    measure::head_of_sides();
    let reference = all[0].samples.clone();
    for side in all {
        let (counted, lives) = side.count(dir);
        measure::print_side(side.name, &side.samples, &reference, &counted, lives);
    }
}
