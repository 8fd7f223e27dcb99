//! `ctl service create`.

use std::process::ExitCode;
use std::time::Duration;

use proto::v1::{
    ContainerSpec, CreateServiceRequest, GetServiceRequest, ListServicesRequest, PublishedPort,
    RemoveServiceRequest, Resources, Service, ServiceNetwork, ServiceSpec, service_spec,
    service_spec::EndpointMode,
};
use tonic::Code;

use super::container::Container;
use super::converge::{self, Change};
use super::lists::{self, Added};
use super::scaling::{self, Scaling};
use super::waiting::Waiting;
use super::{file, network, policy, publish, route, spec};
use crate::client::Control;
use crate::cmd::logging::Logging;
use crate::cmd::program;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::{credentials, output};

/// Create a service and wait until its tasks are running
#[derive(Debug, clap::Args)]
#[command(mut_args(lists::name_for_create))]
pub struct Args {
    /// Service name: lowercase letters, digits, "-" and "_" (default: derived from the image name)
    #[arg(long)]
    name: Option<String>,
    /// Service mode: replicated or global, as a long-running service or as a job
    #[arg(long, value_enum, default_value_t = Mode::Replicated)]
    mode: Mode,
    /// Number of replicas (default 1)
    #[arg(long, allow_negative_numbers = true, value_parser = replicas)]
    replicas: Option<u32>,
    /// Publish ports on every node: [ADDRESS:]PUBLISHED:TARGET[/udp|/sctp] or
    /// published=P,target=T[,address=A][,protocol=P][,mode=host]; with mode=host, only nodes that run a task publish the
    /// port, each for its own task
    #[arg(long, short = 'p', value_name = "PORTS", value_parser = publish::read)]
    publish: Vec<PublishedPort>,
    /// Its addresses.
    #[command(flatten)]
    routes: route::Routes,
    /// Connect the tasks to a cluster network: NAME or name=NAME,alias=OTHER (default: ingress); or host for
    /// the node's own network, or none
    #[arg(long, value_name = "NETWORK", value_parser = network::read)]
    network: Vec<ServiceNetwork>,
    /// How the service's DNS name resolves
    #[arg(long, value_enum, default_value_t, value_name = "MODE")]
    endpoint_mode: network::Endpoint,
    /// Set an environment variable: NAME=VALUE
    #[arg(long, short = 'e', value_name = "VARIABLE", value_parser = spec::env)]
    env: Vec<String>,
    /// Read environment variables from a file, one per line
    #[arg(long, value_name = "FILE")]
    env_file: Vec<std::path::PathBuf>,
    /// Set a label on the service: KEY=VALUE
    #[arg(long, short = 'l', value_name = "LABEL", value_parser = spec::label)]
    label: Vec<(String, String)>,
    /// Memory to reserve on a node for each task
    #[arg(long, value_name = "SIZE", value_parser = spec::size)]
    reserve_memory: Option<u64>,
    /// CPU to reserve on a node for each task, in cores
    #[arg(long, value_name = "CORES", value_parser = spec::cpus)]
    reserve_cpu: Option<u64>,
    /// Secrets and configs.
    #[command(flatten)]
    files: file::Files,
    /// Store your local registry credentials with the service, so that nodes can pull its image
    #[arg(long)]
    with_registry_auth: bool,
    /// How it is waited for.
    #[command(flatten)]
    waiting: Waiting,
    /// Do not query the registry to resolve the image's tag to a digest
    #[arg(long)]
    no_resolve_image: bool,
    /// What of their output is kept.
    #[command(flatten)]
    logging: Logging,
    /// How its containers are made.
    #[command(flatten)]
    container: Container,
    /// What its lists begin with.
    #[command(flatten)]
    lists: Added,
    /// Restarts and placement.
    #[command(flatten)]
    tasks: policy::Tasks,
    /// Updates.
    #[command(flatten)]
    update: policy::Update,
    /// Autoscaling and canaries.
    #[command(flatten)]
    scaling: Scaling,
    /// Their way back.
    #[command(flatten)]
    rollback: policy::Rollback,
    /// Image, then an optional command and arguments that replace its default command; options after the
    /// image go to the command
    #[arg(value_names = ["IMAGE", "COMMAND"], num_args = 1.., required = true, trailing_var_arg = true)]
    image: Vec<String>,
}

