//! What a stack consists of: as a request describes it, and as it runs now.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use container_spec::route::Route;
use container_spec::task::{MAX_ARCHIVE_BYTES, PRE_START_LABEL};
use controller_api::{access, convert};
use controller_ca::file_value;
use controller_core::spec::registry;
use controller_core::volume::{self, protection};
use controller_core::{
    Command, Dependency, File, FileId, FileKind, NetworkSpec, STACK_LABEL, Service, StackContent,
    StackNetwork, StackService, State, TaskFile, is_of_stack, routes,
};
use controller_registry::resolve::{self, Lookup};
use controller_volumes::api::data;
use proto::v1;
use proto::v1::stack_dependency::Condition;
use tokio::task::JoinSet;
use tonic::Status;

use super::compose;
use super::plan::{Trial, about, foreign};
use crate::Context;
use crate::api::file;
use crate::api::follow::Update;

/// The most services, networks, or secrets and configs of one stack.
const MAX_OBJECTS: usize = 1_000;

/// The stack as it runs, with whatever was changed by hand.
pub(super) fn live(state: &State, stack: &str) -> StackContent {
    let current = state.stack(stack).and_then(|stack| stack.current());
    let is_own = |has: &TaskFile| state.file(&has.file).is_some_and(|file| is_of_stack(&file.labels, stack));
    let service = |service: &Arc<Service>| {
        let mut spec = service.spec.clone();
        for (wanted, has) in spec.container.files.iter_mut().zip(&service.template.files) {
            if is_own(has) {
                wanted.version = Some(has.version);
            }
        }
        let deployed = current.and_then(|current| current.content.service(&spec.name));
        let depends_on = deployed.map(|deployed| deployed.depends_on.clone()).unwrap_or_default();
        let login = service.login_for(&service.template).map(|sealed| (service.id, sealed.clone()));
        StackService { spec, digest: service.template.digest.clone(), login, depends_on }
    };
    let networks = state.networks().filter(|network| is_of_stack(&network.spec.labels, stack));
    let networks = networks.map(|network| {
        let has = |is_ipv4| network.spec.pools.iter().any(|pool| pool.subnet.base().is_ipv4() == is_ipv4);
        StackNetwork { spec: network.spec.as_ref().clone(), ipv4: has(true), ipv6: has(false) }
    });
    // Of a file, the version that a service has, else the deployed one, else the newest.
    let mounted = state.services_of_stack(stack).flat_map(|service| &service.template.files);
    let known: Vec<_> = mounted.chain(current.iter().flat_map(|current| &current.content.files)).collect();
    let files = state.files().filter(|file| is_of_stack(&file.labels, stack)).map(|file| {
        let version = known.iter().find(|has| has.file == file.id).map_or(file.newest(), |has| has.version);
        TaskFile { file: file.id, version }
    });
    StackContent {
        services: state.services_of_stack(stack).map(service).collect(),
        networks: networks.collect(),
        files: files.collect(),
    }
}

/// The stack as it runs, in an order in which it can be deployed.
pub(super) fn as_it_runs(live: &StackContent) -> Result<StackContent, Status> {
    let mut services = live.services.clone();
    for service in &mut services {
        service.depends_on.retain(|other| live.service(&other.service).is_some());
    }
    Ok(StackContent { services: ordered(services)?, ..live.clone() })
}

/// The stack as it runs, with new digests for the services that follow their tags.
pub(super) fn updated(
    trial: &mut Trial<'_>,
    live: &StackContent,
    updates: &[Update],
) -> Result<StackContent, Status> {
    let mut content = as_it_runs(live)?;
    for service in &mut content.services {
        let is_meant = |update: &&Update| {
            let step_of = service.spec.labels.get(PRE_START_LABEL);
            let is_its_step =
                step_of.is_some() && step_of == update.spec.compose.as_ref().map(|compose| &compose.name);
            (update.spec.name == service.spec.name || is_its_step)
                && update.spec.container.image == service.spec.container.image
        };
        if let Some(update) = updates.iter().find(is_meant) {
            service.digest = Some(update.digest.clone());
            service.spec.container.architectures.clone_from(&update.spec.container.architectures);
            // With the revision itself: a deploy may fail before this service has had its turn.
            if !service.is_pre_start() {
                trial.set_up(update.record())?;
            }
        }
    }
    Ok(content)
}

