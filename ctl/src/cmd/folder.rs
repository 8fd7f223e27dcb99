//! What names mean in a project's folder: which stack is the folder's, and whether `web` is its service or a host's container.

use std::time::Duration;

use ctl_client::view::stack::local_name;
use ctl_client::{Target, project};
use proto::v1::{GetStackRequest, InspectContainerRequest, ListServicesRequest, Service, Stack};

use crate::context::Config;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// How long a command that has found its container waits for the cluster, only to mention a stack.
const POINTER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long one that has not found it does, before it says that there is no such container.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(5);
/// A name of this length that begins a container's ID does not do so by chance, as `db` does.
const SHORT_ID_LENGTH: usize = 12;

/// The stack that a command is about
#[derive(Debug, Clone, clap::Args)]
pub(super) struct StackName {
    /// Stack name (default: that of the Compose file in this or a parent directory)
    pub(super) stack: Option<String>,
}

impl StackName {
    pub(super) async fn find(&self, global: &Global) -> Result<String, CommandError> {
        match &self.stack {
            Some(name) => Ok(name.clone()),
            None => stack_name(global).await,
        }
    }
}

/// The name of the stack of the project here.
pub(super) async fn stack_name(global: &Global) -> Result<String, CommandError> {
    let options = global.project.clone().unwrap_or_default().options()?;
    let found = project::stack_name(&global.into(), &options).await;

    found.map_err(|error| error.of_kind(Kind::Usage).hint("or name the stack, which `ctl stack ls` lists"))
}

/// The stack of that name, as it runs.
pub(super) async fn get_stack(global: &Global, name: &str) -> Result<Stack, CommandError> {
    let mut stacks = Target::from(global).stacks().await?;
    let answer = stacks.get_stack(GetStackRequest { stack: name.to_owned() }).await?;

    Ok(answer.into_inner().stack.unwrap_or_default())
}

/// The stack of the project here, as it runs.
pub(super) async fn stack(global: &Global) -> Result<Stack, CommandError> {
    let name = stack_name(global).await?;

    get_stack(global, &name).await.map_err(|error| if_not_deployed(global, &name, error))
}

/// The same error, or one that says how to deploy the project if the error is that its stack does not exist.
pub(super) fn if_not_deployed(global: &Global, stack: &str, error: CommandError) -> CommandError {
    // One about a service has its own hints.
    if error.kind != Kind::NotFound || error.hints.len() > 1 {
        return error;
    }

    CommandError::new(Kind::NotFound, format!("stack {stack} is not deployed"))
        .hint(format!("deploy it:  ctl up -d{}", global.project.clone().unwrap_or_default().words()))
        .hint("if it has another name (ctl stack ls), write  ctl -p STACK ...")
}

/// The project's service of that name. Outside of `ctl compose`, any service of the cluster can be named too.
pub(super) async fn service(global: &Global, name: &str) -> Result<Service, CommandError> {
    if global.project.is_none()
        && let Meaning::Service(service) | Meaning::Both(service) = meaning_in_cluster(global, name).await?
    {
        return Ok(service);
    }
    Ok(service_in(&stack(global).await?, name)?.clone())
}

/// The name of a service in the cluster.
pub(super) fn name_of(service: &Service) -> &str {
    service.spec.as_ref().map_or("", |spec| &spec.name)
}

/// Whether a service of the stack has this name, in the Compose file or in the cluster.
pub(super) fn is_called(stack: &str, service: &str, name: &str) -> bool {
    service == name || service == compose::service_name(stack, name)
}

/// The stack's service of that name.
pub(super) fn service_in<'a>(stack: &'a Stack, name: &str) -> Result<&'a Service, CommandError> {
    let found = stack.services.iter().find(|service| is_called(&stack.name, name_of(service), name));

    found.ok_or_else(|| {
        let names = stack.services.iter().map(|service| local_name(&stack.name, name_of(service)));
        CommandError::new(Kind::NotFound, format!("stack {} has no service {name:?}", stack.name))
            .hint(format!("its services: {}", Vec::from_iter(names).join(", ")))
    })
}

/// What a name means on a command line that could be about a host's container.
#[derive(Debug)]
pub(super) enum Meaning {
    /// No service has the name.
    Container,
    /// A container has it, and so does this service. The container comes first.
    Both(Service),
    /// Only this service has it.
    Service(Service),
}

