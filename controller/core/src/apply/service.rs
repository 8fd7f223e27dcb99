//! Services: created, updated and removed by people.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::apply::{file, revision, steering};
use crate::event::Event;
use crate::ids::{NetworkId, ServiceId, TaskId};
use crate::object::{Desired, ImageSource, Service, Task, TaskFile, TaskSpec, UpdateStatus};
use crate::refusal::Refusal;
use crate::routes::apply;
use crate::spec::{ServiceSpec, SpecError, is_digest};
use crate::state::State;
use crate::time::Timestamp;

/// A specification with its networks and files by their names, and those as its tasks get them.
pub(super) struct Admitted {
    pub(super) spec: ServiceSpec,
    networks: Vec<NetworkId>,
    pub(super) files: Vec<TaskFile>,
}

impl Admitted {
    pub(super) fn template(&self, digest: Option<String>) -> TaskSpec {
        let Self { spec, networks, files } = self;
        TaskSpec {
            service_name: spec.name.clone(),
            container: spec.container.clone(),
            ports: spec.ports.clone(),
            digest,
            networks: networks.clone(),
            options: spec.options.clone(),
            force: spec.force,
            files: files.clone(),
        }
    }
}

/// Refuses a specification that breaks a rule or wants a port of another service than `id`.
pub(super) fn admit(
    state: &State,
    id: ServiceId,
    spec: &ServiceSpec,
    source: &ImageSource,
) -> Result<Admitted, Refusal> {
    spec.validate().map_err(Refusal::Invalid)?;
    if !source.digest.as_deref().is_none_or(is_digest) {
        let field = "container.image".to_owned();
        let rule = "was resolved to an invalid digest".to_owned();
        return Err(Refusal::Invalid(SpecError { field, rule }));
    }
    for port in &spec.ports {
        if let Some(holder) = state.port_conflict(&id, port) {
            return Err(Refusal::PortTaken { port: *port, service: holder.spec.name.clone() });
        }
    }
    apply::admit(state, id, spec)?;
    let mut spec = spec.clone();
    let networks = crate::network::apply::resolve(state, &mut spec)?;
    let files = file::resolve(state, &mut spec)?;
    Ok(Admitted { spec, networks, files })
}

pub(super) fn create(
    state: &mut State,
    id: ServiceId,
    spec: &ServiceSpec,
    source: &ImageSource,
    trace: Option<&str>,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    // The touch of a removed service lives as long as its tasks: its id must not be used again meanwhile.
    if state.service(&id).is_some() || state.service_touched(&id).is_some() {
        return Err(Refusal::Exists { object: format!("service {id}") });
    }
    let admitted = admit(state, id, spec, source)?;
    let template = admitted.template(source.digest.clone());
    let mut spec = admitted.spec;
    spec.wake();
    if state.service_by_name(&spec.name).is_some() {
        return Err(Refusal::NameTaken { name: spec.name.clone() });
    }
    let mut service = Service {
        id,
        version: 0,
        template: Arc::new(template),
        spec_version: 1,
        revised_at: at,
        next_run: None,
        waits: spec.schedule.is_some(),
        run_ended: false,
        run_timed_out: false,
        spec,
        previous: None,
        history: Vec::new(),
        previous_spec: None,
        update: UpdateStatus::default(),
        logins: BTreeMap::new(),
        addresses: Vec::new(),
        trace: trace.map(Arc::from),
        created_at: at,
        updated_at: at,
    };
    service.keep_logins(source.login.as_ref());
    crate::network::apply::address(state, &mut service)?;
    state.begin();
    state.put_service(service);
    Ok(vec![Event::ServiceCreated(id)])
}

