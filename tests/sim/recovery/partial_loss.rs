//! A cluster with backups loses any set of its controller and its hosts, several times. Some hosts are only late. The
//! operator replaces those that the status names, and is sometimes too quick. Now and then a copy is rehearsed first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use container_spec::mount::cluster::Options;
use controller_core::command::protection::ProtectionChange;
use controller_core::command::recovery::RecoveryChange;
use controller_core::command::{Replacement, VolumeChange, VolumeNews, VolumeReport};
use controller_core::finding::Observed;
use controller_core::git::{self, Next};
use controller_core::lost_hosts::{self, volumes};
use controller_core::object::git::{Source, Step, Target, Webhook};
use controller_core::object::protection::{BackupPolicy, DiskVolume};
use controller_core::object::recovery::{Mode, RecoveryOptions};
use controller_core::volume::cluster::group::Groups;
use controller_core::volume::cluster::remedy;
use controller_core::{
    Command, Control, NodeId, Sealed, StackStep, State, TaskId, Timestamp, User, UserRole, health, recovery,
};

use super::host::{Data, Host};
use super::{Cluster, Outcome, VOLUMES, by_operator};
use crate::world::Broken;

const LOSSES: usize = 3;
/// For a cluster to run all its services again.
const PATIENCE_SECONDS: u64 = 600;

/// What the destination has.
#[derive(Clone)]
struct Backup {
    state: State,
    at: Timestamp,
    /// By volume, the last write in it.
    volumes: BTreeMap<String, u64>,
}

pub(crate) fn play(seed: u64) -> Outcome {
    let mut cluster = Cluster::new(seed);
    cluster.set_up_backups_and_git();
    (0..LOSSES).try_for_each(|_| cluster.lose_and_recover(seed)).map_err(|broken| (broken, cluster.story))
}

impl Cluster {
    fn set_up_backups_and_git(&mut self) {
        let given =
            [("backup-to", "/nas"), ("backup-secret", "keys")].map(|(key, value)| (key.into(), value.into()));
        let mut backup = Options::parse(&given.into()).ok().and_then(|it| it.backup).expect("they are valid");
        backup.secret.clear();
        let secret = Sealed("".into());
        let policy = BackupPolicy {
            backup,
            at: None,
            secret: secret.clone(),
            since: self.now(),
            keep_all_until: None,
        };
        self.protect(ProtectionChange::SetPolicy(Some(policy)));

        let version = self.state.stack("app").map_or(0, |stack| stack.version);
        let step = StackStep::Finish { problems: Vec::new() };
        self.apply(&Command::ChangeStack {
            name: "app".into(),
            version,
            step,
            commands: Vec::new(),
            at: self.now(),
        });

        let user = User::new(self.ids.user(), "ci", UserRole::Operator, self.now());
        let source = Box::new(Source::new("https://git.test/app", "main", user.id));
        self.apply(&Command::CreateUser { user });
        self.apply(&git::command(
            "app",
            Step::Follow { source, webhook: Webhook { id: "hook".into(), secret } },
            self.now(),
        ));
    }

    fn lose_and_recover(&mut self, seed: u64) -> Result<(), Broken> {
        self.come_to_rest()?;
        let backup = self.back_up();
        self.go_on_after_backup()?;
        if self.rng.percent(25) {
            self.rehearse(seed, &backup)?;
        }

        let late = self.lose_hosts();
        let is_earlier = self.rng.percent(25);
        let is_restored = self.rng.percent(70) || self.hosts.is_empty();
        if is_restored {
            self.restore(&backup, Mode::WaitForHosts, is_earlier);
        }
        let tasks_before = self.tasks_by_node();
        let given_up = self.follow_advice(&backup)?;

        for (node, tasks) in tasks_before.iter().filter(|(node, _)| !given_up.contains(node)) {
            if !self.tasks_by_node().get(node).is_some_and(|now| tasks.is_subset(now)) {
                return Err(Broken::new(
                    "a host that survives stops no task",
                    format!("node {node} had {tasks:?}"),
                ));
            }
        }
        self.check_late_hosts(&late)?;
        self.check_git(is_restored && is_earlier)
    }

