//! The containers of this host: finding them, reserving names and ids, writing their records, and what they use.
//!
//! Locks are taken in this order: a container's `work`, the one for publishing ports, the map of entries, a container's
//! `live`. The last two are never held across an `await`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use agent_base::now_ms;
use parking_lot::{Mutex, MutexGuard};

use super::life::{Action, Event, Facts, Refusal};
use super::mount::Kind;
use super::record::{Entry, RANGES, Record, short};
use super::{fleeting, identity};
use crate::blocking::blocking;
use crate::content::Digest;
use crate::image::{InUse, Reference, User};
use crate::records::{Durability, Records, Table};
use crate::state::ContainerState;
use crate::{EngineConfig, EngineError};

/// All containers, in memory and on disk.
#[derive(Debug)]
pub(crate) struct Registry {
    config: Arc<EngineConfig>,
    table: Table,
    entries: Mutex<BTreeMap<String, Arc<Entry>>>,
    /// The ids of the containers of tasks, by task.
    tasks: Mutex<BTreeMap<String, String>>,
    closing: AtomicBool,
}

impl Registry {
    /// Reads the records, also those that only a container's state directory has.
    pub(crate) async fn open(config: Arc<EngineConfig>, records: &Records) -> Result<Self, EngineError> {
        let table = records.table("containers");
        let mut known: Vec<(String, Record)> = table.scan().await?;
        let ids = known.iter().map(|(id, _)| id.as_str()).collect();
        let unknown = fleeting::unknown(&config.containers_dir(), &ids);
        known.extend(unknown.into_iter().map(|record| (record.id.clone(), record)));
        let tasks = known.iter().filter_map(|(id, record)| Some((record.config.task.clone()?, id.clone())));
        let tasks = Mutex::new(tasks.collect());
        let entries = known.into_iter().map(|(id, record)| (id, Arc::new(Entry::new(record)))).collect();
        Ok(Self { config, table, entries: Mutex::new(entries), tasks, closing: AtomicBool::new(false) })
    }

    pub(crate) fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Entry>>> {
        self.entries.lock()
    }

    /// All of them at this moment.
    pub(crate) fn all(&self) -> Vec<Arc<Entry>> {
        self.entries().values().cloned().collect()
    }

    /// By its whole id.
    pub(crate) fn get(&self, id: &str) -> Option<Arc<Entry>> {
        self.entries().get(id).cloned()
    }

    /// The container of a task.
    pub(crate) fn of_task(&self, task: &str) -> Option<Arc<Entry>> {
        let id = self.tasks.lock().get(task).cloned()?;
        self.get(&id)
    }

    /// By task, id, name or unique prefix of the id.
    pub(crate) fn resolve(&self, container: &str) -> Result<Arc<Entry>, EngineError> {
        self.of_task(container).map_or_else(|| identity::resolve(&self.entries(), container), Ok)
    }

    /// The engine shuts down: nothing new is begun, and nothing is restarted.
    pub(crate) fn close(&self) {
        self.closing.store(true, Ordering::Relaxed);
    }

    pub(crate) fn check_open(&self) -> Result<(), EngineError> {
        if self.closing.load(Ordering::Relaxed) { Err(EngineError::Closed) } else { Ok(()) }
    }

    /// Tells a container's state machine of an event; answers what has to be done.
    pub(super) fn step(&self, entry: &Entry, event: Event) -> Result<Vec<Action>, EngineError> {
        let closing = self.check_open().is_err();
        let now_ms = now_ms();
        entry.update(|live| {
            let Record { config, life, stop_signal, .. } = &mut live.record;
            let facts = Facts {
                policy: config.restart,
                auto_remove: config.auto_remove,
                stop_signal: *stop_signal,
                closing,
                now_ms,
            };
            life.step(event, &facts).map_err(|refusal| match refusal {
                Refusal::Gone => EngineError::NoSuchContainer(entry.id.clone()),
                Refusal::State(needs) => {
                    EngineError::State { id: short(&entry.id), state: life.state(), needs }
                }
            })
        })
    }

    /// As [`Registry::step`], for an event that is never refused and asks for nothing.
    pub(crate) fn note(&self, entry: &Entry, event: Event) {
        let actions = self.step(entry, event);
        debug_assert!(actions.is_ok_and(|actions| actions.is_empty()));
    }

    /// Deletes the record of a container of which nothing else is left.
    pub(super) async fn forget(&self, record: &Record) -> Result<(), EngineError> {
        if !record.noted {
            // Should this be lost, it is removed again.
            self.table.delete(&record.id, Durability::Volatile).await?;
        }
        let mut entries = self.entries();
        entries.remove(&record.id);
        if let Some(task) = &record.config.task {
            self.tasks.lock().remove(task);
        }
        Ok(())
    }

