//! Names in a service's specification that stand for something else in each of its tasks: `{{.Task.Slot}}`. What is not
//! known is left as it is, since programs have braces of their own.

use container_spec::placeholder;
use proto::v1::{ContainerSpec, Mount, TaskAssignment};
use serde_json::{Map, Value};

/// The values of a task's placeholders, by name.
#[derive(Debug)]
pub(crate) struct Names(Vec<(&'static str, String)>);

impl Names {
    /// The values for a task on this node.
    pub(super) fn of(task: &TaskAssignment, node_id: &str, node_name: &str) -> Self {
        let name = format!("{}.{}.{}", task.service_name, task.slot, task.task_id);
        Self(vec![
            (".Service.ID", task.service_id.clone()),
            (".Service.Name", task.service_name.clone()),
            (".Node.ID", node_id.to_owned()),
            (".Node.Hostname", node_name.to_owned()),
            (".Task.ID", task.task_id.clone()),
            (".Task.Name", name),
            (".Task.Slot", task.slot.to_string()),
        ])
    }

    /// The same as a template has them: `.Task.Slot` is `Slot` in `Task`.
    pub(super) fn tree(&self) -> Value {
        let mut tree = Map::new();
        for (name, value) in &self.0 {
            let Some((group, name)) = name[1..].split_once('.') else { continue };
            let group = tree.entry(group).or_insert_with(|| Value::Object(Map::new()));
            group[name] = Value::String(value.clone());
        }
        Value::Object(tree)
    }

    fn fill(&self, text: &mut String) {
        placeholder::fill(text, &self.0);
    }

    /// Fills in host name, variables and mounts.
    pub(super) fn fill_in(&self, container: &mut ContainerSpec, mounts: &mut [Mount]) {
        self.fill(&mut container.hostname);
        container.env.iter_mut().for_each(|variable| self.fill(variable));
        for mount in mounts {
            self.fill(&mut mount.source);
            self.fill(&mut mount.target);
            self.fill(&mut mount.subpath);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_names_are_filled_in_and_others_stay() {
        let task = TaskAssignment {
            service_name: "db".into(),
            slot: 3,
            task_id: "t".into(),
            ..TaskAssignment::default()
        };
        let names = Names::of(&task, "id", "n1");
        assert!(
            names.0.iter().map(|(name, _)| *name).eq(placeholder::NAMES),
            "the controller knows the same"
        );
        for (text, expected) in [
            ("{{.Service.Name}}-{{ .Task.Slot }}", "db-3"),
            ("{{.Node.Hostname}}", "n1"),
            ("{{.Other}} {{.Node.ID}} {{", "{{.Other}} id {{"),
            ("{{{{.Task.Slot}}}}", "{{3}}"),
            ("é{{", "é{{"),
        ] {
            let mut text = text.to_owned();
            names.fill(&mut text);
            assert_eq!(text, expected);
        }
    }
}
