//! `ctl service update`.

use std::process::ExitCode;

use proto::v1::{
    GetServiceRequest, PublishedPort, ServiceNetwork, ServiceSpec, UpdateServiceRequest,
    service_spec::EndpointMode,
};

use super::container::Container;
use super::converge::{self, Change};
use super::lists::{self, Added, Removed};
use super::scaling::{self, Scaling};
use super::waiting::Waiting;
use super::{file, network, policy, publish, rollback, spec};
use crate::cmd::logging::Logging;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::{credentials, output};

/// Update a service, replacing its tasks in a rolling update
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Store your local registry credentials with the service, so that nodes can pull its image
    #[arg(long)]
    with_registry_auth: bool,
    /// How it is waited for.
    #[command(flatten)]
    waiting: Waiting,
    /// Do not query the registry to resolve the image's tag to a digest
    #[arg(long)]
    no_resolve_image: bool,
    /// Roll back to the previous revision, like `ctl service rollback`
    #[arg(long)]
    rollback: bool,
    /// Service name or ID
    service: String,
    /// What changes.
    #[command(flatten)]
    changes: Changes,
}

/// What can be changed of a service; what is not named stays as it is.
#[derive(Debug, Default, clap::Args)]
#[command(mut_args(lists::name_for_update))]
pub(super) struct Changes {
    /// Set the image; its tag is resolved to a digest again even if the name is unchanged
    #[arg(long)]
    image: Option<String>,
    /// Set the number of replicas
    #[arg(long, value_parser = super::create::replicas, allow_negative_numbers = true)]
    replicas: Option<u32>,
    /// Set or replace an environment variable: NAME=VALUE
    #[arg(long, value_name = "VARIABLE", value_parser = spec::env)]
    env_add: Vec<String>,
    /// Remove an environment variable
    #[arg(long, value_name = "NAME")]
    env_rm: Vec<String>,
    /// Publish a port, or change the target of one that is already published; same format as
    /// `service create --publish`
    #[arg(long, value_name = "PORTS", value_parser = publish::read)]
    publish_add: Vec<PublishedPort>,
    /// Stop publishing a port, given as its published port or its target port
    #[arg(long, value_name = "PORT", value_parser = publish::removal)]
    publish_rm: Vec<publish::Removal>,
    /// Its addresses.
    #[command(flatten)]
    routes: super::route::RouteChanges,
    /// Connect the tasks to a network, or replace their aliases on it; same format as
    /// `service create --network`
    #[arg(long, value_name = "NETWORK", value_parser = network::read)]
    network_add: Vec<ServiceNetwork>,
    /// Disconnect the tasks from a network
    #[arg(long, value_name = "NAME")]
    network_rm: Vec<String>,
    /// How the service's DNS name resolves
    #[arg(long, value_enum, value_name = "MODE")]
    endpoint_mode: Option<network::Endpoint>,
    /// Set the command and its arguments, as one string quoted as in a shell: "sh -c 'sleep 5'"
    #[arg(long, value_name = "ARGUMENTS", value_parser = spec::words, allow_hyphen_values = true)]
    args: Option<spec::Words>,
    /// Secrets and configs.
    #[command(flatten)]
    files: file::FileChanges,
    /// Set or replace a service label: KEY=VALUE
    #[arg(long, value_name = "LABEL", value_parser = spec::label)]
    label_add: Vec<(String, String)>,
    /// Remove a service label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Memory to reserve on a node for each task
    #[arg(long, value_name = "SIZE", value_parser = spec::size)]
    reserve_memory: Option<u64>,
    /// CPU to reserve on a node for each task, in cores
    #[arg(long, value_name = "CORES", value_parser = spec::cpus)]
    reserve_cpu: Option<u64>,
    /// Replace the tasks, or run the job again, even if nothing has changed
    #[arg(long)]
    force: bool,
    /// What of their output is kept; another driver begins without options.
    #[command(flatten)]
    logging: Logging,
    /// How its containers are made.
    #[command(flatten)]
    container: Container,
    /// What its lists get.
    #[command(flatten)]
    added: Added,
    /// What its lists lose.
    #[command(flatten)]
    removed: Removed,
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
}