/// An earlier revision. Unless `with_volumes`, its services keep the data that they have now.
pub(super) fn rolled_back(trial: &mut Trial<'_>, earlier: &StackContent, with_volumes: bool) -> StackContent {
    let state = &trial.state;
    let mut content = earlier.clone();

    let runs_anew = |service: &mut StackService| {
        let live = state.service_by_name(&service.spec.name);
        let is_same = live.is_some_and(|live| {
            live.spec.container == service.spec.container && live.template.digest == service.digest
        });
        service.is_pre_start() && !is_same
    };
    for step in content.services.extract_if(.., runs_anew) {
        trial.notes.push(format!("{} does not run: a rollback runs no pre_start step", step.spec.name));
    }

    for service in content.services.iter_mut().filter(|_| !with_volumes) {
        if let Some(now) = state.service_by_name(&service.spec.name) {
            trial.warnings.extend(volume::plan::keep_data(state, &now.spec, &mut service.spec));
        }
    }
    // No rollback changes the password of a repository that stays.
    for source in content.services.iter().flat_map(|service| volume::group::all_sources(&service.spec)) {
        let backup = state.volume(&source.name).and_then(|volume| volume.options.backup.as_ref());
        let backup = backup.filter(|backup| source.mount.volume.options.get("backup-to") == Some(&backup.to));
        let secret = backup.and_then(|backup| protection::secret(state, &backup.secret));
        if let Some((file, version)) = secret
            .filter(|(file, _)| is_of_stack(&file.labels, trial.stack) && state.file(&file.id).is_some())
        {
            content.files.retain(|has| has.file != file.id);
            content.files.push(TaskFile { file: file.id, version });
        }
    }
    content
}

/// The content that a request asks for. New secrets and configs, and new versions of them, become part of `trial`.
pub(super) async fn asked(
    trial: &mut Trial<'_>,
    before: &StackContent,
    spec: v1::StackSpec,
) -> Result<StackContent, Status> {
    let most = spec.services.len().max(spec.networks.len()).max(spec.files.len());
    if most > MAX_OBJECTS {
        let why = format!("a stack has at most {MAX_OBJECTS} objects of a kind, not {most}; split it");
        return Err(Status::invalid_argument(why));
    }
    let archives = spec.files.iter().filter(|file| file.is_archive).filter_map(|file| file.value.as_ref());
    let bytes: usize = archives.map(|value| value.data.len()).sum();
    if bytes > MAX_ARCHIVE_BYTES {
        return Err(Status::invalid_argument(format!(
            "the mounted files of a stack have at most {} MiB, compressed, not {bytes} bytes; put large ones into an image",
            MAX_ARCHIVE_BYTES >> 20
        )));
    }
    let mut content = StackContent::default();
    let mut versions = BTreeMap::new();
    let of_routes = files_of_routes(&spec.services);
    for wanted in spec.files {
        let kind = convert::file_kind("kind", wanted.kind).map_err(about("file", &wanted.name))?;
        let key = (kind, wanted.name.clone());
        if versions.contains_key(&key) {
            return Err(Status::invalid_argument(format!("{kind} {} is in the stack twice", wanted.name)));
        }
        // Routes get the newest version, so an older one with this value will not do for them.
        let in_use = if of_routes.contains(&key) { &[][..] } else { &before.files };
        let has = file(trial, in_use, kind, wanted)?;
        versions.insert(key, has.version);
        content.files.push(has);
    }
    for mut wanted in spec.networks {
        wanted.labels.insert(STACK_LABEL.to_owned(), trial.stack.to_owned());
        let is_new = trial.state.network_by_name(&wanted.name).is_none();
        wanted.attachable |= is_new && spec.bridge_networks.contains(&wanted.name);
        let ipv4 = !wanted.no_ipv4;
        let ipv6 = wanted.ipv6;
        let name = wanted.name.clone();
        let spec = convert::network_spec(wanted).map_err(about("network", &name))?;
        // Compose joins a network that the file names and another project has made.
        let is_usable = |live: &NetworkSpec| {
            !is_of_stack(&live.labels, trial.stack)
                && live.internal == spec.internal
                && live.encrypted == spec.encrypted
        };
        if !name.starts_with(&format!("{}_", trial.stack))
            && trial.state.network_by_name(&name).is_some_and(|live| is_usable(&live.spec))
        {
            trial.warnings.push(format!("network {name} exists and is not this stack's, so it is used as it is; declare it as external"));
            continue;
        }
        content.networks.push(StackNetwork { spec, ipv4, ipv6 });
    }
    let mut lookups = JoinSet::new();
    let mut unnumbered = BTreeMap::new();
    for mut wanted in spec.services {
        let service = service(trial, &versions, &wanted)?;
        unnumbered.insert(service.spec.name.clone(), std::mem::take(&mut wanted.unnumbered_ports));
        lookups.spawn(look_up(trial.context.clone(), service, wanted));
    }
    while let Some(found) = lookups.join_next().await {
        let (service, warnings) = found.map_err(|error| Status::internal(error.to_string()))??;
        trial.warnings.extend(warnings);
        content.services.push(service);
    }
    trial.warnings.sort();
    if spec.is_partial {
        // An older leader would remove the other services.
        if !trial.state.records(controller_core::generation::VARIABLES) {
            return Err(Status::failed_precondition(
                "a controller is too old to deploy single services; upgrade it",
            ));
        }
        add_the_rest(&mut content, before)?;
    }
    content.services = ordered(content.services)?;
    for (name, ports) in unnumbered.iter().filter(|(_, ports)| !ports.is_empty()) {
        compose::number_ports(trial, &mut content, name, ports)?;
    }
    Ok(content)
}