pub(super) fn update(
    state: &mut State,
    id: ServiceId,
    version: u64,
    spec: &ServiceSpec,
    source: &ImageSource,
    trace: Option<&str>,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let Some(service) = state.service(&id) else {
        return Err(Refusal::NotFound { object: format!("service {id}") });
    };
    if service.version != version {
        let object = format!("service {}", service.spec.name);
        return Err(Refusal::Stale { object, have: service.version, read: version });
    }
    if service.spec.name != spec.name {
        return Err(Refusal::Renamed { name: service.spec.name.clone(), wished: spec.name.clone() });
    }
    if service.spec.mode != spec.mode {
        let rule = "cannot be changed: remove the service and create another".to_owned();
        return Err(Refusal::Invalid(SpecError { field: "mode".into(), rule }));
    }
    let mut admitted = admit(state, id, spec, source)?;
    admitted.spec.autoscale_to(service.spec.replicas);
    if admitted.spec.route_ports() != service.spec.route_ports() {
        admitted.spec.wake();
    }
    let mut service = Service::clone(service);
    service.remember_spec(&admitted.spec);
    let same_image = service.template.container.image == admitted.spec.container.image;
    let known = service.template.digest.clone().filter(|_| same_image);
    let template = admitted.template(source.digest.clone().or(known));
    let mut events = vec![Event::ServiceUpdated(id)];
    if admitted.spec.schedule != service.spec.schedule {
        service.next_run = None;
        if admitted.spec.schedule.is_none() {
            service.run_timed_out = false;
            revision::defer(state, &mut service, false, None);
        }
    }
    let is_revised = template != *service.template;
    if is_revised {
        let is_now = template.force != service.template.force || admitted.spec.schedule.is_none();
        let open_run = service.open_run();
        revision::begin(state, &mut service, template, at);
        revision::defer(state, &mut service, !is_now, open_run);
        events.push(Event::UpdateMoved { service: id, state: service.update.state });
    }
    service.keep_logins(source.login.as_ref());
    service.spec = admitted.spec;
    if is_revised {
        steering::begin_update(state, &mut service);
    } else if service.spec.canary.is_none() && service.active_canary().is_some() {
        service.update.canary = None;
    }
    service.trace = trace.map(Arc::from);
    service.updated_at = at;
    crate::network::apply::address(state, &mut service)?;
    state.begin();
    state.put_service(service);
    steering::set_draining(state, &id, u32::MAX);
    Ok(events)
}

/// A file of the service has a new version: its tasks are replaced, as by any update.
pub(super) fn refresh_files(state: &mut State, id: &ServiceId, at: Timestamp) -> Option<[Event; 2]> {
    let mut service = Service::clone(state.service(id)?);
    let files = file::resolve(state, &mut service.spec.clone()).ok()?;
    if files == service.template.files {
        return None;
    }
    let template = TaskSpec { files, ..TaskSpec::clone(&service.template) };
    let open_run = service.open_run();
    revision::begin(state, &mut service, template, at);
    steering::begin_update(state, &mut service);
    let waits = service.spec.schedule.is_some();
    revision::defer(state, &mut service, waits, open_run);
    service.updated_at = at;
    let moved = service.update.state;
    state.put_service(service);
    Some([Event::ServiceUpdated(*id), Event::UpdateMoved { service: *id, state: moved }])
}

pub(super) fn move_tasks(state: &mut State, id: ServiceId, tasks: &[TaskId]) -> Result<Vec<Event>, Refusal> {
    if state.service(&id).is_none() {
        return Err(Refusal::NotFound { object: format!("service {id}") });
    }
    let moves = |task: &&Arc<Task>| task.service == id && task.is_wanted() && !task.moves;
    let moved: Vec<Arc<Task>> =
        tasks.iter().filter_map(|task| state.task(task)).filter(moves).cloned().collect();
    if !moved.is_empty() {
        state.begin();
    }
    for task in moved {
        state.put_task(Task { moves: true, ..Task::clone(&task) });
    }
    Ok(vec![Event::ServiceUpdated(id)])
}

pub(super) fn remove(state: &mut State, id: ServiceId, _at: Timestamp) -> Result<Vec<Event>, Refusal> {
    if state.service(&id).is_none() {
        return Err(Refusal::NotFound { object: format!("service {id}") });
    }
    state.begin();
    let tasks: Vec<Arc<Task>> = state.tasks_of_service(&id).cloned().collect();
    state.remove_service(&id);
    if tasks.is_empty() {
        state.index.forget_service(&id, state.version);
    }
    let mut events = vec![Event::ServiceRemoved(id)];
    for task in tasks.iter().filter(|task| task.desired < Desired::Remove) {
        state.put_task(Task { desired: Desired::Remove, ..Task::clone(task) });
        events.push(Event::TaskDesired { task: task.id, desired: Desired::Remove });
    }
    Ok(events)
}
