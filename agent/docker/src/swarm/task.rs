//! `/tasks`.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use container_spec::task::STACK_LABEL;
use proto::v1::service_spec::Mode;
use proto::v1::{self, TaskState};
use serde_json::{Value, json};

use super::lookup;
use super::object::{generic_resources, object, sorted};
use super::spec::{self, Names};
use crate::error::ApiError;
use crate::query::{Filters, Params};
use crate::state::Shared;
use crate::time::rfc3339;

const FILTERS: [&str; 8] =
    ["_up-to-date", "desired-state", "id", "label", "name", "node", "runtime", "service"];
/// `docker stack rm --detach=false` lists a stack's tasks in a loop without a pause. This is its pause.
const PAUSE: Duration = Duration::from_millis(100);

/// `GET /tasks`.
pub(crate) async fn list(State(shared): State<Shared>, params: Params) -> Result<Json<Value>, ApiError> {
    let cluster = shared.cluster();
    let filters = Filters::of(&params, &FILTERS)?;
    let mut services = Vec::new();
    let mut nodes = Vec::new();
    for name in filters.values("service") {
        services.push(lookup::service(cluster, name).await?);
    }
    for name in filters.values("node") {
        nodes.push(lookup::node(cluster, name).await?.id);
    }
    let request = v1::ListTasksRequest {
        service: if let [only] = &services[..] { only.id.clone() } else { String::new() },
        node: if let [only] = &nodes[..] { only.clone() } else { String::new() },
        ..v1::ListTasksRequest::default()
    };
    let mut tasks = cluster.tasks(request).await?;
    let of_all = services.is_empty();
    if of_all {
        services = cluster.services().await?;
    }
    let by_id: HashMap<&str, &v1::Service> = services.iter().map(|one| (one.id.as_str(), one)).collect();
    let owner = |task: &v1::Task| by_id.get(task.service_id.as_str()).copied();
    tasks.retain(|task| {
        (of_all || owner(task).is_some())
            && (nodes.is_empty() || nodes.contains(&task.node_id))
            && admits(&filters, task, owner(task))
    });
    if !filters.values("label").is_empty() && tasks.iter().any(|task| owner(task).is_none()) {
        tokio::time::sleep(PAUSE).await;
    }
    let specs = Specs::of(&shared, &tasks, &services).await?;
    Ok(Json(tasks.iter().map(|task| shown(task, owner(task), &specs)).collect()))
}

/// What some tasks run.
#[derive(Debug, Default)]
struct Specs {
    names: Names,
    /// Swarm's `TaskTemplate`, by the id of a service and the number of its revision.
    templates: HashMap<(String, u64), Value>,
}

impl Specs {
    async fn of(shared: &Shared, tasks: &[v1::Task], services: &[v1::Service]) -> Result<Self, ApiError> {
        let used: HashSet<_> =
            tasks.iter().map(|task| (task.service_id.as_str(), task.spec_version)).collect();
        let mut revisions = Vec::new();
        for service in services {
            let id = service.id.as_str();
            revisions.extend(used.contains(&(id, service.spec_version)).then(|| service.clone()));
            if !used.iter().any(|(owner, number)| *owner == id && *number != service.spec_version) {
                continue;
            }
            let all = lookup::revisions(shared.cluster(), service).await?;
            for revision in all.into_iter().filter(|one| !one.is_current && used.contains(&(id, one.number)))
            {
                revisions.push(v1::Service {
                    id: id.to_owned(),
                    spec_version: revision.number,
                    image_digest: revision.image_digest.clone(),
                    spec: Some(spec::of_revision(service, revision)),
                    ..v1::Service::default()
                });
            }
        }
        let names = Names::of(shared, &revisions).await?;
        let template = |one: v1::Service| {
            let shown = spec::show(&one.spec.unwrap_or_default(), &one.image_digest, &names);
            ((one.id, one.spec_version), json!(shown.task_template))
        };
        let templates = revisions.into_iter().map(template).collect();
        Ok(Self { names, templates })
    }
}

