//! The drill: an operator gives commands in a random order, among faults, while clients write. It judges from outside only.
//!
//! `ROADSTEAD_SEED` chooses the steps, `ROADSTEAD_DRILL_STEPS` their number, and `ROADSTEAD_DRILL_ONLY` their kinds, by
//! name and with commas. A failure prints what was done as a script.

mod client;
mod coverage;
mod faults;
mod files;
mod judge;
mod losses;
mod recoveries;
mod steps;
mod surroundings;

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use itest::disk::Disk;
use itest::rng::Rng;
use itest::{programs, suite};
use serde_json::Value;

use self::client::Rows;
use self::steps::{Effect, STEPS};
use super::App;
use crate::app::on_sized_disks;

const NODES: usize = 3;
const DISK_MIB: u64 = 16 << 10;
const STACKS: [&str; 2] = ["shop", "blog"];
/// The exit code of `timeout`.
const TIMED_OUT: i32 = 124;

/// What the drill knows of the data of one volume's name.
#[derive(Debug, Clone, Default)]
struct Data {
    /// Acknowledged, and not given up since.
    rows: Rows,
    /// Those of them that its latest backup has.
    backed_up: Rows,
    /// Its disk was lost: what the best remedy brings back.
    recoverable: Option<Rows>,
}

/// A backup that a command has reported.
#[derive(Debug, Clone)]
struct Backup {
    volume: String,
    id: String,
    repository: Value,
    rows: Rows,
}

struct Drill<'a, 'h> {
    app: &'a mut App<'h>,
    /// By node.
    disks: &'a [Disk],
    rng: Rng,
    script: Vec<String>,
    /// By volume.
    data: BTreeMap<String, Data>,
    /// The volume of each deployed stack.
    mounts: BTreeMap<&'static str, String>,
    backups: Vec<Backup>,
    /// Files of `ctl cluster backup`, each with the nodes that have joined since.
    states: Vec<(String, BTreeSet<usize>)>,
    fault: Option<faults::Fault>,
    job: Option<surroundings::JobRuns>,
    /// Nothing was done since the last judgement.
    is_settled: bool,
}

#[test]
fn no_command_loses_data() {
    on_sized_disks(NODES, DISK_MIB, |app, disks| {
        let mut drill = Drill {
            app,
            disks,
            rng: Rng::new(suite::seed()),
            script: Vec::new(),
            data: BTreeMap::new(),
            mounts: BTreeMap::new(),
            backups: Vec::new(),
            states: Vec::new(),
            fault: None,
            job: None,
            is_settled: false,
        };
        drill.set_up();
        let only = suite::setting("ROADSTEAD_DRILL_ONLY", String::new());
        let chosen =
            STEPS.iter().filter(|step| only.is_empty() || only.split(',').any(|name| name == step.name));
        let deck: Vec<_> = chosen.flat_map(|step| std::iter::repeat_n(step, step.weight)).collect();
        let mut order = Rng::new(drill.rng.number());
        for number in 1..=suite::setting("ROADSTEAD_DRILL_STEPS", suite::sized(10, 80)) {
            // Each step has numbers of its own, so a seed gives the same steps however the earlier ones went.
            let step = *order.pick(&deck);
            drill.rng = Rng::new(order.number());
            if drill.rng.percent(40) || step.effect == Effect::MayGiveUpData {
                drill.settle();
            }
            drill.note(format!("# {number}: {}", step.name));
            drill.is_settled = false;
            drill.take(step);
        }
        drill.settle();
        drill.expect_no_parked_interfaces();
    });
}

impl Drill<'_, '_> {
    fn set_up(&mut self) {
        self.write("keys", "RESTIC_PASSWORD=open-sesame");
        self.ctl("cluster update --lost-after 12s");
        self.run_job();
        STACKS.into_iter().for_each(|stack| self.deploy(stack, &format!("{stack}_data")));
        self.settle();
        self.back_up_controller();
    }

    fn note(&mut self, line: String) {
        eprintln!("{}", line.lines().next().unwrap_or_default());
        self.script.push(line);
    }

    fn write(&mut self, file: &str, text: &str) {
        self.note(format!("cat >{file} <<'END'\n{text}\nEND"));
        self.app.write(file, format!("{text}\n"));
    }

    /// Gives a command, and answers what it printed if it succeeded. The operator does not wait long for a node that is away.
    fn ctl(&mut self, line: &str) -> Option<String> {
        let ctl = self.app.command(line);
        let mut command = Command::new("timeout");
        command
            .arg(if self.fault.is_some() { "15" } else { "150" })
            .arg(ctl.get_program())
            .args(ctl.get_args());
        command
            .envs(ctl.get_envs().filter_map(|(name, value)| Some((name, value?))))
            .current_dir(&self.app.project);
        let output = command.output().expect("timeout starts");
        let said = programs::said(&output);
        let error = said.lines().find(|line| line.starts_with("error")).unwrap_or_default();
        let outcome =
            if output.status.success() { String::new() } else { format!("  # {}: {error}", output.status) };
        self.note(format!("ctl {line}{outcome}"));
        assert!(
            self.fault.is_some() || output.status.code() != Some(TIMED_OUT),
            "it hangs without a fault: {said}"
        );
        output.status.success().then_some(said)
    }

    fn list(&self, line: &str) -> Vec<Value> {
        let listed = self.app.laptop.try_json(&itest::ctl::words(line));
        listed.ok().and_then(|listed| listed.as_array().cloned()).unwrap_or_default()
    }

    fn any_stack(&mut self) -> &'static str {
        STACKS[self.rng.index(STACKS.len())]
    }

    fn volume_of(&self, stack: &str) -> String {
        self.mounts.get(stack).cloned().unwrap_or_else(|| format!("{stack}_data"))
    }

    fn any_volume(&mut self) -> String {
        let stack = self.any_stack();
        self.volume_of(stack)
    }

    fn data(&mut self, volume: &str) -> &mut Data {
        self.data.entry(volume.to_owned()).or_default()
    }

    /// A command has announced that a volume has these rows from now on.
    fn expect(&mut self, volume: &str, rows: Rows) {
        let data = self.data(volume);
        data.backed_up.retain(|row, _| rows.contains_key(row));
        data.rows = rows;
        self.is_settled = false;
    }
}

impl Drop for Drill<'_, '_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("==> the drill of seed {}, as a script <==\n{}", suite::seed(), self.script.join("\n"));
        }
    }
}
