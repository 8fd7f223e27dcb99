//! The [`World`] that is made of the engine: each task is one container, which
//! carries the task's id, so that it is found again by whoever comes next.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;

use agent_cluster_volumes::{ClusterVolumes, Unmounted};
use agent_distribution::fetch::Fetcher;
use agent_distribution::peer::Neighbours;
use agent_engine::container::ContainerConfig;
use agent_engine::container::health::HealthStatus;
use agent_engine::container::logs::TaskOrigin;
use agent_engine::image::Reference;
use agent_engine::isolation::NetworkMode;
use agent_engine::network::spec::EndpointSpec;
use agent_engine::{Container, ContainerState, Engine, EngineError, PortMapping};
use agent_node::error::{describe, of_service_image};
use agent_node::link::Link;
use agent_node::{convert, host, telemetry};
use agent_overlay::fabric::{Fabric, HOSTNAME_DIGITS};
use agent_overlay::publish::Publisher;
use agent_task::overlap::Writer;
use agent_task::ports::Probe;
use proto::v1::{NetworkAddress, TaskAssignment, TaskState};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::machine::{Ended, Health, Seen};
use super::names::Names;
use super::resumable::Resumable;
use super::world::{Failure, World};
use super::{archive, drain, file, generic, hook, probe, stack, writers};

/// Characters in a container's host name.
const MAX_HOSTNAME: usize = 63;

/// The containers of this host's tasks.
#[derive(Debug, Clone)]
pub struct Containers {
    engine: Engine,
    fetcher: Fetcher,
    publisher: Publisher,
    neighbours: Neighbours,
    link: watch::Receiver<Link>,
    volumes: ClusterVolumes,
    fabric: Fabric,
    resumable: Resumable,
}

impl Containers {
    /// Acts on `engine`; `link` knows the name of this node, `neighbours` who else has its services' images.
    pub fn new(
        engine: Engine,
        fetcher: Fetcher,
        publisher: Publisher,
        neighbours: Neighbours,
        link: watch::Receiver<Link>,
        volumes: ClusterVolumes,
        fabric: Fabric,
    ) -> Self {
        let resumable = Resumable::open(&engine.config().data_dir);
        Self { engine, fetcher, publisher, neighbours, link, volumes, fabric, resumable }
    }

    fn find(&self, task_id: &str) -> Option<Arc<Container>> {
        self.engine.of_task(task_id)
    }

    fn config(&self, task: &TaskAssignment) -> Result<ContainerConfig, String> {
        let mut spec = task.container.clone().unwrap_or_default();
        let mut options = task.options.clone().unwrap_or_default();
        let Link { node_id, node_name, .. } = self.link.borrow().clone();
        Names::of(task, &node_id, &node_name).fill_in(&mut spec, &mut options.mounts);
        generic::add_devices(&mut options, &task.generic_resources);
        // Also those that every node serves: here they lead to it as soon as it runs, before any other node is told.
        let mut config = convert::container_config(&spec, &task.ports).map_err(|error| error.to_string())?;
        convert::add_options(&mut config, options).map_err(|error| error.to_string())?;
        archive::prepare_mounts(task, &mut config.mounts);
        stack::apply(task, &mut config);
        let network = &config.isolation.namespaces.network;
        if *network == NetworkMode::Bridge {
            config.networks = endpoints(&task.addresses);
        } else {
            config.ports.clear();
        }
        config.name = Some(format!("{}.{}.{}", task.service_name, task.slot, task.task_id));
        if config.hostname.is_empty() {
            config.hostname = match network {
                // As in Docker.
                NetworkMode::Host => host::hostname().chars().take(MAX_HOSTNAME).collect(),
                NetworkMode::Container(_) => String::new(),
                _ => task.task_id.chars().take(HOSTNAME_DIGITS).collect(),
            };
        }
        config.env.extend(generic::variables(&task.generic_resources));
        config.env.push(format!("ROADSTEAD_SERVICE={}", task.service_name));
        config.env.push(format!("ROADSTEAD_TASK={}", task.task_id));
        config.env.push(format!("ROADSTEAD_SLOT={}", task.slot));
        config.env.push(format!("ROADSTEAD_NODE={node_name}"));
        config.task = Some(task.task_id.clone());
        config.origin = Some(origin(task));
        config.traceparent = telemetry::context(&task.traceparent);
        Ok(config)
    }

    /// Fails if a stack's task would find an empty mount point in place of a disk. Other containers start, as in Docker.
    fn check_disks(&self, config: &ContainerConfig) -> Result<(), Unmounted> {
        if config.slot.is_none() {
            return Ok(());
        }
        let node_name = self.link.borrow().node_name.clone();
        self.volumes.mount_points().check(&config.mounts, &node_name)
    }

