//! Keeps a task from starting on data that its predecessor still writes, whatever the controller says.
//!
//! Only a container that runs, or is being started or stopped, makes a task wait. So two waiting tasks never wait for
//! each other.

use std::fmt;
use std::path::PathBuf;

use container_spec::task::STACK_LABEL;
use proto::v1::TaskAssignment;

/// Something that a container writes and that outlives it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Data {
    /// A volume, by name.
    Volume(String),
    /// A path of the host.
    Path(PathBuf),
}

impl Data {
    /// Whether writing to one can change the other.
    pub fn overlaps(&self, other: &Data) -> bool {
        match (self, other) {
            (Data::Path(one), Data::Path(other)) => one.starts_with(other) || other.starts_with(one),
            _ => self == other,
        }
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Data::Volume(name) => write!(f, "volume {name}"),
            Data::Path(path) => write!(f, "{}", path.display()),
        }
    }
}

/// A container of this node that mounts data writable.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Writer {
    /// The container's name.
    pub name: String,
    /// The id of its task, if it is one.
    pub task: Option<String>,
    /// Its project, if `docker compose` created it.
    pub compose_project: Option<String>,
    /// It runs, or is being started or stopped.
    pub is_running: bool,
    /// What it writes when it runs.
    pub data: Vec<Data>,
}

/// The name of the stack that a task belongs to.
pub fn stack_name(task: &TaskAssignment) -> Option<&str> {
    task.stack.as_ref()?;
    task.container.as_ref()?.labels.get(STACK_LABEL).map(String::as_str)
}

/// What `task` has to wait for before it starts, as a message for its status.
///
/// `writers` includes the task's own container. `wanted` gives the assignment of a task that is to keep running, and
/// `None` for one that is to stop, has ended, or that the controller has not named yet.
pub fn wait_reason<'a>(
    task: &TaskAssignment,
    writers: &[Writer],
    wanted: impl Fn(&str) -> Option<&'a TaskAssignment>,
) -> Option<String> {
    let is_own = |writer: &Writer| writer.task.as_ref() == Some(&task.task_id);
    let own = writers.iter().find(|writer| is_own(writer))?;
    let allows_overlap = task.options.as_ref().is_some_and(|options| options.allow_overlap);
    // As in Swarm, a service outside of stacks may start first on a path of the host.
    let is_guarded = |data: &&Data| task.stack.is_some() || matches!(data, Data::Volume(_));
    let is_same_slot =
        |other: &TaskAssignment| other.service_name == task.service_name && other.slot == task.slot;
    writers.iter().filter(|writer| writer.is_running && !is_own(writer)).find_map(|writer| {
        let is_shared = |data: &&Data| writer.data.iter().any(|other| other.overlaps(data));
        let data = own.data.iter().filter(is_guarded).find(is_shared)?;
        let name = &writer.name;
        match (&writer.task, writer.compose_project.as_deref()) {
            (Some(id), _) if !allows_overlap && wanted(id).is_none_or(is_same_slot) => {
                Some(format!("waiting for task {name} to stop: it still writes to {data}"))
            }
            (None, Some(project)) if stack_name(task) == Some(project) => Some(format!(
                "waiting for container {name} to stop: it writes to {data}; run `docker compose down` on this node"
            )),
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use proto::v1::{ContainerSpec, StackRules, TaskOptions};

    use super::*;

    fn task(id: &str, service: &str, slot: u32) -> TaskAssignment {
        let labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
        TaskAssignment {
            task_id: id.into(),
            service_name: service.into(),
            slot,
            container: Some(ContainerSpec { labels, ..ContainerSpec::default() }),
            stack: Some(StackRules::default()),
            ..TaskAssignment::default()
        }
    }

    fn writer(id: &str, source: &str) -> Writer {
        let data =
            if source.starts_with('/') { Data::Path(source.into()) } else { Data::Volume(source.into()) };
        Writer {
            name: id.into(),
            task: Some(id.into()),
            is_running: true,
            data: vec![data],
            ..Writer::default()
        }
    }

    fn waits(new: &TaskAssignment, source: &str, other: Writer, wanted: Option<&TaskAssignment>) -> bool {
        let own = Writer { is_running: false, ..writer(&new.task_id, source) };
        wait_reason(new, &[other, own], |_| wanted).is_some()
    }

    #[test]
    fn a_task_waits_for_its_slot_and_for_unwanted_tasks_but_shares_with_others() {
        let new = task("new", "db", 1);
        assert!(waits(&new, "v", writer("old", "v"), Some(&task("old", "db", 1))));
        assert!(waits(&new, "v", writer("old", "v"), None));
        assert!(waits(&new, "/srv/db/main", writer("old", "/srv/db/"), None));
        assert!(!waits(&new, "v", writer("old", "v"), Some(&task("old", "db", 2))));
        assert!(!waits(&new, "v", writer("old", "v"), Some(&task("old", "backup", 1))));
        assert!(!waits(&new, "v", writer("old", "w"), None));
        assert!(!waits(&new, "/srv/db2", writer("old", "/srv/db"), None));
        assert!(!waits(&new, "v", Writer { is_running: false, ..writer("old", "v") }, None));
    }

    #[test]
    fn overlap_can_be_allowed_and_paths_count_only_in_stacks() {
        let options = Some(TaskOptions { allow_overlap: true, ..TaskOptions::default() });
        assert!(!waits(&TaskAssignment { options, ..task("new", "db", 1) }, "v", writer("old", "v"), None));
        let plain = TaskAssignment { stack: None, ..task("new", "db", 1) };
        assert!(waits(&plain, "v", writer("old", "v"), None));
        assert!(!waits(&plain, "/srv", writer("old", "/srv"), None));
    }

    #[test]
    fn a_stack_waits_for_the_compose_project_of_its_name() {
        let of = |project: Option<&str>| Writer {
            task: None,
            compose_project: project.map(str::to_owned),
            ..writer("shop-db-1", "v")
        };
        let new = task("new", "db", 1);
        assert!(waits(&new, "v", of(Some("shop")), None));
        assert!(!waits(&new, "v", of(Some("backup")), None));
        assert!(!waits(&new, "v", of(None), None));
    }
}