/// Adds what the stack has now and a deploy of some of its services does not name.
fn add_the_rest(content: &mut StackContent, live: &StackContent) -> Result<(), Status> {
    let StackContent { mut services, mut networks, mut files } = as_it_runs(live)?;

    services.retain(|service| content.service(&service.spec.name).is_none());
    networks.retain(|network| content.networks.iter().all(|named| named.spec.name != network.spec.name));
    files.retain(|has| content.files.iter().all(|named| named.file != has.file));

    content.services.extend(services);
    content.networks.extend(networks);
    content.files.extend(files);
    Ok(())
}

fn files_of_routes(services: &[v1::StackService]) -> BTreeSet<(FileKind, String)> {
    let given = services.iter().flat_map(|service| &service.spec).flat_map(|spec| &spec.routes);
    let given: Vec<Route> = given.filter_map(|route| route.clone().try_into().ok()).collect();
    given.iter().flat_map(routes::files).map(|(kind, name)| (kind, name.clone())).collect()
}

/// The version that has this value: the one in use or the newest, if they do, else a new one.
pub(super) fn file(
    trial: &mut Trial<'_>,
    in_use: &[TaskFile],
    kind: FileKind,
    wanted: v1::StackFile,
) -> Result<TaskFile, Status> {
    let context = trial.context;
    let at = trial.at;
    let name = wanted.name;
    let noun = kind.to_string();
    let value = wanted.value.unwrap_or_default().data;
    let mut labels: BTreeMap<_, _> = wanted.labels.into_iter().collect();
    labels.insert(STACK_LABEL.to_owned(), trial.stack.to_owned());
    let seal = |id: &FileId, number: u64| match wanted.is_archive {
        true => file::archive_version(context, id, number, &value),
        false => file_value::version(&context.ca, kind, id, number, &value, wanted.is_template),
    };
    let Some(live) = trial.state.file_by_name(kind, &name).cloned() else {
        let id = context.ids.file();
        let first = seal(&id, 1);
        let versions = BTreeMap::from([(1, Arc::new(first.map_err(about(&noun, &name))?))]);
        let created_at = at;
        let updated_at = at;
        let file =
            File { id, version: 0, kind, name: name.clone(), labels, versions, created_at, updated_at };
        trial.set_up(Command::CreateFile { file: Box::new(file) }).map_err(about(&noun, &name))?;
        return Ok(TaskFile { file: id, version: 1 });
    };
    if !is_of_stack(&live.labels, trial.stack) {
        return Err(foreign(&noun, &name));
    }
    let in_use = in_use.iter().find(|has| has.file == live.id).map(|has| has.version);
    let same = in_use.into_iter().chain([live.newest()]).find(|number| {
        live.versions.get(number).is_some_and(|version| version.is_template == wanted.is_template)
            && file_value::open(&context.ca, &live, *number).is_some_and(|known| known == value)
    });
    let version = same.unwrap_or(live.newest() + 1);
    let value = match same {
        Some(_) => None,
        None => {
            access::check_file(&trial.state, trial.caller, &live)?;
            let next = seal(&live.id, version);
            Some(next.map_err(about(&noun, &name))?)
        }
    };
    if value.is_some() || labels != live.labels {
        let update = Command::UpdateFile { id: live.id, version: live.version, labels, value, at };
        trial.set_up(update).map_err(about(&noun, &name))?;
    }
    Ok(TaskFile { file: live.id, version })
}

fn service(
    trial: &Trial<'_>,
    versions: &BTreeMap<(FileKind, String), u64>,
    wanted: &v1::StackService,
) -> Result<StackService, Status> {
    let name = wanted.spec.as_ref().map_or("", |spec| spec.name.as_str());
    let live = trial.state.service_by_name(name);
    // Unlike an update, a deploy removes the policies that it does not name.
    let before = live.map(|live| controller_core::ServiceSpec {
        autoscale: None,
        canary: None,
        follow: None,
        run_timeout_seconds: None,
        ..live.spec.clone()
    });
    let spec = convert::service_spec(&trial.state, wanted.spec.clone(), before.as_ref());
    let mut spec = spec.map_err(about("service", name))?;
    data::check_agents(&trial.state, &spec).map_err(about("service", name))?;
    compose::describe(&trial.state, wanted, &mut spec)?;
    let live = live.filter(|live| live.spec.mode == spec.mode);
    for labels in [&mut spec.labels, &mut spec.container.labels] {
        labels.insert(STACK_LABEL.to_owned(), trial.stack.to_owned());
    }
    for file in &mut spec.container.files {
        file.version = versions.get(&(file.kind, file.source.clone())).copied().or(file.version);
    }
    if let Some(live) = live.filter(|_| wanted.keep_replicas) {
        spec.replicas = if live.spec.is_asleep() { 1 } else { live.spec.replicas };
    }
    let dependency = |dependency: &v1::StackDependency| Dependency {
        service: dependency.service.clone(),
        started_is_enough: dependency.condition() == Condition::Started,
        restart: dependency.restart,
    };
    let depends_on = wanted.depends_on.iter().map(dependency).collect();
    Ok(StackService { spec, digest: None, login: None, depends_on })
}