/// Asks the host, and then the cluster. A host's container never needs the cluster to answer.
pub(super) async fn meaning(global: &Global, name: &str) -> Result<Meaning, CommandError> {
    if global.project.is_some() {
        return service(global, name).await.map(Meaning::Service);
    }
    if names_host(global) || !Target::from(global).has_cluster() {
        return Ok(Meaning::Container);
    }

    if !has_host(global).await {
        return meaning_in_cluster(global, name).await;
    }
    if host_has_container(global, name).await {
        return Ok(service_here(global, name).await.map_or(Meaning::Container, Meaning::Both));
    }
    // The host's own answer says more than an error of the cluster.
    let in_cluster = tokio::time::timeout(CLUSTER_TIMEOUT, meaning_in_cluster(global, name)).await;
    Ok(in_cluster.ok().and_then(Result::ok).unwrap_or(Meaning::Container))
}

/// Whether the command line itself names a node or a socket.
pub(super) fn names_host(global: &Global) -> bool {
    let of_environment = std::env::var_os("ROADSTEAD_AGENT").map(std::path::PathBuf::from);

    global.node.is_some() || global.agent_socket.is_some() && global.agent_socket != of_environment
}

/// Whether there is a host whose containers could be meant. On a laptop there is none.
pub(super) async fn has_host(global: &Global) -> bool {
    let config = Config::known().unwrap_or_default();
    let Ok(context) = config.select(global.context.as_deref()) else { return true };

    context.has_host()
        || global.node.is_some()
        || global.agent_socket.is_some()
        || super::agent(global).await.is_ok()
}

async fn host_has_container(global: &Global, name: &str) -> bool {
    // Without the agent's answer, the container must be assumed.
    let Ok(mut agent) = super::agent(global).await else { return true };
    let request = InspectContainerRequest { container: name.to_owned(), size: false };

    match agent.inspect_container(request).await {
        Ok(answer) => {
            let container = answer.into_inner().container.unwrap_or_default();
            container.name == name || name.len() >= SHORT_ID_LENGTH || !container.id.starts_with(name)
        }
        Err(status) => !matches!(CommandError::from(status).kind, Kind::NotFound | Kind::Invalid),
    }
}

async fn meaning_in_cluster(global: &Global, name: &str) -> Result<Meaning, CommandError> {
    let mut control = super::control(global).await?;
    let services = control.list_services(ListServicesRequest {}).await?.into_inner().services;
    let in_file = stack_name(global).await.map(|stack| compose::service_name(&stack, name));

    let called = |wanted: &str| services.iter().find(|service| name_of(service) == wanted).cloned();
    let is_container_name = services.iter().filter(|service| service.container_name == name).count() == 1;

    match in_file.as_ref().ok().and_then(|wanted| called(wanted)).or_else(|| called(name)) {
        Some(service) if is_container_name => Ok(Meaning::Both(service)),
        Some(service) => Ok(Meaning::Service(service)),
        None if is_container_name || in_file.is_err() => Ok(Meaning::Container),
        // This fails, with the names that the project has.
        None => service_in(&stack(global).await?, name).cloned().map(Meaning::Service),
    }
}

/// The deployed service that the Compose file here calls so, if that is quick to find.
pub(super) async fn service_here(global: &Global, name: &str) -> Option<Service> {
    let stack = stack_here(global, Some(name)).await?;
    service_in(&stack, name).ok().cloned()
}

/// The deployed stack of the Compose file here, if that is quick to find, and the file has the service.
pub(super) async fn stack_here(global: &Global, service: Option<&str>) -> Option<Stack> {
    if names_host(global) || !Target::from(global).has_cluster() {
        return None;
    }

    let find = async {
        let options = global.project.clone().unwrap_or_default().options().ok()?;
        // Its .env may be a pipe that nobody writes to.
        let project = tokio::task::spawn_blocking(move || compose::identify(&options)).await.ok()?.ok()?;
        if service.is_some_and(|name| !project.services.contains(name)) {
            return None;
        }
        get_stack(global, &project.name).await.ok()
    };
    tokio::time::timeout(POINTER_TIMEOUT, find).await.ok().flatten()
}

/// Says that a name was taken for the host's container, and how to reach the service instead.
pub(super) fn point_to(service: &Service, name: &str) {
    if service.container_name != name {
        output::note(&format!(
            "note: {name} is a container of this host; for the service, write {}",
            name_of(service)
        ));
    }
}
