//! Docker's names for the fields of the cluster's objects, as its `--format` has them.

use serde_json::{Value, json};

use super::{FileRow, Named, NodeRow, Row, ServiceRow, TaskRow, short};
use crate::listed;

/// `running` as Docker writes it: `Running`.
fn capital(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
}

impl Named for ServiceRow {
    fn fields(&self) -> Vec<(&'static str, &'static str, Value)> {
        let replicas = self.cells().swap_remove(2);
        vec![
            ("ID", "ID", short(&self.id).into()),
            ("Name", "NAME", self.name.clone().into()),
            ("Mode", "MODE", self.mode.into()),
            ("Replicas", "REPLICAS", replicas.into()),
            ("Image", "IMAGE", self.image.clone().into()),
            ("Ports", "PORTS", self.ports.clone().into()),
        ]
    }
}

impl Named for TaskRow {
    fn fields(&self) -> Vec<(&'static str, &'static str, Value)> {
        let mut cells = self.cells();
        let error = cells.pop().unwrap_or_default();
        let id = cells.swap_remove(0);
        // The age is that of the last report, and not of the outage.
        let state = if self.node_down {
            capital(self.shown_state)
        } else {
            format!("{} {} ago", capital(self.state), self.age)
        };
        vec![
            ("ID", "ID", id.into()),
            ("Name", "NAME", format!("{}.{}", self.service, self.slot).into()),
            ("Image", "IMAGE", self.image.clone().into()),
            ("Node", "NODE", self.node.clone().into()),
            ("DesiredState", "DESIRED STATE", capital(self.desired_state).into()),
            ("CurrentState", "CURRENT STATE", state.into()),
            ("Restarts", "RESTARTS", self.restarts.into()),
            ("Error", "ERROR", error.into()),
        ]
    }
}

impl Named for NodeRow {
    fn fields(&self) -> Vec<(&'static str, &'static str, Value)> {
        vec![
            ("ID", "ID", self.id.clone().into()),
            ("Hostname", "HOSTNAME", self.name.clone().into()),
            ("Status", "STATUS", capital(self.status).into()),
            ("Availability", "AVAILABILITY", capital(self.availability).into()),
            ("ManagerStatus", "MANAGER STATUS", capital(self.manager_status).into()),
            ("Self", "SELF", false.into()),
            ("EngineVersion", "ENGINE VERSION", self.version.clone().into()),
        ]
    }
}

impl Named for FileRow {
    fn fields(&self) -> Vec<(&'static str, &'static str, Value)> {
        let own = json!(self);
        let of = |key: &str| own.get(key).cloned().unwrap_or_default();
        let labels = of("labels");
        vec![
            ("ID", "ID", of("id")),
            ("Name", "NAME", of("name")),
            ("CreatedAt", "CREATED", of("created")),
            ("UpdatedAt", "UPDATED", of("updated")),
            ("Labels", "LABELS", listed(&labels).into()),
            ("Label", "LABEL", labels),
        ]
    }
}

#[cfg(test)]
mod tests {
    use proto::v1;

    use super::*;

    #[test]
    fn a_task_of_a_node_that_is_down_is_not_shown_as_running() {
        let task =
            v1::Task { state: v1::TaskState::Running.into(), is_node_down: true, ..v1::Task::default() };
        let row = TaskRow::seen(&task, 0);

        assert_eq!(row.cells()[6], "node down");
        assert_eq!(row.fields()[5].2, "Node down");
        assert_eq!(json!(row)["node_down"], true);
    }

    #[test]
    fn tasks_and_nodes_are_described_as_in_docker() {
        let state = v1::TaskState::Running.into();
        let desired = v1::TaskState::Running.into();
        let task = v1::Task {
            id: "abcdefghijklmnop".into(),
            service_name: "web".into(),
            slot: 2,
            state,
            desired_state: desired,
            state_since_ms: 1_000,
            ..v1::Task::default()
        };
        let fields = TaskRow::seen(&task, 61_000).fields();
        let of =
            |name: &str| fields.iter().find(|(known, ..)| *known == name).map(|(.., value)| value.clone());
        assert_eq!(of("ID"), Some("abcdefghijkl".into()));
        assert_eq!(of("Name"), Some("web.2".into()));
        assert_eq!(of("DesiredState"), Some("Running".into()));
        assert_eq!(of("CurrentState"), Some("Running 60s ago".into()));
        let node = v1::Node { status: v1::node::Status::Ready.into(), ..v1::Node::default() };
        assert_eq!(NodeRow::from(&node).fields()[2].2, "Ready");
        let manager = Some(v1::ManagerStatus { is_leader: true, ..v1::ManagerStatus::default() });
        assert_eq!(NodeRow::from(&node).fields()[4].2, "");
        assert_eq!(NodeRow::from(&v1::Node { manager, ..node }).fields()[4].2, "Leader");
    }
}
