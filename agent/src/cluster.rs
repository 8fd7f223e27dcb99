//! What an agent does only in a cluster: it joins if `--join` asks for it, then keeps up the
//! session, renews its certificate and serves its API to controllers. The engine
//! and the unix socket never wait for any of this.

use std::sync::Arc;

use agent_api::Api;
use agent_distribution::peer::share::Share;
use agent_distribution::peer::{Channels, Neighbours};
use agent_distribution::registry::Registry;
use agent_git::GitApi;
use agent_identity::rejoin::Rejoin;
use agent_identity::store::Store;
use agent_identity::{Identity, join, renew, server};
use agent_monitoring::usage::Sampler;
use agent_node::link::Link;
use agent_overlay::fabric::Fabric;
use agent_overlay::link::LinkApi;
use agent_routes::floating::Floating;
use agent_routes::requests::RequestsApi;
use agent_routes::router::{self, Router};
use agent_session::backoff::Backoff;
use agent_session::duties::Duties;
use agent_session::{Node, Session};
use agent_supervisor::report::Reports;
use agent_supervisor::supervisor::Handle;
use proto::v1;
use tokio::net::TcpListener;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::config::Config;
use crate::failure::Failure;

/// The part of the agent that is there only in a cluster.
#[derive(Debug, Clone)]
pub struct Cluster {
    /// The command line.
    pub config: Config,
    /// Where the identity is kept.
    pub store: Store,
    /// This node as it introduces itself.
    pub node: Node,
    /// Where assignments go.
    pub tasks: Handle,
    /// The cluster's networks on this host.
    pub fabric: Fabric,
    /// Who has the images of services.
    pub neighbours: Neighbours,
    /// Where statuses come from.
    pub reports: Reports,
    /// Where usage samples come from.
    pub sampler: Sampler,
    /// Told what becomes of the session.
    pub link: watch::Sender<Link>,
    /// Served over TLS.
    pub api: Api,
    /// The port of this node's own controller, should it have one.
    pub controller_port: Option<u16>,
    /// Ends all of it: when the agent ends, or the node leaves.
    pub stop: CancellationToken,
}