    /// Notes the disks of tasks that an older agent has started. Nothing waits for that, since a share may hang.
    fn remember_disks_of_running(&self, tasks: &[Arc<TaskAssignment>]) {
        let containers = tasks.iter().filter_map(|task| self.find(&task.task_id));
        let running = containers.filter(|container| container.state.is_alive());
        let mounts: Vec<_> = running.flat_map(|container| container.config.mounts.clone()).collect();
        if mounts.is_empty() {
            return;
        }

        let mount_points = self.volumes.mount_points().clone();
        tokio::spawn(async move { mount_points.remember(&mounts).await });
    }

    /// Makes the container and holds its ports; leaves nothing behind on an error.
    async fn create(&self, config: ContainerConfig) -> Result<(), String> {
        let ports = config.ports.clone();
        let id = self.engine.create(config).await.map_err(|error| describe(&error))?;
        if let Err(reason) = self.hold(&ports).await {
            if let Err(error) = self.engine.remove(&id, true).await {
                warn!(container = id, error = describe(&error), "a rejected task's container is left");
            }
            return Err(reason);
        }
        Ok(())
    }

    /// A container that was created without stack rules and has not run yet would start on empty volumes.
    async fn recreate_with_slot_volumes(&self, task: &TaskAssignment) -> Result<(), String> {
        let is_stale = |container: Arc<Container>| {
            container.state == ContainerState::Created && has_anonymous_data(&container.config)
        };
        if task.desired_state() > TaskState::Running || !self.find(&task.task_id).is_some_and(is_stale) {
            return Ok(());
        }
        let config = self.config(task)?;
        self.remove(&task.task_id).await?;
        self.create(config).await
    }

    /// Brings published ports up to date and makes sure that these are ours.
    async fn hold(&self, ports: &[PortMapping]) -> Result<(), String> {
        if ports.is_empty() {
            return Ok(());
        }
        if let Err(error) = self.publisher.refresh().await {
            // Perhaps another service's port: only what is asked below decides about this one.
            warn!(error = describe(&error), "published ports are not up to date");
        }
        self.publisher.check(ports).map_err(|error| describe(&error))
    }
}

fn has_anonymous_data(config: &ContainerConfig) -> bool {
    config.task.is_some() && config.mounts.iter().any(|mount| mount.anonymous && mount.writes_data())
}

fn origin(task: &TaskAssignment) -> TaskOrigin {
    TaskOrigin { service_id: task.service_id.clone(), revision: task.revision }
}

/// A container that is gone or has not run is as good as stopped.
fn stopped<T>(outcome: Result<T, EngineError>) -> Result<(), String> {
    match outcome {
        Ok(_) | Err(EngineError::NoSuchContainer(_) | EngineError::State { .. }) => Ok(()),
        Err(error) => Err(describe(&error)),
    }
}

fn start_failure(error: &EngineError) -> Failure {
    let exit_code = match error {
        EngineError::Start { exit_code, .. } => *exit_code,
        _ => 125,
    };
    Failure { reason: describe(error), exit_code: Some(exit_code) }
}

/// The container's health, with the output of the last check if that failed.
fn health(known: &agent_engine::container::health::Health) -> Health {
    if let Some(program) = &known.missing_program {
        return Health::Unchecked(program.clone());
    }

    let output = known.log.back().map(|last| match last.output.trim() {
        "" => format!("its check exited with code {}", last.exit_code),
        output => output.to_owned(),
    });
    match known.status {
        HealthStatus::Healthy => Health::Good,
        HealthStatus::Starting => output.map_or(Health::Unknown, Health::Failing),
        HealthStatus::Unhealthy => Health::Bad(output.unwrap_or_else(|| "its checks failed".to_owned())),
    }
}

/// One for each network, in the order in which they come.
fn endpoints(addresses: &[NetworkAddress]) -> Vec<EndpointSpec> {
    let mut endpoints: Vec<EndpointSpec> = Vec::new();
    for NetworkAddress { network_id, address } in addresses {
        let at = endpoints.iter().position(|endpoint| endpoint.network == *network_id);
        let at = at.unwrap_or_else(|| {
            endpoints.push(EndpointSpec { network: network_id.clone(), ..EndpointSpec::default() });
            endpoints.len() - 1
        });
        match address.parse() {
            Ok(IpAddr::V4(address)) => endpoints[at].ipv4 = Some(address),
            Ok(IpAddr::V6(address)) => endpoints[at].ipv6 = Some(address),
            Err(_) => warn!(address, "the controller gave a task an invalid IP address"),
        }
    }
    endpoints
}

