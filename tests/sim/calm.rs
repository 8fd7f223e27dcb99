//! What a cluster must come to once nothing goes wrong any more, and what keeps it from there, in words.

use std::collections::{BTreeMap, BTreeSet};

use agent_task::machine::Seen;
use container_spec::mount::cluster::NAME_TAKEN;
use controller_core::object::volume::Volume;
use controller_core::spec::container;
use controller_core::volume::cluster::group::{Group, Groups};
use controller_core::volume::cluster::{failover, moves};
use controller_core::{Availability, Service, State, Task, TaskState, schedule, volume};

use crate::judge::one_off::OneOffs;
use crate::member::Member;
use crate::people::is_good;
use crate::world::World;

mod colocation;
mod routes;

impl World {
    /// Why the cluster has not come to rest; `None` when it has.
    pub(crate) fn unrest(&self) -> Option<String> {
        let Some(leader) = self.leader() else { return Some("nobody leads".to_owned()) };
        let state = self.members[leader].process.as_ref().map(|process| &process.state)?;
        let applied = |member: usize| self.members[member].process.as_ref().map(|process| process.applied);
        if let Some(why) = self.ungrouped(leader, state) {
            return Some(why);
        }
        if applied(leader) != Some(self.judge.entries()) || applied(leader) < Some(self.judge.floor) {
            return Some(format!("{:?} of {} entries are applied", applied(leader), self.judge.entries()));
        }
        if let Some(node) = state.nodes().find(|node| !node.is_ready()) {
            return Some(format!("node {} is {:?}: {}", node.name, node.status, node.status_message));
        }
        let services = state.services().filter_map(|service| self.unsettled(state, service)).next();
        services
            .or_else(|| self.strays(state))
            .or_else(|| self.judge.stacks.unsettled(state))
            .or_else(|| self.misrouted(state))
            .or_else(|| state.cluster_volumes().find_map(|volume| unsettled_volume(state, volume)))
            .or_else(|| undrained(state))
            .or_else(|| {
                crate::member::underlay::is_due(state).then(|| "the cluster is not encrypted".to_owned())
            })
            .or_else(|| colocation::apart(state))
            .or_else(|| self.judge.messages.unsettled(state))
    }

    /// Why the controllers are not those that the state names, all of them with the same log.
    fn ungrouped(&self, leader: usize, state: &State) -> Option<String> {
        let group = self.members[leader].process.as_ref()?.driver.members();
        let applied = |member: &Member| member.process.as_ref().map(|process| process.applied);
        let last = applied(&self.members[leader]);
        for member in self.members.iter().filter(|member| member.allowed || member.process.is_some()) {
            let number = member.id;
            let has = applied(member);
            if state.controller(number).is_none() {
                return Some(format!("controller number {number} runs and was removed"));
            }
            if has != last {
                return Some(format!("controller number {number} has applied {has:?} of {last:?}"));
            }
            if !group.iter().any(|one| one.id == number && one.voter) {
                return Some(format!("controller number {number} has no vote"));
            }
        }
        let left = group.iter().find(|one| state.controller(one.id).is_none())?;
        Some(format!("controller number {} was removed and still belongs to the group", left.id))
    }

    /// Adds every task to the story.
    pub(crate) fn tell_tasks(&mut self) {
        let process = self.leader().and_then(|leader| self.members[leader].process.as_ref());
        let Some(state) = process.map(|process| process.state.clone()) else { return };
        for task in state.tasks() {
            let service = &task.spec.service_name;
            let version = task.spec_version;
            self.tell(|| {
                let image = &task.spec.container.image;
                let node = task.node.and_then(|id| state.node(&id)).map_or("-", |node| &node.name);
                let is = task.state;
                let to_be = task.desired;
                let made = task.made_in;
                let words = [task.message.as_str(), task.error.as_str()].concat();
                format!(
                    "{} {service}.{} {image} r{version} made {made} on {node}: {is}, to be {to_be} {words}",
                    task.id, task.slot
                )
            });
        }
        for host in 0..self.plan.hosts {
            let line = self.hosts[host].agent.as_ref().map(|agent| agent.line);
            let ends = line.flatten().and_then(|line| self.lines.get(&line)).map(|ends| format!("{ends:?}"));
            self.tell(|| format!("the agent of n{} has session {line:?}: {ends:?}", host + 1));
        }
        for service in state.services() {
            self.tell(|| format!("{} r{} {:?}", service.spec.name, service.spec_version, service.update));
        }
        for volume in state.locations() {
            self.tell(|| format!("{} is on {}", volume.title(), volume.place()));
        }
        for volume in state.cluster_volumes() {
            self.tell(|| format!("{volume:?}"));
        }
    }