/// Adds what the image's name stands for now, and credentials: new ones, else those that the service has.
async fn look_up(
    context: Context,
    mut service: StackService,
    wanted: v1::StackService,
) -> Result<(StackService, Vec<String>), Status> {
    let state = context.store.state();
    let name = &service.spec.name.clone();
    let image = &service.spec.container.image.clone();
    let before = state.service_by_name(name).map(AsRef::as_ref);
    let before =
        before.filter(|live| live.spec.labels.get(STACK_LABEL) == service.spec.labels.get(STACK_LABEL));
    let id = before.map_or_else(|| context.ids.service(), |live| live.id);
    let lookup = if wanted.no_resolve_image { Lookup::Never } else { Lookup::Again };
    let asked = resolve::Asked { service: id, wanted: &mut service.spec, before, auth: wanted.auth, lookup };
    let (source, warnings) =
        resolve::source(&context.registry, asked).await.map_err(about("service", name))?;
    let same = before.filter(|live| live.template.container.image == *image);
    service.digest = source.digest.or_else(|| same?.template.digest.clone());
    let kept = || before?.logins.get(registry(image)).cloned();
    service.login = source.login.and_then(|login| login.secret).or_else(kept).map(|sealed| (id, sealed));
    Ok((service, warnings))
}

/// Puts each service after those that it depends on, and otherwise by name.
pub(super) fn ordered(mut waiting: Vec<StackService>) -> Result<Vec<StackService>, Status> {
    waiting.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
    if let Some(pair) = waiting.windows(2).find(|pair| pair[0].spec.name == pair[1].spec.name) {
        return Err(Status::invalid_argument(format!("service {} is in the stack twice", pair[0].spec.name)));
    }
    let all: BTreeSet<String> = waiting.iter().map(|service| service.spec.name.clone()).collect();
    for service in &waiting {
        if let Some(unknown) = service.depends_on.iter().find(|other| !all.contains(&other.service)) {
            let name = &service.spec.name;
            let other = &unknown.service;
            let why = format!("service {name} depends on {other:?}, which is not in the stack");
            return Err(Status::invalid_argument(why));
        }
    }
    let mut ordered = Vec::new();
    let mut done = BTreeSet::new();
    while !waiting.is_empty() {
        let is_free =
            |service: &mut StackService| service.depends_on.iter().all(|other| done.contains(&other.service));
        let free: Vec<_> = waiting.extract_if(.., is_free).collect();
        if free.is_empty() {
            let names: Vec<_> = waiting.iter().map(|service| service.spec.name.as_str()).collect();
            let why = format!("the dependencies of {} form a cycle; remove one of them", names.join(", "));
            return Err(Status::invalid_argument(why));
        }
        done.extend(free.iter().map(|service| service.spec.name.clone()));
        ordered.extend(free);
    }
    Ok(ordered)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(services: &[(&str, &[&str])]) -> Result<String, String> {
        let service = |(name, others): &(&str, &[&str])| {
            let mut service = StackService::default();
            service.spec.name = (*name).to_owned();
            let dependency =
                |other: &&str| Dependency { service: (*other).to_owned(), ..Dependency::default() };
            StackService { depends_on: others.iter().map(dependency).collect(), ..service }
        };
        let ordered =
            ordered(services.iter().map(service).collect()).map_err(|error| error.message().to_owned())?;
        Ok(ordered.iter().map(|service| service.spec.name.as_str()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn services_come_after_their_dependencies() {
        assert_eq!(order(&[("a", &["c"]), ("c", &["d"]), ("b", &[]), ("d", &[])]).unwrap(), "b d c a");
    }

    #[test]
    fn cycles_strangers_and_duplicates_are_refused() {
        assert!(
            order(&[("a", &["b"]), ("b", &["a"]), ("c", &[])]).unwrap_err().contains("of a, b form a cycle")
        );
        assert!(order(&[("a", &["x"])]).unwrap_err().contains("not in the stack"));
        assert!(order(&[("a", &[]), ("a", &[])]).unwrap_err().contains("twice"));
    }
}