impl Cluster {
    /// Joins if need be, then keeps up session, certificate and TLS API.
    ///
    /// # Errors
    /// The cluster does not want this node, or the API cannot be served.
    #[expect(clippy::too_many_lines, reason = "starts every part of a membership, and shows how each ends")]
    pub async fn run(
        self,
        known: Option<Identity>,
        listener: Option<std::net::TcpListener>,
    ) -> Result<(), Failure> {
        let Some(identity) = self.identify(known).await? else { return Ok(()) };
        self.link.send_modify(|link| link.node_id.clone_from(&identity.node_id));
        self.close_to_containers(&identity).await;
        let (identity, current) = watch::channel(Arc::new(identity));
        let images = self.api.engine.images();
        let channels = Channels::new(current.clone());
        let registry = Registry::new(images.clone(), Arc::clone(&channels), self.stop.clone());
        let mut services = registry.add_to(agent_api::services(&self.api));
        if let Some(sharing) = self.config.sharing() {
            self.neighbours.join(current.clone());
            let share = Share::new(images.clone(), channels, sharing.streams, sharing.rate);
            services = v1::peer_server::service(share).add_to(services);
        }
        self.api.volumes.join(current.clone());
        services = self.api.volumes.transfer_service().add_to(services);
        services = v1::node_link_server::service(LinkApi(self.link.clone())).add_to(services);
        let requests = RequestsApi(router::client(&self.config.run_dir));
        services = v1::node_requests_server::service(requests).add_to(services);
        let git = GitApi::new(self.api.engine.clone(), &self.config.data_dir, current.clone());
        services = v1::node_git_server::service(git).add_to(services);
        self.fabric.set_api(self.config.listen);
        let told = Arc::new(Notify::new());
        let floating = Floating::default();
        services = floating.service(current.clone()).add_to(services);
        let duties = Duties {
            tasks: self.tasks,
            fabric: Some(self.fabric.clone()),
            router: Router::default(),
            floating: floating.clone(),
            registry: Some(Arc::clone(&registry)),
            volumes: Some(self.api.volumes.clone()),
        };
        // A node that leaves gives up its floating addresses; an agent that ends keeps them for the next one.
        let floating_stop = CancellationToken::new();
        let held = floating.clone();
        let release = async {
            self.stop.cancelled().await;
            if !self.api.shutdown.token().is_cancelled() {
                held.tell(None, true);
                self.api.volumes.tell(None, true);
                registry.tell(None, true).await;
            }
            floating_stop.cancel();
        };
        let floating = Box::pin(floating.run(
            self.config.floating.clone(),
            self.config.data_dir.clone(),
            router::client(&self.config.run_dir),
            current.clone(),
            self.api.shutdown.clone(),
            floating_stop.clone(),
        ));
        let router = Box::pin(duties.router.clone().supervise(
            self.config.router.clone(),
            self.config.run_dir.clone(),
            self.fabric.clone(),
            self.api.link.clone(),
            self.api.shutdown.clone(),
        ));
        let again = Rejoin {
            token: self.config.token,
            name: self.node.name.clone(),
            duties: Some(Arc::new(duties.clone())),
        };
        let session = Session {
            renew: Arc::clone(&told),
            reconnect: Arc::default(),
            identity: current.clone(),
            node: self.node,
            duties,
            neighbours: self.neighbours,
            reports: self.reports,
            sampler: Some(self.sampler),
            link: self.link,
            stop: self.stop.clone(),
        };
        let controllers =
            renew::follow_controllers(identity.clone(), self.store.clone(), session.link.subscribe());
        let controllers = self.stop.clone().run_until_cancelled_owned(controllers);
        let renewal =
            renew::run(identity, self.store, again, told, Arc::clone(&session.reconnect), self.stop.clone());
        let renewal = self.stop.clone().run_until_cancelled_owned(Box::pin(renewal));
        // When the agent ends, these two end by themselves, in good order.
        let left = || async {
            self.stop.cancelled().await;
            if self.api.shutdown.token().is_cancelled() {
                std::future::pending::<()>().await;
            }
        };
        let router = async {
            tokio::select! {
                () = router => {}
                () = left() => {}
            }
        };
        let serving = async {
            let Some(listener) = listener else { return Ok(()) };
            let listener = TcpListener::from_std(listener)
                .map_err(|error| Failure::System("cannot listen for controllers", error))?;
            tokio::select! {
                served = server::serve_tls(listener, services, current, self.stop.clone()) => Ok(served?),
                () = left() => Ok(()),
            }
        };
        let (served, ..) =
            tokio::join!(serving, session.run(), renewal, controllers, router, floating, release);
        served
    }

    /// Containers have no business with the APIs of the cluster on this host: the agent's and, should one be here, the
    /// controller's, whose port is the same on all hosts.
    async fn close_to_containers(&self, identity: &Identity) {
        let controller = identity.controller.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        let ports = [controller, self.controller_port, Some(self.config.listen.port())];
        let ports: Vec<u16> = ports.into_iter().flatten().collect();
        let network = self.api.engine.host_network();
        let closed = network.filter(move |filter| filter.set_control_ports(&ports)).await;
        agent_engine::problems::track(
            "control ports",
            "containers can reach the cluster's ports on this host",
            &closed,
        );
    }

    /// The known identity, or a new one; none if there is no cluster to join or
    /// the agent ends before that succeeds.
    async fn identify(&self, known: Option<Identity>) -> Result<Option<Identity>, Failure> {
        if known.is_some() {
            return Ok(known);
        }
        let (Some(address), Some(token)) = (&self.config.join, &self.config.token) else { return Ok(None) };
        let mut backoff = Backoff::new();
        loop {
            let joining =
                self.stop.run_until_cancelled(Box::pin(join::join(address, token, &self.node.name)));
            let Some(joined) = joining.await else { return Ok(None) };
            let error = match joined {
                Ok(identity) => {
                    self.store.save(&identity)?;
                    info!(node = identity.node_id, cluster = identity.cluster_id, "joined");
                    return Ok(Some(identity));
                }
                Err(error) if error.is_transient() => error,
                Err(error) => return Err(error.into()),
            };
            let pause = backoff.pause();
            warn!("not joined yet ({error}); retrying in {} ms", pause.as_millis());
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.stop.cancelled() => return Ok(None),
            }
        }
    }
}
