//! An hour in the life of the cluster's registry, against the real catalogue, copies, retention and following of tags.
//!
//! Clients push and remove images. Nodes go down, lose their disks, are drained and replaced; proposals come late or not at
//! all. As in [`crate::day`], Raft and sessions are left out.

use std::collections::{BTreeMap, BTreeSet};

use controller_core::image::follow::{self, Step};
use controller_core::image::registry::{copies, retention};
use controller_core::object::registry::{Change, Edit, Manifest, Settings};
use controller_core::{
    Availability, Command, Control, Ids, ImageSource, Input, NodeId, Service, ServiceSpec, State, Timestamp,
    apply, try_apply,
};
use itest::rng::Rng;

use crate::day::{found, join};
use crate::world::Broken;

const STEP: u64 = 3;
const SECONDS: u64 = 3600;
/// At the end, without faults and pushes.
const CALM: u64 = 400;
/// As an agent's.
const GRACE: u64 = 60;
const FOLLOWED: &str = "registry.test/r0:t0";

#[derive(Default)]
struct Host {
    off_until: u64,
    /// Its copies, each with when it was stored.
    disk: BTreeMap<String, u64>,
    /// As the leader said last.
    held: BTreeSet<String>,
}

struct World {
    rng: Rng,
    ids: Ids,
    second: u64,
    state: State,
    control: Control,
    hosts: BTreeMap<NodeId, Host>,
    /// Proposals that are applied in the next step.
    late: Vec<Change>,
}

/// Plays a seed, and returns how many copies were made to replace others.
pub(crate) fn play(seed: u64) -> Result<usize, Broken> {
    let mut ids = Ids::new(seed);
    let mut state = found(&mut ids);
    let hosts =
        (0..3 + seed % 3).map(|_| (join(&mut state, &mut ids, Timestamp(0)), Host::default())).collect();
    let mut world = World {
        rng: Rng::new(seed),
        ids,
        second: 0,
        state,
        control: Control::new(),
        hosts,
        late: Vec::new(),
    };
    let keep_tags = [("*".to_owned(), 3)].into();
    world.commit(Change::Configure(Settings {
        host: "registry.test".into(),
        keep_tags,
        keep_untagged_seconds: 100,
        ..Settings::default()
    }));
    let mut replaced = 0;
    while world.second < SECONDS {
        world.second += STEP;
        let late = std::mem::take(&mut world.late);
        if world.second < SECONDS - CALM {
            world.disturb();
            world.push_or_remove();
        }
        world.lead();
        replaced += world.live().into_iter().map(|node| world.sync(node)).sum::<usize>();
        late.into_iter().for_each(|change| world.commit(change));
        world.judge()?;
    }
    world.judge_rest().map(|()| replaced)
}

impl World {
    fn now(&self) -> Timestamp {
        Timestamp(self.second * 1000)
    }

    fn live(&self) -> Vec<NodeId> {
        self.hosts.iter().filter(|(_, host)| host.off_until <= self.second).map(|(id, _)| *id).collect()
    }

    fn keys(&self) -> impl Iterator<Item = String> {
        self.state.registry().manifests().map(|(repository, digest, _)| format!("{repository}@{digest}"))
    }

    fn on_disks(&self, key: &str) -> usize {
        self.hosts.values().filter(|host| host.disk.contains_key(key)).count()
    }

    fn commit(&mut self, change: Change) {
        let command = Command::ChangeRegistry { change: Box::new(change), at: self.now() };
        apply(&mut self.state, &command);
    }

    /// Whether it was committed at once.
    fn propose(&mut self, change: Change) -> bool {
        let fate = self.rng.index(10);
        match fate {
            0 => {}
            1 | 2 => self.late.push(change),
            _ => self.commit(change),
        }
        fate > 2
    }

    fn disturb(&mut self) {
        let id = *self.rng.pick(&self.hosts.keys().copied().collect::<Vec<_>>());
        let at = self.now();
        // Two copies survive one loss at a time: the next comes when the last has been repaired.
        let is_repaired = self.late.is_empty()
            && self.state.registry().manifests().all(|(repository, digest, manifest)| {
                let has_it = |id| {
                    self.hosts
                        .get(id)
                        .is_some_and(|host| host.disk.contains_key(&format!("{repository}@{digest}")))
                };
                manifest.holders.len() >= 2 && manifest.holders.iter().all(has_it)
            });
        let active = self.state.nodes().filter(|node| node.availability == Availability::Active).count();
        let host = self.hosts.entry(id).or_default();
        match self.rng.index(100) {
            0 | 1 => host.off_until = self.second + self.rng.between(3, 200),
            2 if is_repaired => host.disk.clear(),
            3 if is_repaired => {
                self.hosts.remove(&id);
                apply(&mut self.state, &Command::RemoveNode { id, force: true, at });
                self.hosts.insert(join(&mut self.state, &mut self.ids, at), Host::default());
            }
            4..=6 => {
                let availability = Some(if active > 2 { Availability::Drain } else { Availability::Active });
                apply(
                    &mut self.state,
                    &Command::UpdateNode { id, availability, labels: BTreeMap::new(), at },
                );
            }
            _ => {}
        }
    }

