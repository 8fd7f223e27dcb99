//! Restores of the controllers and of volumes, removals and lost disks, on the real `State`, leader and rules of agents.
//!
//! A restore starts a new log, which the simulation of Raft cannot judge, so this one has a single controller.

mod host;
pub(crate) mod partial_loss;

use std::collections::{BTreeMap, BTreeSet};

use container_spec::mount;
use container_spec::task::TaskOptions;
use controller_core::command::protection::ProtectionChange;
use controller_core::command::recovery::RecoveryChange;
use controller_core::command::{Replacement, VolumeChange};
use controller_core::object::protection::DiskVolume;
use controller_core::object::volume::{MoveLimits, Permitted};
use controller_core::volume::cluster::group::Groups;
use controller_core::volume::cluster::{moves, remedy};
use controller_core::volume::protection;
use controller_core::{
    Command, Control, Ids, ImageSource, Input, Mode, STACK_LABEL, ServiceSpec, StackStep, State, TaskId,
    Timestamp, recovery, try_apply,
};
use itest::rng::Rng;

use self::host::{Data, Host};
use crate::world::Broken;

const HOSTS: usize = 3;
const SECONDS: u64 = 400;
/// Without faults, at the end.
const CALM_SECONDS: u64 = 150;
/// Each is mounted by the service of its name.
const VOLUMES: [&str; 2] = ["plain", "cluster"];
/// A job that completes before the first fault, and must never run again.
const JOB: &str = "seed";

struct Cluster {
    rng: Rng,
    ids: Ids,
    second: u64,
    state: State,
    control: Control,
    hosts: Vec<Host>,
    /// Backups of the controllers.
    states: Vec<State>,
    /// By volume, the last write that was acknowledged and not given up.
    last_write: BTreeMap<String, u64>,
    /// The volumes that were removed with their services, until they are brought back.
    removed: BTreeSet<&'static str>,
    /// The task that has run the job.
    job_task: Option<TaskId>,
    story: Vec<String>,
}

/// The error has what happened.
pub(crate) type Outcome = Result<(), (Broken, Vec<String>)>;

