//! Finding the task that is meant: `web.1` names slot 1 of service web, wherever it runs, and `web` one of its tasks. The
//! command then goes to that task's node, through a controller.

use ctl_client::Target;
use proto::v1::{ListServicesRequest, ListTasksRequest, Service, Task, TaskState};
use tonic::Code;

use crate::client::Control;
use crate::cmd::folder::{self, Meaning};
use crate::context::{Config, Context};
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

/// Where a command goes.
#[derive(Debug)]
pub(super) struct Located {
    pub(super) global: Global,
    pub(super) named: Named,
}

/// What the user has named.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Named {
    Container,
    /// A service's task, by a `container_name` that is also the service's name.
    Both,
    Service,
}

/// If `name` is a task or a service of the cluster, makes it a task's ID, and the result lead to that task's node. `slot`
/// chooses among a service's tasks.
///
/// # Errors
/// When the cluster can't be asked, or knows the service but no container of such a task.
pub(super) async fn task(
    global: &Global,
    name: &mut String,
    slot: Option<u32>,
) -> Result<Located, CommandError> {
    let mut named = Named::Container;
    let mut task = named_task(global, name).await?;

    if task.is_none() {
        match folder::meaning(global, name).await? {
            Meaning::Service(service) => {
                task = Some(task_of(global, &service, slot).await?);
                named = Named::Service;
            }
            Meaning::Both(service) if service.container_name == *name => named = Named::Both,
            Meaning::Both(service) => folder::point_to(&service, name),
            Meaning::Container => {}
        }
    }
    if slot.is_some_and(|slot| slot != 1) && named != Named::Service {
        return Err(CommandError::new(
            Kind::Usage,
            format!("--index is for services, and {name} is not one"),
        ));
    }
    if task.is_none() {
        task = task_by_container_name(global, name).await?;
    }
    if task.is_none() && !folder::has_host(global).await && Target::from(global).has_cluster() {
        let message = format!("the cluster has no service {name:?}, and this machine runs no containers");
        return Err(CommandError::new(Kind::Environment, message)
            .hint("list the services:  ctl service ls")
            .hint("for a container of a node, add --node NAME"));
    }

    Ok(Located { global: lead_to(global, task, name)?, named })
}

/// As [`task`], but on a host a service's name means nothing: scripts inspect a name to learn whether a container has it.
pub(super) async fn to_inspect(global: &Global, name: &mut String) -> Result<Global, CommandError> {
    if !folder::has_host(global).await {
        return Ok(task(global, name, None).await?.global);
    }

    let mut task = named_task(global, name).await?;
    if task.is_none() {
        task = task_by_container_name(global, name).await?;
    }
    lead_to(global, task, name)
}

fn lead_to(global: &Global, task: Option<Task>, name: &mut String) -> Result<Global, CommandError> {
    let Some(task) = task else { return Ok(global.clone()) };
    if let Some(why) = without_container(&task) {
        return Err(CommandError::new(Kind::NotFound, why)
            .hint(format!("see why:  ctl service explain {}", task.service_name)));
    }

    *name = task.id;
    Ok(global.on_node(&task.node_id))
}

/// The cluster, and whether the context has a host too. `None` if the command is about a host only: whoever names a node or a
/// socket means a container there.
async fn cluster(global: &Global) -> Result<Option<(Control, bool)>, CommandError> {
    if global.node.is_some() || global.agent_socket.is_some() && global.project.is_none() {
        return Ok(None);
    }
    let config = Config::known()?;
    let Ok(context) = config.select(global.context.as_deref()) else { return Ok(None) };

    let control = crate::client::control_if_any(context, global.stale).await?;
    Ok(control.map(|control| (control, context.has_host())))
}

/// The task that a name such as `web.1`, or an ID, means.
async fn named_task(global: &Global, name: &str) -> Result<Option<Task>, CommandError> {
    let Some(meant) = meant(name) else { return Ok(None) };
    let Some((mut control, has_host)) = cluster(global).await? else { return Ok(None) };

    let mut request = match &meant {
        Meant::Slot(service, _) => {
            ListTasksRequest { service: service.clone(), ..ListTasksRequest::default() }
        }
        Meant::Id(id) => ListTasksRequest { id: id.clone(), ..ListTasksRequest::default() },
        Meant::Short(_) => ListTasksRequest::default(),
    };
    let mut answer = control.list_tasks(request.clone()).await;

    // A service of that name in the cluster comes before the project's, except in `ctl compose`.
    let is_unknown = answer.as_ref().is_err_and(|status| status.code() == Code::NotFound);
    if let Meant::Slot(service, _) = &meant
        && (is_unknown || global.project.is_some())
    {
        match folder::meaning(global, service).await? {
            Meaning::Service(service) | Meaning::Both(service) => {
                request.service = folder::name_of(&service).to_owned();
                answer = control.list_tasks(request.clone()).await;
            }
            // Then it is a container of this host, if there are any.
            Meaning::Container if has_host => return Ok(None),
            Meaning::Container => {}
        }
    }

    let tasks = match answer {
        Err(status) if status.code() == Code::NotFound && has_host => return Ok(None),
        answer => answer?.into_inner().tasks,
    };
    match newest(tasks, &meant) {
        Some(task) => Ok(Some(task)),
        // A container or a service may be called so.
        None if matches!(meant, Meant::Short(_)) => Ok(None),
        None => Err(no_task(name, &request.service)),
    }
}

/// A host knows the `container_name` of its tasks, and must not need a controller for its own containers. A laptop asks the cluster.
async fn task_by_container_name(global: &Global, name: &str) -> Result<Option<Task>, CommandError> {
    let config = Config::known()?;
    if name.is_empty() || config.select(global.context.as_deref()).is_ok_and(Context::has_host) {
        return Ok(None);
    }
    let Some((mut control, _)) = cluster(global).await? else { return Ok(None) };

    let mut services = control.list_services(ListServicesRequest::default()).await?.into_inner().services;
    services.retain(|service| service.container_name == name);
    match &services[..] {
        [only] => task_of(global, only, Some(1)).await.map(Some),
        _ => Ok(None),
    }
}

/// The task in that slot; without one, the first that runs.
async fn task_of(global: &Global, service: &Service, slot: Option<u32>) -> Result<Task, CommandError> {
    let name = folder::name_of(service);
    let request = ListTasksRequest { service: service.id.clone(), ..ListTasksRequest::default() };
    let tasks = crate::cmd::control(global).await?.list_tasks(request).await?.into_inner().tasks;

    let running = tasks.iter().filter(|task| runs(task)).map(|task| task.slot).min();
    let Some(slot) = slot.or(running).or(tasks.iter().map(|task| task.slot).min()) else {
        return Err(CommandError::new(Kind::NotFound, format!("service {name} has no task"))
            .hint(format!("see why:  ctl service explain {name}")));
    };
    newest(tasks, &Meant::Slot(name.to_owned(), slot)).ok_or_else(|| no_task(&format!("{name}.{slot}"), name))
}

fn no_task(name: &str, service: &str) -> CommandError {
    CommandError::new(Kind::NotFound, format!("there is no task {name}"))
        .hint(format!("list the tasks:  ctl service ps {service}"))
}

fn runs(task: &Task) -> bool {
    task.state == TaskState::Running as i32 && task.desired_state <= TaskState::Running as i32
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