    /// Why a service is not as it was asked for. What a bad image comes to is nobody's promise.
    fn unsettled(&self, state: &State, service: &Service) -> Option<String> {
        if container::is_one_off(&service.spec.container) {
            return OneOffs::unsettled(state, service);
        }
        let name = &service.spec.name;
        if !is_good(&service.template.container.image) || colocation::joins_a_bad_one(state, service) {
            return None;
        }
        // No node has room for one more: that is said of the task, and there the promise ends.
        let is_full = |task: &&std::sync::Arc<controller_core::Task>| {
            let refuses = |node| schedule::refusal(state, task, node, None).is_some();
            task.is_unplaced()
                && !task.message.is_empty()
                && (state.nodes().all(|node| refuses(&node.id))
                    || colocation::lacks_owner(state, task)
                    || shares_a_new_volume_with_a_waiting_task(state, task))
        };
        let waiting = state.tasks_of_service(&service.id).filter(is_full).count();
        if waiting == 0 && service.update.state.is_active() {
            return Some(format!("{name} is still {:?}", service.update.state));
        }
        let runs = |task: &&std::sync::Arc<controller_core::Task>| {
            task.takes_connections()
                && task.node.is_some_and(|node| self.has_container(&node, task.id.as_str()))
        };
        let running = state.tasks_of_service(&service.id).filter(runs).count();
        (running + waiting < usize::try_from(service.spec.replicas).unwrap_or(0))
            .then(|| format!("{running} tasks of {name} run, not {}", service.spec.replicas))
    }

    fn has_container(&self, node: &controller_core::NodeId, task: &str) -> bool {
        let on_it = |host: &&crate::host::Host| host.powered && host.node == *node;
        self.hosts.iter().filter(on_it).any(|host| {
            host.containers.get(task).is_some_and(|known| matches!(known.seen, Seen::Running { .. }))
        })
    }

    /// A container that runs although nobody wants it.
    fn strays(&self, state: &State) -> Option<String> {
        for host in self.hosts.iter().filter(|host| host.powered) {
            for (id, container) in &host.containers {
                let task = id.parse().ok().and_then(|id| state.task(&id));
                let runs = matches!(container.seen, Seen::Running { .. });
                let wanted = task.is_some_and(|task| task.is_wanted() && task.node == Some(host.node));
                if runs && !wanted || task.is_none() {
                    let what = task.map_or("forgotten".to_owned(), |task| {
                        format!("{} and to be {}", TaskState::to_string(&task.state), task.desired)
                    });
                    return Some(format!("a container of task {id} is left, which is {what}"));
                }
            }
        }
        None
    }
}

/// A new volume is created only on a node that suits all who mount it, so they wait together while there is none.
fn shares_a_new_volume_with_a_waiting_task(state: &State, task: &Task) -> bool {
    let Some(stack) = state.stack_of(&task.spec.container) else { return false };
    let new_volumes = |task: &Task| -> BTreeSet<String> {
        let names = volume::sources_of(task).map(|source| source.name);
        names.filter(|name| volume::locate(state, &stack.name, name).is_none()).collect()
    };
    let mut waiting = state.tasks().filter(|other| other.service != task.service && other.is_unplaced());
    task.message.starts_with("waits for its data")
        && waiting.any(|other| !new_volumes(other).is_disjoint(&new_volumes(task)))
}

/// Why a cluster volume is not at rest with all its copies. One whose node is gone waits for an operator.
fn unsettled_volume(state: &State, volume: &Volume) -> Option<String> {
    let name = &volume.name;
    if volume.moving().is_some() || volume.fence().is_some() {
        return Some(format!("volume {name} is still being moved or failed over"));
    }
    if failover::is_lost(state, volume) {
        return None;
    }
    let is_behind = volume.copies.values().any(|copy| copy.error.is_empty() && copy.snapshot.is_empty());
    (volume.pending().is_some() || is_behind)
        .then(|| format!("volume {name} or a copy of it is not complete"))
}

/// Which volume is still on a drained node although another node can take it.
fn undrained(state: &State) -> Option<String> {
    let groups = Groups::of(state);
    // Only the target knows what it has, and it never overwrites that.
    let is_name_taken = |name: &String| {
        let failure = state.cluster_volume(name).and_then(|volume| volume.move_failure.as_ref());
        failure.is_some_and(|failure| failure.reason.contains(NAME_TAKEN))
    };
    let is_due = |group: &&Group<'_>| {
        state.node(&group.node).is_some_and(|node| node.availability == Availability::Drain)
            && group.names.iter().any(|name| state.cluster_volume(name).is_some_and(|it| !it.is_new()))
            && moves::drain_target(state, group, &BTreeMap::new()).is_ok()
            && !group.names.iter().any(is_name_taken)
    };
    groups.iter().find(is_due).map(|group| format!("{:?} are still on a drained node", group.names))
}