    fn push_or_remove(&mut self) {
        let repository = format!("r{}", self.rng.index(4));
        let tag = format!("t{}", self.rng.index(5));
        // Few enough that removed images are pushed again.
        let digest = format!("sha256:{:064x}", self.rng.index(40));
        let edit = match self.rng.index(10) {
            0 => Edit::Remove(tag),
            1 => Edit::Remove(digest),
            2..=4 => {
                let live = self.live();
                let targets = copies::targets(&copies::pool(&self.state), &repository);
                let reached = targets.iter().map(|node| node.id).filter(|id| live.contains(id));
                let holders: BTreeSet<NodeId> = reached.take(copies::needed(&self.state)).collect();
                for id in &holders {
                    self.hosts
                        .entry(*id)
                        .or_default()
                        .disk
                        .insert(format!("{repository}@{digest}"), self.second);
                }
                Edit::Push { digest, manifest: Manifest { holders, ..Manifest::default() }, tag: Some(tag) }
            }
            _ => return,
        };
        self.propose(Change::Edit { repository, edit, token: None });
    }

    fn lead(&mut self) {
        let at = self.now();
        self.live()
            .into_iter()
            .for_each(|node| self.control.take(&self.state, Input::Heartbeat { node }, at));
        let input =
            if !self.control.is_leading() || self.rng.percent(1) { Input::BecameLeader } else { Input::Tick };
        for command in self.control.step(&self.state, input, at, &mut self.ids) {
            apply(&mut self.state, &command);
        }
        retention::expired(&self.state, at).into_iter().for_each(|change| _ = self.propose(change));

        let Some(digest) = self.state.registry().resolve(FOLLOWED).map(str::to_owned) else { return };
        let source = ImageSource { digest: Some(digest.clone()), login: None };
        let mut spec =
            ServiceSpec { name: "web".into(), follow: "on".parse().ok(), ..ServiceSpec::default() };
        spec.container.image = FOLLOWED.into();
        let command =
            match self.web().map(|web| (follow::step(&self.state, web, &digest), web.id, web.version)) {
                None => Command::CreateService { id: self.ids.service(), spec, source, trace: None, at },
                Some((Step::Wait, ..)) => return,
                Some((Step::Record, service, _)) => Command::FollowTag { service, digest, at },
                Some((Step::RollOut, id, version)) => {
                    Command::UpdateService { id, version, spec, source, trace: None, at }
                }
            };
        try_apply(&mut self.state, &command).expect("nobody else changes the service");
    }

    fn web(&self) -> Option<&Service> {
        self.state.service_by_name("web").map(AsRef::as_ref)
    }

    /// What `agent/registry/src/copies.rs` does. Returns how many copies the node has fetched.
    fn sync(&mut self, id: NodeId) -> usize {
        let Host { disk, held, .. } = &self.hosts[&id];
        let gained: Vec<String> = disk.keys().filter(|key| !held.contains(*key)).cloned().collect();
        let lost: Vec<String> = held.iter().filter(|key| !disk.contains_key(*key)).cloned().collect();
        let report = self.state.node(&id).and_then(|node| copies::report(&self.state, node, &gained, &lost));
        if !report.is_none_or(|change| self.propose(change)) {
            return 0;
        }
        let copies::Duties { held, mut fetch } = copies::duties(&self.state, &id);
        let live = self.live();
        fetch.retain(|key| {
            live.iter().any(|other| self.hosts[other].disk.contains_key(key)) && self.rng.percent(50)
        });
        let host = self.hosts.entry(id).or_default();
        host.held = held.into_iter().collect();
        host.disk.retain(|key, stored| {
            !gained.contains(key) || host.held.contains(key) || *stored + GRACE >= self.second
        });
        host.disk.extend(fetch.iter().map(|key| (key.clone(), self.second)));
        fetch.len()
    }

    fn judge(&self) -> Result<(), Broken> {
        let listed: BTreeSet<String> = self.keys().collect();
        if let Some(key) = listed.iter().find(|key| self.on_disks(key) == 0) {
            return Err(Broken::new(
                "an acknowledged image is on a disk",
                format!("{key} at {} s", self.second),
            ));
        }
        match self.state.registry_images_in_use().difference(&listed).next() {
            Some(key) => Err(Broken::new("what a revision names stays in the registry", key)),
            None => Ok(()),
        }
    }

    fn judge_rest(&self) -> Result<(), Broken> {
        let listed: BTreeSet<String> = self.keys().collect();
        for (id, host) in &self.hosts {
            let is_drained = self.state.node(id).is_some_and(|node| node.availability == Availability::Drain);
            if let Some(key) =
                host.disk.keys().find(|key| is_drained || !listed.contains(*key) || self.on_disks(key) != 2)
            {
                return Err(Broken::new(
                    "at rest, active nodes have two copies of each image, and nothing else is stored",
                    key,
                ));
            }
        }
        let runs = self.web().and_then(|web| web.template.digest.as_deref());
        if self.state.registry().resolve(FOLLOWED).is_some_and(|tagged| runs != Some(tagged)) {
            return Err(Broken::new(
                "at rest, a service has the digest of the tag that it follows",
                format!("{runs:?}"),
            ));
        }
        let restored =
            serde_json::to_vec(&self.state).and_then(|bytes| serde_json::from_slice::<State>(&bytes));
        match restored.is_ok_and(|restored| restored == self.state) {
            true => Ok(()),
            false => Err(Broken::new("a snapshot restores the registry with its indexes", "")),
        }
    }
}
