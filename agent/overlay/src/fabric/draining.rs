//! Tasks that were withdrawn while they served, as when their node counts as down. Only its agent may be away, so their
//! routes stay for a moment: they get no new connections, and requests under way are answered. Pure.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use proto::v1::{Fabric, FabricTask, NetworkAddress};

use super::known::Known;

/// After that their connections are reset, so that no client waits for a host that is really gone.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

/// When the route of each task goes, by its id.
#[derive(Debug, Default)]
pub(super) struct Draining(BTreeMap<String, Instant>);

impl Draining {
    /// Rewrites a message before `known` takes it in: tasks that still serve are kept instead of removed, and those
    /// kept earlier are removed once they are due or in the way. Answers whether any began to drain.
    pub(super) fn rewrite(&mut self, known: &Known, message: &mut Fabric, now: Instant) -> bool {
        for task in &message.tasks {
            self.0.remove(&task.task_id);
        }
        let given: HashSet<&NetworkAddress> = message.tasks.iter().flat_map(|task| &task.addresses).collect();
        let may_stay = |task: &&FabricTask| !is_in_the_way(task, message, &given);
        let serving = message.removed_tasks.iter().filter_map(|id| known.task(id));
        let kept: Vec<FabricTask> = serving
            .filter(|task| task.ready && !task.service_id.is_empty())
            .filter(may_stay)
            .map(|task| FabricTask { ready: false, ports: Vec::new(), ..task.clone() })
            .collect();
        let over = self.0.extract_if(.., |id, due| *due <= now || known.task(id).filter(may_stay).is_none());
        let over: Vec<String> = over.map(|(id, _)| id).collect();
        let began = !kept.is_empty();
        self.0.extend(kept.iter().map(|task| (task.task_id.clone(), now + TIMEOUT)));
        message.removed_tasks.retain(|id| !self.0.contains_key(id));
        message.removed_tasks.extend(over);
        message.tasks.extend(kept);
        began
    }
}

/// Whether the message takes away the task's node or network, or gives its address to another.
fn is_in_the_way(task: &FabricTask, message: &Fabric, given: &HashSet<&NetworkAddress>) -> bool {
    message.removed_nodes.contains(&task.node_id)
        || task
            .addresses
            .iter()
            .any(|held| message.removed_networks.contains(&held.network_id) || given.contains(held))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serving(id: &str) -> Fabric {
        let task = FabricTask {
            task_id: id.into(),
            service_id: "web".into(),
            node_id: "node".into(),
            addresses: vec![NetworkAddress { network_id: "net".into(), address: "10.0.0.7".into() }],
            ready: true,
            ..FabricTask::default()
        };
        Fabric { tasks: vec![task], ..Fabric::default() }
    }

    /// Whether a withdrawn task is ready after one more message; `None` when it is gone.
    fn after(next: Fabric, delay: Duration) -> Option<bool> {
        let mut known = Known::new(serving("old"));
        let mut draining = Draining::default();
        let now = Instant::now();
        let withdrawal = Fabric { removed_tasks: vec!["old".into()], ..Fabric::default() };
        for (mut message, at) in [(withdrawal, now), (next, now + delay)] {
            assert_eq!(draining.rewrite(&known, &mut message, at), at == now);
            known.apply(message);
        }
        known.task("old").map(|task| task.ready)
    }

    #[test]
    fn a_withdrawn_task_keeps_its_route_until_the_timeout() {
        assert_eq!(after(Fabric::default(), TIMEOUT / 2), Some(false));
        assert_eq!(after(Fabric::default(), TIMEOUT), None);
        assert_eq!(after(serving("old"), TIMEOUT), Some(true), "it came back");
    }

    #[test]
    fn it_goes_at_once_with_its_address_node_or_network() {
        let node = Fabric { removed_nodes: vec!["node".into()], ..Fabric::default() };
        let network = Fabric { removed_networks: vec!["net".into()], ..Fabric::default() };
        for message in [serving("new"), node, network] {
            assert_eq!(after(message, TIMEOUT / 2), None);
        }
    }
}