impl World for Containers {
    fn see(&self, task_id: &str) -> Seen {
        let Some(container) = self.find(task_id) else { return Seen::Absent };
        match (container.state, &container.exit) {
            (ContainerState::Created, _) => Seen::Created,
            (ContainerState::Running | ContainerState::Paused, _) => Seen::Running {
                address: container.address,
                pid: container.pid.and_then(|pid| u32::try_from(pid).ok()).unwrap_or_default(),
                health: container.health.as_ref().map_or(Health::Good, health),
            },
            (ContainerState::Exited | ContainerState::Restarting, Some(exit)) => Seen::Exited(Ended {
                code: exit.code,
                out_of_memory: exit.oom_killed,
                reason: container.error.clone(),
                taken_down: container.taken_down,
                was_signalled: container.was_signalled,
                at_ms: exit.at_ms,
            }),
            (ContainerState::Exited | ContainerState::Restarting, None) => {
                let at_ms = container.started_at_ms.unwrap_or(container.created_at_ms);
                let reason = container.error.clone();
                let taken_down = container.taken_down;
                Seen::Exited(Ended {
                    code: 255,
                    out_of_memory: false,
                    reason,
                    taken_down,
                    was_signalled: false,
                    at_ms,
                })
            }
        }
    }

    fn tasks(&self) -> Vec<String> {
        self.engine.list().into_iter().filter_map(|container| container.config.task.clone()).collect()
    }

    fn writers(&self) -> Vec<Writer> {
        writers::writers(&self.engine)
    }

    fn slot_volumes(&self, task: &TaskAssignment) -> Vec<String> {
        let container = self.find(&task.task_id);
        container
            .map(|container| self.engine.slot_volumes(&container.id, &stack::slot(task)))
            .unwrap_or_default()
    }

    fn adopt_logs(&self, tasks: &[TaskAssignment]) {
        let by_id: BTreeMap<&str, _> = tasks.iter().map(|task| (task.task_id.as_str(), task)).collect();
        self.engine.fill_in_task_origins(|id| by_id.get(id).copied().map(origin));
    }

    async fn adopt_volumes(&self, tasks: &[Arc<TaskAssignment>]) {
        self.remember_disks_of_running(tasks);
        if self.engine.list_where(has_anonymous_data).is_empty() {
            return;
        }
        let containers = self.engine.list();
        for task in tasks {
            let slot = stack::slot(task);
            if let Some(container) = stack::last_started(&slot, &containers)
                && let Err(error) = self.engine.adopt_volumes(container, &slot).await
            {
                warn!(slot = slot.name, error = describe(&error), "cannot record the volumes of a slot");
            }
            if let Err(error) = Box::pin(self.recreate_with_slot_volumes(task)).await {
                warn!(task = task.task_id, error, "cannot recreate a container with the volumes of its slot");
            }
        }
    }

    async fn prepare(&self, task: Arc<TaskAssignment>, cancel: CancellationToken) -> Result<(), String> {
        if self.find(&task.task_id).is_some() {
            return Ok(());
        }
        let config = self.config(&task)?;
        // Before the pull, so that a port in use is told at once.
        self.publisher.check(&config.ports).map_err(|error| describe(&error))?;
        let image: Reference = config.image.parse().map_err(|error| describe(&error))?;
        let nodes = self.neighbours.of(&task.service_id);
        let fetching = async {
            // Under trust rules the controller adds a digest, which the node's own tag may not have.
            let mounted =
                config.mounts.iter().filter(|mount| mount.kind == container_spec::mount::Kind::Image);
            let pinned: Vec<Reference> = mounted
                .filter(|mount| mount.source.contains('@'))
                .flat_map(|mount| mount.source.parse())
                .collect();
            for files in archive::images(&task).into_iter().chain(pinned) {
                self.fetcher.ensure_for_task(&files, None, &nodes, "").await?;
            }
            self.fetcher.ensure_for_task(&image, task.auth.as_ref(), &nodes, &task.image_grant).await
        };
        tokio::select! {
            fetched = Box::pin(fetching) => fetched.map_err(|error| of_service_image(&error))?,
            () = cancel.cancelled() => return Err("not wanted any more".to_owned()),
        }
        let ready = cancel.run_until_cancelled(self.volumes.ready_for(
            &task.volumes,
            &config.mounts,
            config.slot.as_ref(),
        ));
        ready.await.ok_or("not wanted any more")??;
        self.create(config).await
    }

    fn volume_wait_reason(&self, task: &TaskAssignment) -> Option<String> {
        let config = &self.find(&task.task_id)?.config;
        if let Err(unmounted) = self.check_disks(config) {
            return Some(format!("waits for its data: {unmounted}"));
        }
        self.volumes.wait_reason(&config.mounts, task.stack.as_ref().is_some_and(|rules| rules.is_job))
    }