/// Updates the service and waits.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let request = GetServiceRequest { service: args.service.clone() };
    let service = control.get_service(request).await?.into_inner().service.unwrap_or_default();
    let mut before = service.spec.clone().unwrap_or_default();
    let mut wanted = before.clone();
    args.changes.make(&mut wanted)?;
    // What is absent in one and empty in the other is the same.
    Changes::default().make(&mut before)?;
    let name = wanted.name.clone();
    if args.rollback {
        if wanted != before {
            let text = "--rollback cannot be combined with other changes";
            return Err(CommandError::new(Kind::Usage, text));
        }
        return rollback::roll_back(global, args.service, None, false, &args.waiting).await;
    }
    if wanted == before && args.changes.image.is_none() && !args.with_registry_auth {
        output::note(&format!("service {name} is unchanged (--force replaces its tasks)"));
    }
    let auth = match (args.with_registry_auth, &wanted.container) {
        (true, Some(container)) => Some(credentials::for_service(&container.image).await),
        _ => None,
    };
    let request = UpdateServiceRequest {
        spec: Some(wanted.clone()),
        auth,
        resolve_image: args.changes.image.is_some(),
        no_resolve_image: args.no_resolve_image,
        ..UpdateServiceRequest::default()
    };
    let answer = ctl_client::service::update(&mut control, &service, request).await?;
    output::warnings(&answer.warnings);
    let updated = answer.service.unwrap_or_default();
    scaling::check_stored(&wanted, &updated)?;
    if !args.waiting.detach {
        let waited = converge::wait(&mut control, &name, &Change::of(&updated), &args.waiting).await;
        if !waited.map_err(|error| rollback::what_runs(error, &name))? {
            return Ok(ExitCode::SUCCESS);
        }
    }
    output::line(&name);
    Ok(ExitCode::SUCCESS)
}

impl Changes {
    /// Makes them.
    pub(super) fn make(&self, spec: &mut ServiceSpec) -> Result<(), CommandError> {
        spec.labels.retain(|key, _| !self.label_rm.contains(key));
        spec.labels.extend(self.label_add.iter().cloned());
        spec.force += u64::from(self.force);
        self.removed.take(spec)?;
        self.container.change(spec)?;
        self.routes.change(spec)?;
        network::change(spec, &self.network_rm, &self.network_add)?;
        self.added.add(spec);
        self.tasks.change(spec);
        self.scaling.change(spec);
        self.update.change(&mut spec.update);
        self.rollback.change(&mut spec.rollback);
        change(spec, self);
        Ok(())
    }
}