    fn is_at_rest(&self) -> bool {
        let is_written = |name: &&str| self.last_write.get(*name).is_some_and(|at| at + 2 >= self.second);
        let is_in_place = |name: &&str| {
            self.state.volume(name).is_some_and(|it| it.pending().is_none() && it.moving().is_none())
        };
        let runs = |name: &&str| {
            let service = self.state.service_by_name(name);
            service.is_some_and(|it| self.state.tasks_of_service(&it.id).any(|task| task.takes_connections()))
        };

        VOLUMES.iter().all(|name| is_written(name) && is_in_place(name) && runs(name))
            && self.hosts.iter().all(|host| host.has_session)
            && lost_hosts::health::obstacle(&self.state).is_none()
    }

    fn come_to_rest(&mut self) -> Result<(), Broken> {
        let mut calm = 0;
        for _ in 0..PATIENCE_SECONDS {
            self.tick()?;
            calm = if self.is_at_rest() { calm + 1 } else { 0 };
            if calm == 5 {
                return Ok(());
            }
        }
        Err(self.stuck())
    }

    fn stuck(&self) -> Broken {
        Broken::new(
            "the advice leads back to health",
            format!("{:#?}", health::findings(&self.state, &Observed::default(), self.now())),
        )
    }

    fn back_up(&mut self) -> Backup {
        self.tell("backup");
        for volume in self.state.volumes().cloned().collect::<Vec<_>>() {
            let news = VolumeNews::BackedUp {
                id: self.second.to_string(),
                repository: format!("/nas/{}", volume.name),
                age: Some(Duration::ZERO),
            };
            let report = VolumeReport {
                name: volume.name.clone(),
                id: volume.id,
                epoch: volume.epoch,
                news,
                error: String::new(),
            };
            self.change(VolumeChange::Report {
                node: volume.node().expect("it is at rest"),
                reports: vec![report],
            });
        }
        Backup { state: self.state.clone(), at: self.now(), volumes: self.last_write.clone() }
    }

    /// Makes the backup the past: hosts join and reboot, and volumes move.
    fn go_on_after_backup(&mut self) -> Result<(), Broken> {
        for _ in 0..self.rng.index(4) {
            let host = self.rng.index(self.hosts.len());
            match self.rng.index(3) {
                0 => self.power_off(host),
                1 => self.add_host("more"),
                _ => {
                    let name = *self.rng.pick(&VOLUMES);
                    self.move_volume(name, host);
                }
            }
            self.come_to_rest()?;
        }
        Ok(())
    }

    fn add_host(&mut self, name: &str) {
        let id = self.ids.node();
        let at = self.now();
        self.tell(format!("host {} joins as {name}", self.hosts.len()));

        self.apply(&Command::AdmitNode { id, name: name.into(), token_hash: "token".into(), at });
        self.register(id);
        self.hosts.push(Host::new(id));
    }

    /// Returns the last writes on the hosts that are only cut off.
    fn lose_hosts(&mut self) -> Vec<Data> {
        let mut late = Vec::new();
        for mut host in std::mem::take(&mut self.hosts) {
            let name = self.state.node(&host.node).map(|node| node.name.clone()).unwrap_or_default();
            match self.rng.index(4) {
                0 => {
                    self.tell(format!("{name} is lost"));
                    continue;
                }
                1 => {
                    host.off_until = self.second + self.rng.between(10, 200);
                    host.has_session = false;
                    self.tell(format!("{name} is cut off until {}", host.off_until));
                    late.extend(host.volumes.values().filter(|data| data.mark.is_live).cloned());
                }
                _ => {}
            }
            self.hosts.push(host);
        }
        late
    }

    fn restore(&mut self, backup: &Backup, mode: Mode, is_earlier: bool) {
        self.tell(format!("the controllers are restored: {mode:?}"));
        self.state = backup.state.clone();
        self.control = Control::new();
        let options = RecoveryOptions { backup_at: backup.at, is_latest: !is_earlier, is_earlier, mode };
        self.recover(RecoveryChange::Begin(Some(options)));
        self.hosts.iter_mut().for_each(|host| host.has_session = false);
    }