    async fn start(&self, task: Arc<TaskAssignment>) -> Result<(), Failure> {
        let trace = telemetry::context(&task.traceparent);
        let Link { node_id, node_name, .. } = self.link.borrow().clone();
        let config = self.find(&task.task_id).map(|container| container.config.clone()).unwrap_or_default();
        let files = file::all(&task, &Names::of(&task, &node_id, &node_name), &config.env)?;
        if task.stack.is_some() {
            self.volumes.mount_points().remember(&config.mounts).await;
        }
        // The task may have queued since it was last checked.
        self.check_disks(&config).map_err(|unmounted| unmounted.to_string())?;
        archive::unpack_all(&self.engine, &task, &config.mounts).await?;
        if let Some(rules) = task.stack.as_ref().filter(|rules| !rules.renews_snapshot.is_empty()) {
            Box::pin(self.volumes.renew_deploy_snapshot(&rules.renews_snapshot, &config.mounts)).await;
        }
        let begun = SystemTime::now();
        let timings = self
            .engine
            .start_with(&task.task_id, files, trace)
            .await
            .map_err(|error| start_failure(&error))?;
        telemetry::start_steps(begun, &timings);
        if let Err(reason) = self.hold(&config.ports).await {
            self.stop(&task.task_id).await?;
            return Err(reason.into());
        }
        Ok(())
    }

    fn set_resumable(&self, task_id: &str, may_resume: bool) {
        self.resumable.set(task_id, may_resume);
    }

    fn keep_resumable_only(&self, task_ids: &BTreeSet<&str>) {
        self.resumable.clear_except(|id| task_ids.contains(id));
    }

    fn tasks_to_resume(&self) -> Vec<String> {
        let containers = self.engine.list();
        let resumable = self.resumable.ids();

        let newest = stack::last_started_of_each_slot(&containers);
        let taken_down = newest.into_iter().filter(|container| container.taken_down);
        taken_down
            .filter_map(|container| container.config.task.clone())
            .filter(|id| resumable.contains(id))
            .collect()
    }

    fn can_resume(&self, task_id: &str) -> bool {
        let Link { node_id, connected, is_clone, .. } = self.link.borrow().clone();
        // Once there is a session, its assignments are on their way.
        if node_id.is_empty() || is_clone || connected {
            return false;
        }

        let Some(container) = self.find(task_id) else { return false };
        self.check_disks(&container.config).is_ok()
            && self.volumes.writes_only_to_this_host(&container.config.mounts)
            && !writers::is_replaced_by_compose(&self.engine, &container)
    }

    async fn resume(&self, task_id: &str) -> Result<(), Failure> {
        // It may have queued since it was last checked.
        let container = self.find(task_id).filter(|_| self.can_resume(task_id));
        let Some(container) = container else { return Ok(()) };

        self.engine.start_with(task_id, Vec::new(), None).await.map_err(|error| start_failure(&error))?;
        if !container.config.ports.is_empty()
            && let Err(error) = self.publisher.refresh().await
        {
            warn!(error = describe(&error), "published ports are not up to date");
        }
        Ok(())
    }

    async fn run_hooks(&self, task_id: &str, hooks: &[proto::v1::Hook]) -> Result<(), String> {
        hook::run(&self.engine, task_id, hooks).await
    }

    async fn probe(&self, task: &TaskAssignment, ports: Vec<u32>) -> Probe {
        // As routers do: on its first network, and by IPv4 if that has both.
        let first = endpoints(&task.addresses).into_iter().next();
        let address = first.and_then(|first| first.ipv4.map(IpAddr::from).or(first.ipv6.map(IpAddr::from)));
        probe::probe(&self.engine, &task.task_id, address, ports).await
    }

    fn is_congested(&self) -> bool {
        self.engine.has_teardown_backlog()
    }

    async fn drain(&self, task: &TaskAssignment) {
        let Some(container) = self.find(&task.task_id) else { return };
        if !container.config.ports.is_empty() {
            self.publisher.leave(&task.task_id).await;
        }
        let Some(pid) = container.pid.filter(|_| !container.config.networks.is_empty()) else { return };
        if !self.fabric.is_last_replica(&task.task_id).await {
            drain::beside_others().await;
        } else if !self.volumes.is_leaving(&container.config.mounts) {
            // For a move, waiting would only make the pause longer.
            drain::alone(pid, !task.route_ports.is_empty()).await;
        }
    }

    async fn stop(&self, task_id: &str) -> Result<(), String> {
        stopped(self.engine.stop(task_id, None).await)
    }

    async fn stop_promptly(&self, task_id: &str) -> Result<(), String> {
        stopped(Box::pin(self.engine.stop_promptly(task_id)).await)
    }

    async fn remove(&self, task_id: &str) -> Result<(), String> {
        match self.engine.remove(task_id, true).await {
            Ok(()) | Err(EngineError::NoSuchContainer(_)) => Ok(()),
            Err(error) => Err(describe(&error)),
        }
    }
}
