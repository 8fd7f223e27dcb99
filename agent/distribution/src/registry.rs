//! Applies what the controller says of images: starts this node's part of the cluster's registry, and passes the trust
//! rules on to the engine.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;

use agent_engine::image::{ClusterRegistry, Credentials, Images};
use agent_engine::problems;
use proto::v1::{ImageSettings, RouteBackend, Routing};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, OnceCell};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tracing::warn;

use crate::peer::Channels;

/// On loopback. They are privileged: the router outlives the agent, and no other user may take over what it sends there.
const PORTS: RangeInclusive<u16> = 1002..=1020;

/// This node's part of the registry, for one membership. It does nothing until the registry is enabled.
#[derive(Debug)]
pub struct Registry {
    images: Images,
    server: Arc<agent_registry::Registry>,
    address: OnceCell<SocketAddr>,
    /// Held while settings are applied.
    applying: Mutex<()>,
    stop: CancellationToken,
}

impl Registry {
    /// The tasks that it starts end with `stop`.
    pub fn new(images: Images, channels: Arc<Channels>, stop: CancellationToken) -> Arc<Self> {
        let server = agent_registry::Registry::new(images.clone(), channels);
        Arc::new(Self { images, server, address: OnceCell::new(), applying: Mutex::default(), stop })
    }

    /// Adds what other nodes ask of it to the node's API.
    pub fn add_to(&self, routes: Routes) -> Routes {
        self.server.add_to(routes)
    }

    /// Applies the controller's settings. `None` in a complete assignment means no registry and no rules.
    pub async fn tell(&self, settings: Option<ImageSettings>, is_whole: bool) {
        let Some(settings) = settings.or(is_whole.then(ImageSettings::default)) else { return };
        let _applying = self.applying.lock().await;
        if settings.has_registry {
            let started = self.address.get_or_try_init(|| self.start()).await;
            problems::track(
                "registry",
                &format!("cannot serve the cluster's registry: free a port of {PORTS:?} on 127.0.0.1"),
                &started,
            );
        }
        let address = self.address.get().filter(|_| !settings.registry.is_empty());
        self.images.set_cluster_registry(address.map(|&address| ClusterRegistry {
            host: settings.registry,
            address,
            caches: settings.caches,
            cache_login: Credentials::password("node", &settings.cache_grant),
        }));
        if let Err(error) = self.images.set_cluster_policy(settings.trust.unwrap_or_default().into()).await {
            warn!(%error, "cannot store the cluster's trust rules; they apply until the agent restarts");
        }
    }

    /// Makes the registry's route lead here.
    pub fn complete(&self, routing: &mut Routing) {
        for served in routing.routes.iter_mut().filter(|served| served.is_registry) {
            let addresses = self.address.get().iter().map(ToString::to_string).collect();
            served.backends = vec![RouteBackend {
                service: "(registry)".to_owned(),
                weight: 100,
                addresses,
                ..Default::default()
            }];
            // The response to a push waits for its copies.
            served.route.get_or_insert_default().options.get_or_insert_default().response_timeout_ms =
                Some(0);
        }
    }

    async fn start(&self) -> io::Result<SocketAddr> {
        let addresses: Vec<SocketAddr> = PORTS.map(|port| (Ipv4Addr::LOCALHOST, port).into()).collect();
        let listener = TcpListener::bind(addresses.as_slice()).await?;
        let address = listener.local_addr()?;
        let server = Arc::clone(&self.server);
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            tokio::join!(server.serve(listener), server.maintain());
        }));
        Ok(address)
    }
}
