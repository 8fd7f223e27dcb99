//! The composition root: makes every part, in the order in which they need each
//! other, runs them until the agent is told to end, and ends them in reverse.
//!
//! ```text
//! controller <-> session <-> supervisor -> containers (World) -> Engine
//!                    reports <-+    ^--- engine events      ^
//! unix socket, TLS -> api ----------------------------------+
//! docker socket -> agent_docker ----------------------------+
//! ```

use std::net::SocketAddr;
use std::sync::Arc;

use agent_api::Api;
use agent_cluster_volumes::ClusterVolumes;
use agent_distribution::fetch::Fetcher;
use agent_distribution::hello;
use agent_distribution::peer::copies;
use agent_engine::network::host_network;
use agent_engine::{Engine, EngineConfig};
use agent_identity::store::Store;
use agent_identity::{Identity, server};
use agent_membership::controller::Controller;
use agent_membership::{Files, Swarm};
use agent_monitoring::prometheus;
use agent_monitoring::usage::Sampler;
use agent_node::error::describe;
use agent_node::link::Link;
use agent_node::shutdown::Shutdown;
use agent_node::{host, systemd};
use agent_overlay::fabric::Fabric;
use agent_overlay::publish::Publisher;
use agent_session::Node;
use agent_supervisor::container::Containers;
use agent_supervisor::report::Reports;
use agent_supervisor::supervisor::{self, Handle};
use proto::v1;
use tokio::net::TcpListener;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::cluster::Cluster;
use crate::config::Config;
use crate::docker::{self, DockerSockets};
use crate::failure::Failure;
use crate::membership::ClusterFeatures;
use crate::{data_format, preflight};

/// Runs the agent until it is told to end.
pub async fn run(config: Config) -> Result<(), Failure> {
    let ended = until_told(config).await;
    if let Err(failure) = &ended {
        systemd::failed(&failure.to_string());
    }
    ended
}

async fn until_told(mut config: Config) -> Result<(), Failure> {
    // The lines below read and write the directory before it is locked.
    data_format::check(&config.data_dir).map_err(preflight::Obstacle::from)?;
    let files = Files::new(&config.membership());
    if files.has_left(config.token.as_ref()) {
        config.join = None;
        config.token = None;
    }
    files.follow_host().await;
    let store = Store::new(&config.data_dir);
    let in_cluster = config.join.is_some() || store.exists();
    // Held until the last container has ended, where those are to end.
    let preflight::Held { locks: _locks, listener } =
        preflight::check(&config, in_cluster.then(|| files.saved_listen().unwrap_or(config.listen)))?;
    let identity = known_identity(&config, &store)?;
    Controller::new(&config.membership()).check_options().await.map_err(Failure::ControllerOptions)?;
    let listen = |address| {
        let listener = host_network::listen(address).and_then(TcpListener::from_std);
        listener.map_err(|error| Failure::Metrics(address, error))
    };
    let metrics = config.prometheus.metrics.map(listen).transpose()?;
    agent_engine::network::loopback::mirror_loopback().await;
    // Before a keeper runs, which nobody would expect of an agent that could not start.
    docker::make_way(&config)?;
    let shutdown = Shutdown::new(config.stop_containers_on_exit);
    shutdown.on_signals().map_err(|error| Failure::System("cannot handle signals", error))?;
    if config.exit_with_stdin {
        shutdown.on_end_of_input();
    }
    let engine = Engine::open(engine_config(&config)?).await?;
    engine.set_image_gc(config.image_gc(in_cluster));
    engine.set_log_retention(agent_engine::LogRetention {
        max_age: config.task_logs_max_age,
        max_bytes: config.task_logs_max_size,
    });
    // Those of a cluster whose identity was deleted by hand.
    if !in_cluster && let Err(error) = engine.images().set_cluster_policy(Default::default()).await {
        warn!(%error, "cannot remove the trust rules of a former cluster");
    }
    for lack in engine.host().lacks() {
        info!("this host has no {}: {}", lack.name, lack.detail);
    }
    for orphan in &engine.swept().removed {
        warn!("removed an orphan: {orphan}");
    }
    let served = Box::pin(serve(&config, &engine, store, identity, listener, metrics, &shutdown)).await;
    let stopping = shutdown.stop_containers() && served.is_ok();
    if served.is_err() {
        engine.abandon().await?;
    } else {
        engine.shutdown(stopping).await?;
    }
    if stopping {
        Controller::new(&config.membership()).stop().await;
    }
    info!("ended{}", if stopping { ", with all containers" } else { "; containers keep running" });
    served
}

