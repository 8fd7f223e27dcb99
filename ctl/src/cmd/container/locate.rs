//! Finding the task that is meant: `web.1` names slot 1 of service web, wherever it runs. The command then goes to its
//! node, through a controller.

use proto::v1::{ListServicesRequest, ListTasksRequest, Task, TaskState};
use tonic::Code;

use crate::context::Config;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::state_name;

/// Characters of an id in a cluster, and of its beginning that lists show.
const ID_LENGTH: usize = 25;
const SHORT_LENGTH: usize = 12;

/// What a name may mean beside a container of this host.
#[derive(Debug, PartialEq, Eq)]
enum Meant {
    Slot(String, u32),
    Id(String),
    /// The beginning of an id.
    Short(String),
}

fn meant(name: &str) -> Option<Meant> {
    let is_id = |byte: u8| byte.is_ascii_digit() || byte.is_ascii_lowercase();
    if name.len() == ID_LENGTH && name.bytes().all(is_id) {
        return Some(Meant::Id(name.to_owned()));
    }
    // Ids of containers have no letter behind f.
    if name.len() == SHORT_LENGTH && name.bytes().all(is_id) && name.bytes().any(|byte| byte > b'f') {
        return Some(Meant::Short(name.to_owned()));
    }
    let (service, slot) = name.split_once('.')?;
    Some(Meant::Slot(service.to_owned(), slot.parse().ok()?))
}

/// If `name` is a task of the cluster, makes it that task's id, and `global` lead to its node. Whoever names a host or a
/// socket means a container there.
///
/// # Errors
/// When the cluster can't be asked, or knows the service but no container of such a task.
pub(super) async fn task(global: &Global, name: &mut String) -> Result<Global, CommandError> {
    let mut global = global.clone();
    if global.node.is_some() || global.agent_socket.is_some() {
        return Ok(global);
    }
    let config = Config::known()?;
    let Ok(context) = config.select(global.context.as_deref()) else { return Ok(global) };
    let has_host = context.agent.is_some() || context.ssh()?.is_some();
    let meant = meant(name);
    // A host knows the `container_name` of its tasks, and must not need a controller for its own containers.
    if meant.is_none() && has_host {
        return Ok(global);
    }
    let Some(mut control) = crate::client::control_if_any(context, global.stale).await? else {
        return Ok(global);
    };
    let meant = if let Some(meant) = meant {
        meant
    } else {
        let mut services = control.list_services(ListServicesRequest::default()).await?.into_inner().services;
        services.retain(|service| !name.is_empty() && service.container_name == *name);
        let [only] = &services[..] else { return Ok(global) };
        Meant::Slot(only.id.clone(), 1)
    };
    let request = match &meant {
        Meant::Slot(service, _) => {
            ListTasksRequest { service: service.clone(), ..ListTasksRequest::default() }
        }
        Meant::Id(id) => ListTasksRequest { id: id.clone(), ..ListTasksRequest::default() },
        Meant::Short(_) => ListTasksRequest::default(),
    };
    let tasks = match control.list_tasks(request).await {
        Ok(answer) => answer.into_inner().tasks,
        // Then it is a container of this host, if there are any.
        Err(status) if status.code() == Code::NotFound && has_host => {
            return Ok(global);
        }
        Err(status) => return Err(status.into()),
    };
    let found = newest(tasks, &meant);
    if found.is_none() && matches!(meant, Meant::Short(_)) {
        // A container may be called so.
        return Ok(global);
    }
    let task = found.ok_or_else(|| {
        let service = name.split('.').next().unwrap_or_default();
        CommandError::new(Kind::NotFound, format!("there is no task {name}"))
            .hint(format!("list the tasks:  ctl service ps {service}"))
    })?;
    if let Some(why) = without_container(&task) {
        return Err(CommandError::new(Kind::NotFound, why)
            .hint(format!("see why:  ctl service explain {}", task.service_name)));
    }
    global.node = Some(task.node_id);
    *name = task.id;
    Ok(global)
}

/// Why a task has no container, if it has none.
fn without_container(task: &Task) -> Option<String> {
    let is_made = task.state > TaskState::Preparing as i32 && task.state != TaskState::Rejected as i32;
    if is_made && !task.node_id.is_empty() {
        return None;
    }
    let why = if task.error.is_empty() { &task.message } else { &task.error };
    let service = &task.service_name;
    let slot = task.slot;
    let state = state_name(task.state);
    let why = if *why == state { String::new() } else { format!(": {why}") };
    Some(format!("task {service}.{slot} has no container; it is {state}{why}"))
}

/// The one that runs and is to run, not one on a node that is lost; else the last one, whose log may still be there.
fn newest(tasks: Vec<Task>, meant: &Meant) -> Option<Task> {
    let fits = |task: &Task| match meant {
        Meant::Slot(_, slot) => task.slot == *slot,
        Meant::Id(id) => task.id == *id,
        Meant::Short(beginning) => task.id.starts_with(beginning),
    };
    let runs = |task: &Task| {
        task.state == TaskState::Running as i32 && task.desired_state <= TaskState::Running as i32
    };
    tasks.into_iter().filter(fits).max_by_key(|task| (runs(task), task.created_at_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_named_by_its_slot_or_its_id() {
        assert_eq!(meant("web.1"), Some(Meant::Slot("web".into(), 1)));
        let id = "a".repeat(ID_LENGTH);
        assert_eq!(meant(&id), Some(Meant::Id(id.clone())));
        assert_eq!(meant("k2v7c0qj3m4x"), Some(Meant::Short("k2v7c0qj3m4x".into())));
        for name in ["0123456789ab", "web", "web.x", "web.1.abc", "quiet_otter"] {
            assert_eq!(meant(name), None, "{name}");
        }
    }

    #[test]
    fn the_running_one_is_meant_before_later_ones() {
        let task = |id: &str, state: TaskState, created_at_ms| Task {
            id: id.into(),
            slot: 1,
            node_id: "n".into(),
            state: state.into(),
            created_at_ms,
            ..Task::default()
        };
        let tasks = vec![task("a", TaskState::Running, 1), task("b", TaskState::Preparing, 2)];
        let slot = Meant::Slot("web".into(), 1);
        assert_eq!(newest(tasks, &slot).unwrap().id, "a");
        assert!(newest(vec![], &slot).is_none());
        let lost = Task { desired_state: TaskState::Shutdown.into(), ..task("a", TaskState::Running, 1) };
        let tasks = vec![lost, task("b", TaskState::Failed, 2)];
        assert_eq!(newest(tasks, &slot).unwrap().id, "b", "its node may not answer");
    }

    #[test]
    fn a_task_without_a_container_says_why() {
        let task = |state: TaskState, node: &str, message: &str| Task {
            service_name: "web".into(),
            slot: 1,
            state: state.into(),
            node_id: node.into(),
            message: message.into(),
            ..Task::default()
        };
        let why = |state, node, message| without_container(&task(state, node, message));
        assert_eq!(why(TaskState::Running, "n", "running"), None);
        assert_eq!(why(TaskState::Failed, "n", ""), None, "its log is still there");
        let pending = why(TaskState::Pending, "", "no suitable node").expect("it has none");
        assert_eq!(pending, "task web.1 has no container; it is pending: no suitable node");
        assert!(why(TaskState::Rejected, "n", "no such image").is_some());
        assert!(why(TaskState::Preparing, "n", "preparing").expect("none yet").ends_with("it is preparing"));
    }
}