    fn tasks_by_node(&self) -> BTreeMap<NodeId, BTreeSet<TaskId>> {
        self.hosts.iter().map(|host| (host.node, host.running.keys().copied().collect())).collect()
    }

    /// Returns the nodes that the operator has given up, or whose data it has.
    fn follow_advice(&mut self, backup: &Backup) -> Result<BTreeSet<NodeId>, Broken> {
        let mut given_up = BTreeSet::new();
        let mut calm = 0;
        for _ in 0..PATIENCE_SECONDS {
            self.expect_calling_hosts();
            self.tick()?;
            self.take_steps(backup, &mut given_up)?;
            self.check_state()?;

            let findings = health::findings(&self.state, &Observed::default(), self.now());
            let advised = findings
                .iter()
                .find_map(|it| it.command.strip_prefix("ctl node add --replace ")?.split(' ').next());
            if let Some(name) = advised.filter(|_| self.rng.percent(3)) {
                given_up.extend(self.replace_node(name));
            }

            let lost = findings.iter().find_map(|it| it.command.strip_prefix("ctl backup restore --volume "));
            if let Some(name) = lost.filter(|_| self.rng.percent(3)) {
                given_up.extend(self.restore_by_hand(name, backup));
            }

            calm = if self.is_at_rest() { calm + 1 } else { 0 };
            if calm == 20 {
                self.remove_dead_nodes();
                return Ok(given_up);
            }
        }
        Err(self.stuck())
    }

    /// As the controllers do for a host whose certificate is from after the backup.
    fn expect_calling_hosts(&mut self) {
        let calling = self.hosts.iter().filter(|host| host.off_until <= self.second + 1);
        for id in calling.map(|host| host.node).collect::<Vec<_>>() {
            self.recover(RecoveryChange::ExpectNode { id });
        }
    }

    fn replace_node(&mut self, name: &str) -> Option<NodeId> {
        let old = self.state.node_by_name(name).map(|node| node.id);
        if !self.recover(RecoveryChange::ReplaceNode { name: name.into() }) {
            return None;
        }
        self.add_host(name);
        old
    }

    fn remove_dead_nodes(&mut self) {
        for id in self.state.nodes().map(|node| node.id).collect::<Vec<_>>() {
            if self.hosts.iter().all(|host| host.node != id) {
                self.apply(&Command::RemoveNode { id, force: true, at: self.now() });
            }
        }
    }