/// What decides how many tasks there are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Mode {
    /// Keep as many tasks running as --replicas specifies
    Replicated,
    /// Keep one task running on every eligible node
    Global,
    /// Run as many tasks as --replicas specifies, each until it completes successfully
    ReplicatedJob,
    /// Run one task on every eligible node, each until it completes successfully
    GlobalJob,
}

impl Mode {
    fn wire(self) -> service_spec::Mode {
        match self {
            Self::Replicated => service_spec::Mode::Replicated,
            Self::Global => service_spec::Mode::Global,
            Self::ReplicatedJob => service_spec::Mode::ReplicatedJob,
            Self::GlobalJob => service_spec::Mode::GlobalJob,
        }
    }
}

/// Reads a number of replicas; a negative one is named as such.
pub(super) fn replicas(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| match text.parse::<i64>() {
        Ok(number) if number < 0 => "replicas cannot be below 0".to_owned(),
        _ => format!("{text:?} is not a number of replicas"),
    })
}

/// Creates the service, waits, and takes it back when it never runs.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let waiting = args.waiting.clone();
    let no_resolve_image = args.no_resolve_image;
    let auth = match args.with_registry_auth {
        true => Some(credentials::for_service(args.image.first().map_or("", String::as_str)).await),
        false => None,
    };
    let mut wanted = spec_of(args)?;
    if wanted.name.is_empty() {
        let known = control.list_services(ListServicesRequest {}).await?.into_inner().services;
        let known: Vec<String> = known.into_iter().filter_map(|known| Some(known.spec?.name)).collect();
        let image = wanted.container.as_ref().map_or("", |container| container.image.as_str());
        wanted.name = free_name(image, &known);
    }
    let name = wanted.name.clone();
    let request = CreateServiceRequest { spec: Some(wanted.clone()), auth, no_resolve_image };
    let made = control.create_service(request).await?.into_inner();
    output::warnings(&made.warnings);
    let service = made.service.unwrap_or_default();
    scaling::check_stored(&wanted, &service)?;
    if !waiting.detach {
        settle(&mut control, &name, &service, &waiting).await?;
        if service.waits {
            output::note(&format!("{name} runs at {}", output::time::rfc3339(service.next_run_ms)));
        }
    }
    output::line(&service.id);
    Ok(ExitCode::SUCCESS)
}

/// `web` of `registry.example/team/web:1`, or `web-2` and so on when that is taken.
fn free_name(image: &str, known: &[String]) -> String {
    let last = container_spec::image::split(image).0.rsplit('/').next().unwrap_or_default();
    let plain = |letter: char| if letter.is_ascii_alphanumeric() { letter.to_ascii_lowercase() } else { '-' };
    let name: String = last.chars().map(plain).take(48).collect();
    let name = name.trim_matches('-');
    let mut names = (2_u32..).map(|number| format!("{name}-{number}"));
    let is_free = |name: &String| !known.contains(name);
    Some(name.to_owned()).filter(is_free).or_else(|| names.find(is_free)).unwrap_or_default()
}

async fn settle(
    control: &mut Control,
    name: &str,
    service: &Service,
    waiting: &Waiting,
) -> Result<(), CommandError> {
    match converge::wait(control, name, &Change::of(service), waiting).await {
        Err(error) if error.kind == Kind::NotConverged => {
            Err(take_back(control, name, &service.id, error).await)
        }
        other => other.map(drop),
    }
}

