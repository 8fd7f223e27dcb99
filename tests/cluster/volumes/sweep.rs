//! Holds a move before each program that its two agents run, and kills one party there or cuts its power.
//!
//! With `ROADSTEAD_SWEEP` every fault strikes at every step; otherwise a sample does.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use itest::{programs, wait};

use super::{App, TIMEOUT, on_disks};

/// Stands in front of the real program. Each call adds a line to `calls`, and the Nth waits while `hold-N` exists.
/// It ends with its agent, or it would keep the disk of a node without power mounted. In a sandbox it has no
/// parent, and can write only to a pipe.
const WRAPPER: &str = r#"#!/bin/sh
gate=/usr/local/src id="$node-$(date +%s%N) " parent=/proc/${PPID#0}
if [ -e $gate/calls ]; then
    printf '%s\n' "$id${0##*/} $*" >$gate/pipe
    until step=$(grep -n -F "$id" $gate/calls) || [ ! -e $parent ] || [ $((tries += 1)) = 500 ]; do sleep 0.01; done
fi
while [ -e "$gate/hold-${step%%:*}" ] && [ -e $parent ]; do sleep 0.05; done
[ -e $parent ] || exit 1
PATH=/usr/sbin:/usr/bin:/sbin:/bin exec "${0##*/}" "$@"
"#;

#[derive(Debug, Clone, Copy)]
enum Fault {
    KillSource,
    KillTarget,
    KillController,
    PowerOffSource,
    PowerOffTarget,
}

const FAULTS: [Fault; 5] = [
    Fault::KillSource,
    Fault::KillTarget,
    Fault::KillController,
    Fault::PowerOffSource,
    Fault::PowerOffTarget,
];

struct Sweep<'s, 'h> {
    app: &'s mut App<'h>,
    /// The directory through which the wrappers are steered.
    gate: PathBuf,
    writes: usize,
    acknowledged: Vec<usize>,
}

impl Sweep<'_, '_> {
    /// Until the node's next boot.
    fn wrap_programs(&self, node: usize) {
        let wrapper = WRAPPER.replacen('\n', &format!("\nnode=n{node}\n"), 1);
        let script = r#"mkdir -p "$1"; cd "$1"
            for name in btrfs mkfs.btrfs mkfs.xfs losetup rsync find; do printf %s "$0" >$name; chmod +x $name; done
            mount --bind . /usr/local/sbin; mount --bind .. /usr/local/src"#;
        let mut sh = self.app.cluster.nodes[node].command("sh");
        programs::succeed(sh.args(["-ec", script, &wrapper]).arg(self.gate.join(node.to_string())));
    }

    fn calls(&self) -> Vec<String> {
        let calls = fs::read_to_string(self.gate.join("calls")).expect("each move creates it");
        calls.lines().map(str::to_owned).collect()
    }

    /// Has the task write and sync a number, if it runs. Answers all that it has written.
    fn write(&mut self) -> Result<String, String> {
        self.writes += 1;
        let script = format!("echo {} >>/data/log; sync -f /data/log; cat /data/log", self.writes);
        let output = programs::output(self.app.command("exec app_db.1 sh -ec").arg(script));
        if !output.status.success() {
            return Err(programs::said(&output));
        }
        self.acknowledged.push(self.writes);
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Whether the volume has left this node, with all its files.
    fn has_left(&self, node: usize) -> bool {
        let node = &self.app.cluster.nodes[node];
        let dir = node.data().join("volumes/all/app_data");
        !programs::output(node.command("test").arg("-e").arg(dir)).status.success()
    }

    fn strike(&mut self, fault: Fault, source: usize) {
        let number =
            if matches!(fault, Fault::KillSource | Fault::PowerOffSource) { source } else { 1 - source };
        let node = &mut self.app.cluster.nodes[number];
        match fault {
            Fault::KillController => {
                self.app.cluster.controllers.kill(0, "KILL");
                self.app.cluster.controllers.restart_and_wait(0);
            }
            Fault::KillSource | Fault::KillTarget => {
                node.kill_agent();
                node.start_agent();
            }
            Fault::PowerOffSource | Fault::PowerOffTarget => {
                node.power_off(self.app.lan);
                node.power_on(self.app.lan);
                self.wrap_programs(number);
            }
        }
    }

    /// Moves the volume to the other node. Answers whether the move had so many steps, so that the fault has struck.
    fn move_with(&mut self, fault: Fault, step: usize) -> bool {
        self.app.cluster.wait_for_nodes(2);
        let source = self.app.holder("app_data");
        let hold = self.gate.join(format!("hold-{step}"));
        fs::write(self.gate.join("calls"), "").expect("/tmp is writable");
        fs::write(&hold, "").expect("/tmp is writable");
        self.app.ctl(&format!("volume move -d app_data --to n{}", 1 - source));
        let held = wait::closely("the move is held, or over", TIMEOUT, || match self.calls().get(step - 1) {
            Some(call) => Ok(Some(call.clone())),
            None if self.has_left(source) => Ok(None),
            None => Err(self.app.volume("app_data").to_string()),
        });
        if let Some(call) = &held {
            eprintln!("{fault:?} at step {step} of a move from n{source}: {call:.100}");
            // It fails if the task is stopped by now.
            let _ = self.write();
            self.strike(fault, source);
        }
        fs::remove_file(hold).expect("nobody else removes it");
        wait::until("it has moved", TIMEOUT, || {
            self.has_left(source).then_some(()).ok_or_else(|| self.app.volume("app_data").to_string())
        });
        let log = wait::until("the task takes writes", TIMEOUT, || self.write());
        assert_eq!(self.app.runs_on("app_db"), format!("n{}", 1 - source));
        for number in &self.acknowledged {
            assert!(log.lines().any(|line| line == number.to_string()), "write {number} is lost");
        }
        self.app.sh("app_db.1", "md5sum -c /data/sum");
        held.is_some()
    }
}

/// Appends what wrappers write to `pipe` to `calls`, until the test ends.
fn record_calls(gate: &Path) {
    fs::create_dir_all(gate).expect("/tmp is writable");
    nix::unistd::mkfifo(&gate.join("pipe"), nix::sys::stat::Mode::S_IRWXU).expect("/tmp is writable");
    let pipe = fs::File::options().read(true).write(true).open(gate.join("pipe")).expect("it exists");
    let calls = gate.join("calls");
    std::thread::spawn(move || {
        BufReader::new(pipe).lines().try_for_each(|line| {
            fs::File::options().append(true).open(&calls)?.write_all((line? + "\n").as_bytes())
        })
    });
}

fn sweep(volume: &str) {
    on_disks(2, |app| {
        app.deploy(&format!(
            "services: {{db: {{<<: *task, restart: always, volumes: ['data:/data']}}}}\nvolumes: {{data: {volume}}}"
        ));
        app.sh(
            "app_db.1",
            "head -c 1000000 /dev/urandom >/data/big; md5sum /data/big >/data/sum; sync -f /data",
        );
        let gate = app.root().join("gate");
        record_calls(&gate);
        let mut sweep = Sweep { app, gate, writes: 0, acknowledged: Vec::new() };
        (0..2).for_each(|node| sweep.wrap_programs(node));
        if std::env::var_os("ROADSTEAD_SWEEP").is_some() {
            for fault in FAULTS {
                let steps = (1..usize::MAX).take_while(|step| sweep.move_with(fault, *step)).count();
                assert!(steps >= FAULTS.len(), "a move has only {steps} steps");
            }
            return;
        }
        // A move that is never held counts the steps.
        sweep.move_with(Fault::KillSource, usize::MAX);
        let steps = sweep.calls().len();
        assert!(steps >= FAULTS.len(), "a move has only {steps} steps");
        for (index, fault) in FAULTS.into_iter().enumerate() {
            let mut step = steps * (index + 1) / FAULTS.len();
            // How many passes a move takes depends on the machine's load.
            while !sweep.move_with(fault, step) {
                step = sweep.calls().len();
            }
        }
    });
}

#[test]
fn a_directory_keeps_every_write_at_whatever_step_a_party_dies() {
    sweep("{driver: cluster}");
}

#[test]
fn an_image_keeps_every_write_at_whatever_step_a_party_dies() {
    sweep("{driver: cluster, driver_opts: {size: 256m}}");
}

#[test]
fn an_image_with_xfs_keeps_every_write_at_whatever_step_a_party_dies() {
    sweep("{driver: cluster, driver_opts: {size: 512m}}");
}