fn change(spec: &mut ServiceSpec, args: &Changes) {
    if let Some(replicas) = args.replicas {
        spec.replicas = replicas;
    }
    publish::change(&mut spec.ports, &args.publish_rm, &args.publish_add);
    if let Some(mode) = args.endpoint_mode {
        spec.endpoint_mode = EndpointMode::from(mode).into();
    }
    let container = spec.container.get_or_insert_default();
    if let Some(image) = &args.image {
        container.image.clone_from(image);
    }
    if let Some(arguments) = &args.args {
        container.command.clone_from(&arguments.0);
    }
    args.files.change(&mut container.files);
    args.logging.clone().change(&mut container.logging);
    let name_of = |variable: &str| variable.split('=').next().unwrap_or(variable).to_owned();
    let replaced: Vec<String> = args.env_add.iter().map(|variable| name_of(variable)).collect();
    container.env.retain(|variable| {
        let name = name_of(variable);
        !args.env_rm.contains(&name) && !replaced.contains(&name)
    });
    container.env.extend(args.env_add.iter().cloned());
    let reservations = container.reservations.get_or_insert_default();
    reservations.memory_bytes = args.reserve_memory.unwrap_or(reservations.memory_bytes);
    reservations.nano_cpus = args.reserve_cpu.unwrap_or(reservations.nano_cpus);
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use proto::v1::ContainerSpec;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    fn changed(line: &[&str], mut spec: ServiceSpec) -> ServiceSpec {
        let line = Line::parse_from([&["update"], line, &["web"]].concat());
        line.args.changes.make(&mut spec).unwrap();
        spec
    }

    #[test]
    fn only_what_was_named_changes() {
        let container =
            ContainerSpec { image: "a".into(), env: vec!["A=1".into(), "B=2".into()], ..Default::default() };
        let before = ServiceSpec { replicas: 3, container: Some(container), ..Default::default() };
        let after = changed(&["--env-add", "A=9", "--env-rm", "B", "--env-add", "C=3"], before);
        let container = after.container.expect("container");
        assert_eq!((after.replicas, container.image.as_str()), (3, "a"));
        assert_eq!(container.env, ["A=9", "C=3"]);
    }

    #[test]
    fn what_changes_nothing_is_noticed() {
        let container = ContainerSpec { env: vec!["A=1".into()], ..Default::default() };
        let mut before = ServiceSpec { container: Some(container), ..Default::default() };
        let same = changed(&["--env-rm", "B", "--constraint-rm", "x", "--env-add", "A=1"], before.clone());
        let other = changed(&["--env-add", "A=2"], before.clone());
        Changes::default().make(&mut before).unwrap();
        assert_eq!(same, before);
        assert_ne!(other, before);
    }

    #[test]
    fn networks_are_added_and_removed_by_name() {
        let on = |network: &str| ServiceNetwork {
            addresses: Vec::new(),
            network: network.into(),
            aliases: Vec::new(),
        };
        let before = ServiceSpec { networks: vec![on("a"), on("b")], ..Default::default() };
        let line = ["--network-rm", "a", "--network-add", "name=b,alias=x", "--network-add", "c"];
        let after = changed(&[&line[..], &["--endpoint-mode", "dnsrr"]].concat(), before);
        let names: Vec<_> =
            after.networks.iter().map(|one| (one.network.as_str(), one.aliases.len())).collect();
        assert_eq!((names, after.endpoint_mode()), (vec![("b", 1), ("c", 0)], EndpointMode::Dnsrr));
        let after = changed(&["--network-add", "a"], ServiceSpec::default());
        let names: Vec<_> = after.networks.iter().map(|one| one.network.as_str()).collect();
        assert_eq!(names, ["ingress", "a"], "one more than it was on");
    }

    #[test]
    fn the_nodes_network_excludes_all_others() {
        let mode = |spec: &ServiceSpec| Some(spec.options.clone()?.isolation?.namespaces?.network);
        let on_host = changed(&["--network-add", "host"], ServiceSpec::default());
        assert_eq!(mode(&on_host).as_deref(), Some("host"));
        assert!(on_host.networks.is_empty());
        let both = Line::parse_from(["update", "--network-add", "a", "web"]).args.changes;
        assert!(both.make(&mut on_host.clone()).unwrap_err().message.contains("cannot be combined"));
        let back = changed(&["--network-rm", "host", "--network-add", "a"], on_host);
        assert_eq!(mode(&back), None);
        assert_eq!(back.networks.len(), 1);
    }

    #[test]
    fn ports_are_added_and_removed() {
        let port = |published| PublishedPort { published, target: 80, ..Default::default() };
        let before = ServiceSpec { ports: vec![port(1), port(2)], ..Default::default() };
        let after = changed(&["--publish-rm", "1", "--publish-add", "3:80"], before);
        assert_eq!(after.ports.iter().map(|port| port.published).collect::<Vec<_>>(), [2, 3]);
    }
}