    /// What the leader's loop does about the recovery.
    fn take_steps(&mut self, backup: &Backup, given_up: &mut BTreeSet<NodeId>) -> Result<(), Broken> {
        if let Some(change) = lost_hosts::next(&self.state, self.now()) {
            self.tell(format!("{change:?}"));
            let is_without_data = VOLUMES.iter().find(|name| {
                // One that had moved to a lost host since the backup is left to the operator.
                let Some(holder) = self.state.volume(name).and_then(|volume| volume.node()) else {
                    return false;
                };
                !self.hosts.iter().any(|host| host.node == holder && host.volumes.contains_key(**name))
            });
            if let Some(name) = is_without_data.filter(|_| change == RecoveryChange::Complete) {
                return Err(Broken::new("a recovery is complete only when all data is back", name));
            }
            self.recover(change);
        }

        for name in volumes::waiting(&self.state).map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let volumes::Source::Backup(node) = volumes::source(&self.state, &name, self.now()) else {
                continue;
            };
            let node = node.id;
            let has_newest = |host: &&Host| {
                host.volumes
                    .get(&name)
                    .is_some_and(|data| self.last_write.get(&name) == Some(&data.last_write))
            };
            if let Some(host) = self.hosts.iter().find(has_newest)
                && !given_up.contains(&host.node)
            {
                // The controllers cannot know of a move since their backup, to a host that is still silent.
                let is_on_record = self.state.volume(&name).is_some_and(|it| it.node() == Some(host.node));
                if host.has_session || is_on_record {
                    return Err(Broken::new(
                        "no backup replaces the data of a node",
                        format!("{name} is on {}", host.node),
                    ));
                }
                given_up.insert(host.node);
            }
            self.refill(&name, node, backup);
        }
        Ok(())
    }

    fn refill(&mut self, name: &str, node: NodeId, backup: &Backup) {
        let Some(replacement) = self.fetch_backup(name, node, backup) else { return };
        let is_done = self.recover(RecoveryChange::RestoreVolume { replacement, backup_at: backup.at });
        self.tell(format!("{name} comes from its backup: {is_done}"));
    }

    /// Returns the silent node to which the volume had moved since the backup, if there is one. Its task must stop when it returns.
    fn restore_by_hand(&mut self, name: &str, backup: &Backup) -> Option<NodeId> {
        let home = remedy::homes(&self.state, &Groups::of(&self.state), name).first().map(|node| node.id);
        let replacement = self.fetch_backup(name, home?, backup)?;
        let is_done = self.change(VolumeChange::Replace(vec![replacement]));
        self.tell(format!("the operator restores {name}: {is_done}"));

        let has_it = |host: &&Host| host.volumes.get(name).is_some_and(|data| data.mark.is_live);
        let silent = self.hosts.iter().filter(has_it).find(|host| !host.has_session)?;
        is_done.then_some(silent.node)
    }

    fn fetch_backup(&mut self, name: &str, node: NodeId, backup: &Backup) -> Option<Replacement> {
        let host = self.hosts.iter_mut().find(|host| host.node == node && host.has_session)?;
        let key = format!("staged-{name}-{}", self.second);
        let volume = DiskVolume { name: name.into(), ..DiskVolume::default() };
        host.trash.insert(key.clone(), Data { mark: volume.clone(), last_write: backup.volumes[name] });

        let replaces = self.state.volume(name).map_or(0, |known| known.epoch);
        Some(Replacement { node, from: key, volume, replaces, permitted: by_operator() })
    }

    /// Each is in use again, or was set aside.
    fn check_late_hosts(&self, late: &[Data]) -> Result<(), Broken> {
        for data in late {
            let all = self.hosts.iter().flat_map(|host| host.volumes.values().chain(&host.set_aside));
            let mut same =
                all.filter(|other| other.mark.id == data.mark.id && other.mark.epoch >= data.mark.epoch);
            if !same.any(|other| other.last_write >= data.last_write) {
                return Err(Broken::new("a late host keeps its data", format!("{data:?}")));
            }
        }
        Ok(())
    }

    fn check_git(&mut self, has_to_wait: bool) -> Result<(), Broken> {
        let waits = matches!(git::next(&self.state, "app", Target::Branch, "newest", self.now()), Next::Wait);
        if waits != has_to_wait || recovery::is_held(&self.state) {
            return Err(Broken::new(
                "git waits only after a restore to an earlier state",
                format!("it waits: {waits}"),
            ));
        }
        self.recover(RecoveryChange::ResumeStack { stack: "app".into() });
        Ok(())
    }

    /// A copy on one spare host runs all services, stays held, and takes no host of this cluster.
    fn rehearse(&mut self, seed: u64, backup: &Backup) -> Result<(), Broken> {
        let mut copy = Self::new(seed);
        copy.ids = controller_core::Ids::new(self.rng.number());
        copy.second = self.second;
        copy.job_task = self.job_task;
        copy.hosts.clear();
        copy.restore(backup, Mode::Rehearsal, false);
        copy.recover(RecoveryChange::GiveUpNodes);
        copy.add_host("spare");

        let outcome = copy.follow_advice(backup);
        self.story.extend(copy.story.iter().map(|line| format!("     rehearsal: {line}")));
        outcome?;

        let mut calls =
            self.hosts.iter().map(|host| RecoveryChange::ReadmitNode { id: host.node, name: "real".into() });
        if calls.any(|call| copy.recover(call)) || !recovery::is_held(&copy.state) {
            return Err(Broken::new(
                "a rehearsal leaves the real cluster alone",
                "it took a node, or is not held",
            ));
        }
        Ok(())
    }
}