/// A service that never came to run is removed again, so that the command can be repeated. Whether it ever did, the
/// controllers decide: whoever waits may have given up too early.
async fn take_back(control: &mut Control, name: &str, id: &str, error: CommandError) -> CommandError {
    let request = RemoveServiceRequest { service: id.to_owned(), unless_it_ran: true };
    match control.remove_service(request).await {
        Ok(_) => error
            .hint("the service was removed; fix the cause and try again")
            .hint("with --detach the service is kept and retried with backoff"),
        Err(status) if status.code() == Code::FailedPrecondition => error
            .hint(format!("the service was kept because some of its tasks have run:  ctl service ps {name}"))
            .hint(format!("fix it with `ctl service update {name}`, or remove it:  ctl service rm {name}")),
        Err(status) => error
            .hint(format!("the failed service could not be removed: {}", status.message()))
            .hint(format!("remove it yourself:  ctl service rm {name}")),
    }
}

fn spec_of(args: Args) -> Result<ServiceSpec, CommandError> {
    let reservations = Resources {
        nano_cpus: args.reserve_cpu.unwrap_or(0),
        memory_bytes: args.reserve_memory.unwrap_or(0),
        pids: 0,
    };
    let mut env = crate::cmd::container::options::variables_of(&args.env_file)?;
    env.extend(args.env);
    let (image, command) = program::split(args.image);
    let container = ContainerSpec {
        image,
        command,
        env,
        reservations: Some(reservations),
        logging: args.logging.asked(),
        files: args.files.asked(),
        ..ContainerSpec::default()
    };
    let is_global = matches!(args.mode, Mode::Global | Mode::GlobalJob);
    let mut spec = ServiceSpec {
        name: args.name.unwrap_or_default(),
        labels: args.label.into_iter().collect(),
        // Where nodes decide, a number is named only by mistake, which the controller tells.
        replicas: args.replicas.unwrap_or(if is_global { 0 } else { 1 }),
        container: Some(container),
        ports: args.publish,
        routes: args.routes.asked(),
        endpoint_mode: EndpointMode::from(args.endpoint_mode).into(),
        mode: args.mode.wire().into(),
        ..ServiceSpec::default()
    };
    network::join(&mut spec, &args.network)?;
    args.container.change(&mut spec)?;
    args.lists.add(&mut spec);
    args.tasks.change(&mut spec);
    args.scaling.change(&mut spec);
    args.update.change(&mut spec.update);
    args.rollback.change(&mut spec.rollback);
    Ok(spec)
}

/// Makes sure that the demo service of `ctl dev --demo` runs.
pub async fn start_demo(control: &mut Control, port: u32) -> Result<(), CommandError> {
    let name = "hello";
    let known = control.get_service(GetServiceRequest { service: name.into() }).await;
    let change = match known {
        Ok(_) => Change { since_ms: output::time::now_ms(), spec: None },
        Err(_) => {
            let container = ContainerSpec { image: "roadstead/hello".into(), ..ContainerSpec::default() };
            let wanted = ServiceSpec {
                name: name.into(),
                replicas: 3,
                container: Some(container),
                ports: vec![PublishedPort { published: port, target: 80, ..PublishedPort::default() }],
                ..ServiceSpec::default()
            };
            let request = CreateServiceRequest { spec: Some(wanted), ..CreateServiceRequest::default() };
            let made = control.create_service(request).await?.into_inner();
            Change::of(&made.service.unwrap_or_default())
        }
    };
    converge::wait(control, name, &change, &Waiting::at_most(Duration::from_secs(60))).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_without_a_name_is_called_after_its_image() {
        let known = ["web".to_owned(), "web-2".to_owned()];
        for (image, name) in [
            ("registry.example:5000/team/web:1", "web-3"),
            ("web@sha256:aa", "web-3"),
            ("localhost:5000/my_App:2", "my-app"),
        ] {
            assert_eq!(free_name(image, &known), name);
        }
    }

    #[test]
    fn negative_replicas_are_named_as_such() {
        assert_eq!(replicas("-1"), Err("replicas cannot be below 0".into()));
        assert_eq!(replicas("3"), Ok(3));
        assert!(replicas("many").is_err());
    }
}