fn admits(filters: &Filters, task: &v1::Task, service: Option<&v1::Service>) -> bool {
    let has_labels = match service.and_then(|service| service.spec.as_ref()) {
        Some(spec) => filters.admits_labels(&sorted(&spec.labels)),
        // The labels went with the service, so its name says which stack the task is of. Tasks that have ended are left
        // out: `docker stack rm` counts them wrongly, and would never return.
        None => filters.values("label").iter().all(|label| {
            let stack = label.strip_prefix(STACK_LABEL).and_then(|rest| rest.strip_prefix('='));
            let rest = stack.and_then(|stack| task.service_name.strip_prefix(stack));
            rest.is_some_and(|rest| rest.starts_with('_')) && task.state() <= TaskState::Running
        }),
    };
    let is_current = service.is_some_and(|service| service.spec_version == task.spec_version);
    let name = match slot(task, mode(service)) {
        Some(slot) => format!("{}.{slot}.{}", task.service_name, task.id),
        None => format!("{}.{}.{}", task.service_name, task.node_id, task.id),
    };
    has_labels
        && (is_current || filters.values("_up-to-date").is_empty())
        && filters.admits("id", |wanted| task.id.starts_with(wanted))
        && filters.admits("name", |wanted| name.starts_with(wanted))
        && filters.admits("runtime", |wanted| matches!(wanted, "" | "container"))
        && filters
            .admits("desired-state", |wanted| wanted.eq_ignore_ascii_case(&desired(task, mode(service))))
}

/// `GET /tasks/{name}`.
pub(crate) async fn inspect(
    State(shared): State<Shared>,
    Path(id): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let task = lookup::task(shared.cluster(), &id).await?;
    let service = match lookup::service(shared.cluster(), &task.service_id).await {
        Err(error) if error.is_missing() => None,
        found => Some(found?),
    };
    let specs = Specs::of(&shared, std::slice::from_ref(&task), service.as_slice()).await?;
    Ok(Json(shown(&task, service.as_ref(), &specs)))
}

fn mode(service: Option<&v1::Service>) -> Mode {
    service.and_then(|service| service.spec.as_ref()).map_or(Mode::Replicated, v1::ServiceSpec::mode)
}

/// Swarm counts the slots of jobs from 0, and global services have none.
fn slot(task: &v1::Task, mode: Mode) -> Option<u32> {
    match mode {
        Mode::Replicated => Some(task.slot),
        Mode::ReplicatedJob => Some(task.slot.saturating_sub(1)),
        Mode::Global | Mode::GlobalJob => None,
    }
}

/// The states have Swarm's names.
fn word(state: TaskState) -> String {
    state.as_str_name().trim_start_matches("TASK_STATE_").to_ascii_lowercase()
}

fn desired(task: &v1::Task, mode: Mode) -> String {
    let is_to_complete = task.desired_state() == TaskState::Running || task.state() == TaskState::Complete;
    word(if spec::is_job(mode) && is_to_complete { TaskState::Complete } else { task.desired_state() })
}

fn shown(task: &v1::Task, service: Option<&v1::Service>, specs: &Specs) -> Value {
    let template = match specs.templates.get(&(task.service_id.clone(), task.spec_version)) {
        Some(template) => template.clone(),
        // Its service was removed, or has had many revisions since.
        None => json!({ "ContainerSpec": { "Image": spec::image(&task.image, &task.image_digest) } }),
    };
    let state = word(task.state());
    let mut status = json!({
        "Timestamp": rfc3339(task.state_since_ms),
        "State": state,
        "Message": if task.message.is_empty() { &state } else { &task.message },
        "PortStatus": {},
    });
    // Clients show only `Err`, so that is where Swarm says why a task has no node.
    let error = if task.state() == TaskState::Pending { &task.message } else { &task.error };
    if !error.is_empty() {
        status["Err"] = error.as_str().into();
    }
    if task.state() >= TaskState::Starting {
        let exit_code = task.exit_code.unwrap_or_default();
        status["ContainerStatus"] = json!({ "ContainerID": task.id, "PID": task.pid, "ExitCode": exit_code });
    }
    let mode = mode(service);
    let fields = json!({
        "Labels": {},
        "Spec": template,
        "ServiceID": task.service_id,
        "Slot": slot(task, mode),
        "NodeID": (!task.node_id.is_empty()).then_some(&task.node_id),
        "Status": status,
        "DesiredState": desired(task, mode),
        "NetworksAttachments": attachments(task, &specs.names),
        "GenericResources": generic_resources(&task.generic_resources),
        "JobIteration": spec::is_job(mode).then(|| json!({ "Index": task.spec_version })),
    });
    object(&task.id, task.version, task.created_at_ms, task.state_since_ms, fields)
}