/// The engine's settings, from the command line.
pub(crate) fn engine_config(config: &Config) -> Result<EngineConfig, Failure> {
    let keeper_program = std::env::current_exe()
        .map_err(|error| Failure::System("cannot find the agent's executable", error))?;
    Ok(EngineConfig {
        data_dir: config.data_dir.clone(),
        run_dir: config.run_dir.clone(),
        bridge: config.bridge.clone(),
        subnet: config.subnet.clone(),
        subnet_ipv6: config.ipv6_subnet.clone(),
        keeper_program,
        cdi_dirs: config.cdi_dirs(),
        plugin_dirs: config.plugin_dirs(),
        registries: config.registry_settings()?,
        favor_dynmods: !config.no_favor_dynmods,
        network_pool: usize::from(config.network_pool),
        publish_address: config.publish_address,
        services_follow: true,
        no_new_privileges: config.no_new_privileges,
        is_desktop: config.desktop.unwrap_or_else(host::is_desktop),
    })
}

/// Who this node is already; a flag may say that its controller has moved.
fn known_identity(config: &Config, store: &Store) -> Result<Option<Identity>, Failure> {
    let Some(mut identity) = store.load()? else {
        let complete = config.join.is_none() || config.token.is_some();
        return if complete { Ok(None) } else { Err(Failure::NoToken) };
    };
    if let Some(controller) = config.join.as_ref().filter(|address| **address != identity.controller) {
        identity.controller.clone_from(controller);
        store.save(&identity)?;
    }
    Ok(Some(identity))
}