    /// Takes the name and a range of ids, in one step with becoming known.
    pub(super) fn reserve(&self, mut record: Record) -> Result<Arc<Entry>, EngineError> {
        let mut entries = self.entries();
        // One of the first ranges is free.
        let mut is_taken = vec![false; entries.len() + 1];
        let mut projects = BTreeSet::new();
        for entry in entries.values() {
            let live = entry.live();
            if live.record.name == record.name && !live.is_leaving() {
                return Err(EngineError::NameTaken { name: record.name, id: live.record.short_id() });
            }
            if let Some(is_taken) = is_taken.get_mut(live.record.range as usize) {
                *is_taken = true;
            }
            projects.extend(live.record.project);
        }
        if record.config.isolation.resources.root_bytes.is_some() {
            record.project = self.config.projects_of_containers().find(|project| !projects.contains(project));
        }
        if let Some(shared) = shared_range(&entries, &record)? {
            (record.range, record.large_ids) = shared;
        } else {
            let free = (0..RANGES).zip(is_taken).find_map(|(range, is_taken)| (!is_taken).then_some(range));
            record.range = free.ok_or_else(|| {
                EngineError::invalid(
                    "container",
                    format!("this host has reached its limit of {RANGES} containers"),
                )
            })?;
        }
        record.check_ids(&record.identity)?;
        if let Some(task) = &record.config.task {
            let mut tasks = self.tasks.lock();
            if let Some(id) = tasks.get(task) {
                return Err(EngineError::NameTaken { name: task.clone(), id: short(id) });
            }
            tasks.insert(task.clone(), record.id.clone());
        }
        let entry = Arc::new(Entry::new(record));
        entries.insert(entry.id.clone(), Arc::clone(&entry));
        Ok(entry)
    }

    /// Writes a record where it is kept. That of a container which is gone after its end anyway is written again only
    /// where a person changed it: what it does itself, the keeper knows.
    pub(crate) async fn put(&self, record: &Record, durability: Durability) -> Result<(), EngineError> {
        if !record.noted {
            return Ok(self.table.put(&record.id, record, durability).await?);
        }
        if durability == Durability::Synced {
            let dir = self.config.container_dir(&record.id);
            let record = record.clone();
            blocking(move || fleeting::note_again(&dir, &record)).await?;
        }
        Ok(())
    }

    /// The names of the containers that have a volume, but for `except`.
    pub(crate) fn volume_users(&self, volume: &str, except: Option<&str>) -> Vec<String> {
        let entries = self.entries();
        let uses = |entry: &&Arc<Entry>| {
            let live = entry.live();
            Some(entry.id.as_str()) != except
                && !live.record.life.removed
                && live.record.config.mounts.iter().any(|mount| mount.is_of_volume(volume))
        };
        entries.values().filter(uses).map(|entry| entry.live().record.name.clone()).collect()
    }

    /// What containers rely on at this moment, those that are being made or removed among them.
    pub(crate) fn images_in_use(&self) -> InUse {
        let mut in_use = InUse::default();
        for entry in self.entries().values() {
            let live = entry.live();
            in_use.layers.extend(live.record.layers.iter().cloned());
            in_use.manifests.extend(live.record.image_digest.parse::<Digest>().ok());
            for image in &live.record.mounted {
                in_use.layers.extend(image.layers.iter().cloned());
                in_use.manifests.insert(image.manifest.clone());
            }
        }
        in_use
    }

    pub(crate) fn image_users(&self, all: &BTreeSet<Digest>, names: &[Reference]) -> Vec<User> {
        let entries = self.all();
        let mut users = Vec::new();
        for entry in entries {
            let live = entry.live();
            if live.is_leaving() {
                continue;
            }
            let of_it = live.record.image_digest.parse().is_ok_and(|digest: Digest| all.contains(&digest));
            let mounted = live.record.mounted.iter().any(|image| all.contains(&image.manifest));
            // A container of an earlier version looks for what it mounts when it starts.
            let will_mount = || {
                let mounts = live.record.config.mounts.iter().filter(|mount| mount.kind == Kind::Image);
                let mut sources = mounts.filter_map(|mount| mount.source.parse::<Reference>().ok());
                live.record.mounted.is_empty() && sources.any(|source| names.contains(&source))
            };
            if of_it || mounted || will_mount() {
                let name = live.record.name.clone();
                drop(live);
                let state = entry.state();
                let is_running = state.is_alive() || state == ContainerState::Restarting;
                users.push(User { name, is_running });
            }
        }
        users.sort_by(|one, other| one.name.cmp(&other.name));
        users
    }

    /// Whether any container is to be on a network when it runs.
    pub(crate) fn is_wanted(&self, network: &str) -> bool {
        let entries = self.entries();
        entries.values().any(|entry| {
            let live = entry.live();
            live.record.config.networks.iter().any(|endpoint| endpoint.network == network)
        })
    }

    /// Addresses that containers ask for, running or not.
    pub(super) fn fixed_addresses(&self) -> BTreeSet<IpAddr> {
        let entries = self.entries();
        let mut fixed = BTreeSet::new();
        for entry in entries.values() {
            for endpoint in &entry.live().record.config.networks {
                fixed.extend(
                    endpoint.ipv4.map(IpAddr::from).into_iter().chain(endpoint.ipv6.map(IpAddr::from)),
                );
            }
        }
        fixed
    }
}

/// The ids of the containers that `record` joins, or whose users it has: the range, and whether there are large ones.
/// `None` when it has one of its own or the host's.
fn shared_range(
    entries: &BTreeMap<String, Arc<Entry>>,
    record: &Record,
) -> Result<Option<(u32, bool)>, EngineError> {
    let isolation = &record.config.isolation;
    if !isolation.own_users() {
        return Ok(None);
    }
    let mut shared = None;
    for other in isolation.namespaces.shares_with().chain(&isolation.namespaces.users_of) {
        let found = identity::resolve(entries, other)?;
        let range = {
            let live = found.live();
            (live.record.range, live.record.large_ids)
        };
        if shared.is_some_and(|known| known != range) {
            let rule = "--pid and --ipc name containers with different user namespaces; name the same container in both";
            return Err(EngineError::invalid("ipc", rule));
        }
        shared = Some(range);
    }
    Ok(shared)
}