fn attachments(task: &v1::Task, names: &Names) -> Vec<Value> {
    let attachment = |network: &agent_engine::network::spec::NetworkInfo| {
        let held = task.addresses.iter().filter(|held| held.network_id == network.id);
        let addresses: Vec<String> = held.map(|held| names.with_prefix(held)).collect();
        let spec = json!({
            "Name": network.spec.name,
            "Labels": network.spec.labels,
            "DriverConfiguration": { "Name": "overlay" },
            "Ingress": super::network::is_ingress(&network.spec),
            "Scope": "swarm",
        });
        (!addresses.is_empty())
            .then(|| json!({ "Network": { "ID": network.id, "Spec": spec }, "Addresses": addresses }))
    };
    names.networks.iter().filter_map(attachment).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::params;

    fn task(state: TaskState) -> v1::Task {
        v1::Task {
            id: "t1".into(),
            service_name: "shop_web".into(),
            slot: 2,
            state: state.into(),
            desired_state: TaskState::Running.into(),
            ..Default::default()
        }
    }

    fn service(mode: Mode) -> v1::Service {
        let labels = [("com.docker.stack.namespace".to_owned(), "shop".to_owned())].into();
        v1::Service {
            spec: Some(v1::ServiceSpec { labels, mode: mode.into(), ..Default::default() }),
            ..Default::default()
        }
    }

    fn is_listed(filters: &str, task: &v1::Task, service: Option<&v1::Service>) -> bool {
        admits(&Filters::of(&params(&format!("filters={filters}")), &FILTERS).unwrap(), task, service)
    }

    #[test]
    fn filters_use_swarm_s_names_and_states() {
        for (filters, mode, expected) in [
            (r#"{"name":{"shop_web.2":true}}"#, Mode::Replicated, true),
            (r#"{"name":{"shop_web.1":true}}"#, Mode::Replicated, false),
            (r#"{"name":{"shop_web.1":true}}"#, Mode::ReplicatedJob, true),
            (r#"{"desired-state":{"Running":true},"_up-to-date":{"true":true}}"#, Mode::Global, true),
            (r#"{"desired-state":{"running":true}}"#, Mode::GlobalJob, false),
            (r#"{"desired-state":{"complete":true}}"#, Mode::GlobalJob, true),
            (r#"{"label":{"com.docker.stack.namespace=blog":true}}"#, Mode::Replicated, false),
        ] {
            assert_eq!(
                is_listed(filters, &task(TaskState::Running), Some(&service(mode))),
                expected,
                "{filters}"
            );
        }
    }

    #[test]
    fn a_removed_service_s_tasks_are_in_its_stack_until_they_end() {
        let stack = |name| format!(r#"{{"label":["com.docker.stack.namespace={name}"]}}"#);
        assert!(is_listed(&stack("shop"), &task(TaskState::Running), None));
        assert!(!is_listed(&stack("sho"), &task(TaskState::Running), None));
        assert!(!is_listed(&stack("shop"), &task(TaskState::Complete), None));
    }

    #[test]
    fn a_pending_task_gives_its_reason_as_an_error() {
        let task = v1::Task { message: "no suitable node".into(), ..task(TaskState::Pending) };
        let shown = shown(&task, Some(&service(Mode::Global)), &Specs::default());
        assert_eq!(shown["Status"]["Err"], "no suitable node");
        assert!(shown.get("Slot").is_none() && shown.get("NodeID").is_none());
    }
}