/// Everything between the engine's opening and its end.
async fn serve(
    config: &Config,
    engine: &Engine,
    store: Store,
    identity: Option<Identity>,
    nodes: Option<std::net::TcpListener>,
    metrics: Option<TcpListener>,
    shutdown: &Shutdown,
) -> Result<(), Failure> {
    hello::import(engine).await?;
    let stop = shutdown.token();
    let name = config.name.clone().unwrap_or_else(host::name);
    let (link, link_seen) = watch::channel(Link { node_name: name.clone(), ..Link::default() });
    let fetcher = Fetcher::new(engine.clone());
    let publisher = Publisher::new(engine.clone());
    let neighbours = fetcher.neighbours().clone();
    let volumes = ClusterVolumes::new(engine.clone(), fetcher.clone());
    let fabric = Fabric::open_unless_moved(engine.clone(), publisher.clone(), &config.overlay()).await;
    let world = Containers::new(
        engine.clone(),
        fetcher.clone(),
        publisher.clone(),
        neighbours.clone(),
        link_seen.clone(),
        volumes.clone(),
        fabric.clone(),
    );
    engine.names().complete();
    if let Err(error) = publisher.refresh().await {
        warn!(error = describe(&error), "published ports of adopted containers are not up to date");
    }
    let reports = Reports::default();
    let tasks = supervisor::start(Arc::new(world), reports.clone(), stop.clone());
    let mut parts = JoinSet::new();
    parts.spawn(done(publisher.follow(stop.clone())));
    parts.spawn(done(follow_events(engine.clone(), tasks.clone(), stop.clone())));
    parts.spawn(done(copies::keep(engine.clone(), neighbours.clone(), link_seen.clone(), stop.clone())));
    parts.spawn(done(volumes.clone().run(stop.clone())));
    let sampler = Sampler::new(engine.clone(), config.data_dir.clone(), &config.run_dir);
    let metrics_address = metrics.as_ref().and_then(|listener| listener.local_addr().ok());
    if let Some(listener) = metrics {
        let serving =
            prometheus::serve(listener, config.prometheus.clone(), sampler.clone(), link_seen.clone());
        parts.spawn(done(stop.clone().run_until_cancelled_owned(serving)));
    }
    let builder = agent_build::Builder::new(engine.clone());
    let api = Api {
        engine: engine.clone(),
        builder,
        fetcher,
        link: link_seen,
        volumes,
        shutdown: shutdown.clone(),
    };
    let socket = config.agent_socket();
    let listener = server::bind_unix(&socket)?;
    let node = node(config, name, metrics_address);
    let cluster = Cluster {
        config: config.clone(),
        store,
        node,
        tasks,
        fabric,
        neighbours,
        reports,
        sampler,
        link,
        api: api.clone(),
        controller_port: None,
        stop: stop.clone(),
    };
    let (features, outcome) = ClusterFeatures::new(cluster.clone());
    parts.spawn(outcome);
    let member = agent_membership::Parts {
        options: config.membership(),
        name: cluster.node.name,
        socket: socket.clone(),
        store: cluster.store,
        link: cluster.link,
        features: Arc::new(features),
        stop: stop.clone(),
    };
    let (swarm, membership) = Swarm::open(member, identity, nodes).await;
    parts.spawn(done(membership));
    let docker = DockerSockets::open(config, swarm.clone())?;
    parts.spawn(done(docker.serve(engine.clone(), api.builder.clone(), stop.clone())));
    let unix_stop = stop.clone();
    // Only here: no caller over TLS takes a node out of its cluster.
    let services = v1::local_cluster_server::service(swarm).add_to(agent_api::services(&api));
    parts.spawn(async move { Ok(server::serve_unix(listener, services, unix_stop).await?) });
    info!(socket = %socket.display(), version = env!("CARGO_PKG_VERSION"), "ready");
    systemd::ready();
    let result = until_stopped(&mut parts, &stop).await;
    stop.cancel();
    // An attached terminal or a followed log may keep a connection open for ever.
    let _ = tokio::time::timeout(std::time::Duration::from_secs(2), async {
        while parts.join_next().await.is_some() {}
    })
    .await;
    let _ = std::fs::remove_file(socket);
    result
}

async fn done(part: impl Future) -> Result<(), Failure> {
    part.await;
    Ok(())
}

/// Until the agent is told to end, or a part fails.
async fn until_stopped(
    parts: &mut JoinSet<Result<(), Failure>>,
    stop: &CancellationToken,
) -> Result<(), Failure> {
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            Some(ended) = parts.join_next() => match ended {
                Ok(result) => result?,
                Err(error) => return Err(Failure::System("a component of the agent failed", error.into())),
            },
        }
    }
}

fn node(config: &Config, name: String, metrics_address: Option<SocketAddr>) -> Node {
    Node {
        name,
        metrics_address,
        address: advertised(config),
        data_address: config.data_address,
        labels: config.labels(),
        max_tasks: config.max_tasks,
        generic_resources: config.generic_resources(),
        data_dir: config.data_dir.clone(),
    }
}

/// `--advertise`, or `--listen`; without its host when that is "any address".
fn advertised(config: &Config) -> String {
    match &config.advertise {
        Some(address) => address.clone(),
        None if config.listen.ip().is_unspecified() => format!(":{}", config.listen.port()),
        None => config.listen.to_string(),
    }
}

/// Tells the supervisor what happens to containers of tasks.
async fn follow_events(engine: Engine, tasks: Handle, stop: CancellationToken) {
    let mut events = engine.events();
    loop {
        let event = tokio::select! {
            event = events.recv() => event,
            () = stop.cancelled() => return,
        };
        match event {
            Ok(event) => {
                if let Some(task) = event.task {
                    tasks.touch(task).await;
                }
            }
            // Some were missed, so any may have changed.
            Err(RecvError::Lagged(_)) => {
                for task in engine.list().into_iter().filter_map(|container| container.config.task.clone()) {
                    tasks.touch(task).await;
                }
            }
            Err(RecvError::Closed) => return,
        }
    }
}