pub(crate) fn play(seed: u64) -> Outcome {
    let mut cluster = Cluster::new(seed);
    cluster.run().map_err(|broken| (broken, cluster.story))
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut ids = Ids::new(seed);
        let mut state = crate::day::found(&mut ids);
        let hosts =
            (0..HOSTS).map(|_| Host::new(crate::day::join(&mut state, &mut ids, Timestamp(0)))).collect();
        let mut cluster = Self {
            rng: Rng::new(seed),
            ids,
            second: 0,
            state,
            control: Control::new(),
            hosts,
            states: Vec::new(),
            last_write: BTreeMap::new(),
            removed: BTreeSet::new(),
            job_task: None,
            story: Vec::new(),
        };
        let begin = StackStep::Begin {
            revision: Box::default(),
            before: std::sync::Arc::default(),
            pending: BTreeSet::new(),
        };
        for (version, step) in (0..).zip([begin, StackStep::Finish { problems: Vec::new() }]) {
            cluster.apply(&Command::ChangeStack {
                name: "app".into(),
                version,
                step,
                commands: Vec::new(),
                at: Timestamp(0),
            });
        }
        VOLUMES.into_iter().for_each(|name| cluster.deploy(name));
        cluster.create(ServiceSpec {
            name: JOB.into(),
            mode: Mode::ReplicatedJob,
            replicas: 1,
            ..ServiceSpec::default()
        });
        cluster
    }

    fn run(&mut self) -> Result<(), Broken> {
        while self.second < SECONDS + CALM_SECONDS {
            self.tick()?;
            if (20..SECONDS).contains(&self.second) && self.rng.percent(15) {
                self.disturb();
            }
            VOLUMES.into_iter().try_for_each(|name| self.mend(name))?;
            self.check_state()?;
        }
        match VOLUMES.iter().find(|name| self.last_write.get(**name).is_none_or(|at| at + 20 < self.second)) {
            Some(name) => Err(Broken::new(
                "the advice leads back to health",
                format!("{name}: {:?}", self.state.volume(name)),
            )),
            None => Ok(()),
        }
    }

    /// One second of the hosts and the leader.
    fn tick(&mut self) -> Result<(), Broken> {
        self.second += 1;
        for host in 0..self.hosts.len() {
            self.run_host(host)?;
        }

        let input = if self.control.is_leading() { Input::Tick } else { Input::BecameLeader };
        for command in self.control.step(&self.state, input, self.now(), &mut self.ids) {
            self.apply(&command);
        }
        Ok(())
    }

    fn check_state(&self) -> Result<(), Broken> {
        match controller_core::check::check(&self.state).pop() {
            Some(violation) => Err(Broken::new("the State is valid", violation)),
            None => Ok(()),
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.second * 1000)
    }

    fn tell(&mut self, what: impl std::fmt::Display) {
        self.story.push(format!("{:>4} {what}", self.second));
    }

    fn apply(&mut self, command: &Command) -> bool {
        try_apply(&mut self.state, command).is_ok()
    }

    fn change(&mut self, change: VolumeChange) -> bool {
        self.apply(&Command::ChangeVolume { change: Box::new(change), at: self.now() })
    }

    fn protect(&mut self, change: ProtectionChange) {
        self.apply(&Command::ChangeProtection { change: Box::new(change), at: self.now() });
    }

    fn recover(&mut self, change: RecoveryChange) -> bool {
        self.apply(&recovery::command(change, self.now()))
    }

    fn deploy(&mut self, name: &str) {
        let driver = if name == "cluster" { name } else { "local" };
        let mounts = Vec::from_iter(mount::long::parse(
            &format!("src={name},dst=/data,volume-driver={driver}"),
            "/".as_ref(),
        ));
        self.create(ServiceSpec {
            name: name.into(),
            replicas: 1,
            options: TaskOptions { mounts, ..TaskOptions::default() }.into(),
            ..ServiceSpec::default()
        });
    }

    fn create(&mut self, mut spec: ServiceSpec) {
        spec.container.image = "db".into();
        spec.labels.insert(STACK_LABEL.into(), "app".into());
        spec.container.labels.clone_from(&spec.labels);
        let create = Command::CreateService {
            id: self.ids.service(),
            spec,
            source: ImageSource::default(),
            trace: None,
            at: self.now(),
        };
        self.apply(&create);
    }

    fn disturb(&mut self) {
        let name = *self.rng.pick(&VOLUMES);
        let host = self.rng.index(HOSTS);
        let has_all = self.removed.is_empty() && VOLUMES.iter().all(|name| self.state.volume(name).is_some());
        match self.rng.index(14) {
            0..=1 if has_all => {
                self.tell(format!("backup {} of the controllers", self.states.len()));
                self.states.push(self.state.clone());
            }
            2..=3 if !self.states.is_empty() => self.restore_controllers(),
            4..=5 => self.power_off(host),
            6..=7 => {
                let loses_disk = self.rng.percent(40);
                self.join_again(host, loses_disk);
            }
            // As the API, which refuses these meanwhile.
            _ if protection::is_learning(&self.state) => {}
            8 if has_all && let Some(id) = self.state.service_by_name(name).map(|service| service.id) => {
                self.tell(format!("service {name} is removed, and then its volume"));
                self.apply(&Command::RemoveService { id, at: self.now() });
            }
            9 => self.restore_volume(name),
            _ => self.move_volume(name, host),
        }
    }

    fn move_volume(&mut self, name: &str, host: usize) {
        let group = moves::group_of(&self.state, &Groups::of(&self.state), name).ok();
        let start = group
            .zip(self.state.node(&self.hosts[host].node))
            .and_then(|(group, to)| moves::start(&self.state, &group, to, MoveLimits::default()).ok());
        if start.is_some_and(|start| self.change(start)) {
            self.tell(format!("{name} moves to host {host}"));
        }
    }

    fn restore_controllers(&mut self) {
        let number = self.rng.index(self.states.len());
        self.tell(format!("the controllers return to backup {number}"));
        self.state = self.states[number].clone();
        self.control = Control::new();
        self.removed.clear();
        self.recover(RecoveryChange::Begin(None));
        self.hosts.iter_mut().for_each(|host| host.has_session = false);
    }

    fn restore_volume(&mut self, name: &str) {
        let holder = self.state.volume(name).and_then(|volume| volume.node());
        let Some(host) = self.hosts.iter().position(|host| Some(host.node) == holder && host.has_session)
        else {
            return;
        };
        let key = format!("staged-{}", self.second);
        let mark = DiskVolume { name: name.into(), ..DiskVolume::default() };
        self.hosts[host].trash.insert(key.clone(), Data { mark, last_write: 1 });
        self.replace(&key);
    }

    /// Gives an entry of some trash its name.
    fn replace(&mut self, key: &str) -> bool {
        let Some(host) = self.hosts.iter().find(|host| host.has_session && host.trash.contains_key(key))
        else {
            return false;
        };
        let volume = host.trash[key].mark.clone();
        let replaces = self.state.volume(&volume.name).map_or(0, |known| known.epoch);
        let change = VolumeChange::Replace(vec![Replacement {
            node: host.node,
            from: key.into(),
            volume,
            replaces,
            permitted: by_operator(),
        }]);
        let is_done = self.change(change);
        self.tell(format!("{key} is brought back: {is_done}"));
        is_done
    }

    /// What the operator does once all hosts are in the cluster: removes nodes that are no host's, and follows the advice.
    fn mend(&mut self, name: &'static str) -> Result<(), Broken> {
        if !self.hosts.iter().all(|host| host.has_session) || !self.rng.percent(30) {
            return Ok(());
        }
        let stale =
            self.state.nodes().map(|node| node.id).find(|id| self.hosts.iter().all(|host| host.node != *id));
        if let Some(id) = stale {
            self.apply(&Command::RemoveNode { id, force: true, at: self.now() });
        } else if self.state.service_by_name(name).is_none() && !self.is_lost(name) {
            self.remove_and_bring_back(name)?;
        } else if self.is_lost(name) {
            let remedy = remedy::remedy(&self.state, name);
            self.tell(format!("status advises {remedy}"));
            let key = remedy.command.strip_prefix("ctl volume undelete ");
            let adopter = self
                .state
                .nodes()
                .find(|node| remedy.command.contains(&format!("adopt --node {} ", node.name)));
            if let Some(node) = adopter.map(|node| node.id) {
                self.change(VolumeChange::Relocate { name: name.into(), node, permitted: by_operator() });
            } else if remedy.command.starts_with("ctl volume") {
                self.check_loss(name, key)?;
                _ = key.is_some_and(|key| self.replace(key))
                    || self.change(VolumeChange::Remove { name: name.into(), permitted: by_operator() })
                    || self.apply(&Command::ForgetVolume { stack: "app".into(), name: name.into() });
            }
        }
        Ok(())
    }

    fn is_lost(&self, name: &str) -> bool {
        let place = controller_core::volume::locate(&self.state, "app", name);
        place.is_some_and(|place| place.nodes.keys().all(|node| self.state.node(node).is_none()))
    }

    fn remove_and_bring_back(&mut self, name: &'static str) -> Result<(), Broken> {
        if !self.removed.contains(name) {
            let is_at_rest = self.state.volume(name).is_none_or(|volume| volume.pending().is_none());
            if is_at_rest
                && (self.state.volume(name).is_none()
                    || self.change(VolumeChange::Remove { name: name.into(), permitted: by_operator() }))
            {
                self.removed.insert(name);
            }
        } else if self.state.removed_volumes().all(|volume| volume.name != name) {
            if self.state.volume(name).is_none() {
                let newest = protection::in_trash(&self.state, name)
                    .max_by_key(|(_, key, entry)| (entry.id, entry.epoch, *key));
                let key = newest.map(|(_, key, _)| key.to_owned());
                self.check_loss(name, key.as_deref())?;
                key.map(|key| self.replace(&key));
            }
            self.removed.remove(name);
            self.deploy(name);
        }
        Ok(())
    }

    /// Going on with this entry of the trash, or with nothing, may lose only what was on a disk that is gone.
    fn check_loss(&mut self, name: &str, key: Option<&str>) -> Result<(), Broken> {
        let offered = self.hosts.iter().find_map(|host| host.trash.get(key?)).map(|data| data.last_write);
        match self.last_write.get(name) {
            Some(last) if offered != Some(*last) => Err(Broken::new(
                "the advice loses least",
                format!("{name} has write {last}, and {key:?} has {offered:?}"),
            )),
            _ => Ok(()),
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "the simulated operator gives the commands")]
fn by_operator() -> Permitted {
    data_gate::Permit::for_command(data_gate::Command::Replace).into()
}
