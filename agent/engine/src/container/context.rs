//! What an engine stands on: its settings, the keeper, and the stores of images, volumes, networks and containers. Each duty
//! of the engine takes from here the parts that it uses.

use std::sync::Arc;

use agent_base::events::Events;
use agent_base::space::Space;
use tokio::sync::watch;

use crate::attestor::Attestor;
use crate::blocking::blocking;
use crate::config::{ImageGc, private_dir};
use crate::container::freeze::Freezer;
use crate::container::registry::Registry;
use crate::content::LocalContent;
use crate::dns::{self, Directory, DnsConfig, DnsServer};
use crate::host::{Host, trial};
use crate::image::{Images, Reclaimed, RegistryOptions};
use crate::keeper::Keeper;
use crate::network::known::Known;
use crate::network::networks::Networks;
use crate::network::{Network, NetworkConfig, PoolConfig};
use crate::records::Records;
use crate::snapshot::Snapshots;
use crate::volume::Volumes;
use crate::{EngineConfig, EngineError};
use agent_runtime::cgroup::{Favor, Layout};

#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) config: Arc<EngineConfig>,
    pub(crate) host: Arc<Host>,
    pub(crate) keeper: Arc<Keeper>,
    pub(crate) attestor: Arc<Attestor>,
    pub(crate) images: Images,
    pub(crate) snapshots: Snapshots,
    pub(crate) volumes: Volumes,
    pub(crate) space: Space,
    pub(crate) network: Network,
    pub(crate) networks: Networks,
    pub(crate) told: Events,
    pub(crate) registry: Arc<Registry>,
    pub(crate) freezer: Arc<Freezer>,
    pub(crate) records: Records,
    /// When unused images are removed to free disk space; never without it.
    pub(crate) image_gc: watch::Sender<Option<ImageGc>>,
    _dns: DnsServer,
}

impl Context {
    /// Opens all of it; no container is touched yet.
    pub(crate) async fn open(config: EngineConfig) -> Result<Context, EngineError> {
        let data_dir = config.data_dir.clone();
        let config = config.absolute().map_err(|error| EngineError::file("find", data_dir, error))?;
        for dir in [&config.data_dir, &config.run_dir, &config.containers_dir()] {
            private_dir(dir).map_err(|error| EngineError::file("create", dir, error))?;
        }
        let host = look(&config).await?;
        if config.favor_dynmods {
            favor_dynmods();
        }
        let records = Records::open(config.data_dir.join("records")).await?;
        let snapshots = Snapshots::open(config.data_dir.join("snapshots"))?;
        let told = Events::default();
        let volumes = Volumes::open(
            config.data_dir.join("volumes"),
            &records,
            config.first_project(),
            config.plugin_dirs.clone(),
        )
        .await?;
        let volumes = volumes.telling(told.clone());
        let content_dir = config.data_dir.join("content");
        let content = LocalContent::open(&content_dir)
            .map_err(|error| EngineError::file("open", content_dir, std::io::Error::other(error)))?;
        let registries =
            RegistryOptions { settings: config.registries.clone(), ..RegistryOptions::default() };
        let images = Images::open(content, snapshots.clone(), &records, registries).telling(told.clone());
        let space = Space::default();
        let images = images.unpacking_by(config.keeper_program.clone()).guarded_by(space.clone());
        let (network, networks, dns) = open_networks(&config, &records, told.clone()).await?;
        let config = Arc::new(config);
        let registry = Arc::new(Registry::open(Arc::clone(&config), &records).await?);
        Ok(Context {
            freezer: Freezer::new(&config, &registry),
            registry,
            keeper: Arc::new(Keeper::new(&config)),
            attestor: Arc::default(),
            host: Arc::new(host),
            config,
            images,
            snapshots,
            volumes,
            space,
            network,
            networks,
            told,
            records,
            image_gc: watch::Sender::default(),
            _dns: dns,
        })
    }

    /// Collects; that it failed is only told, for what is left goes with the next collection.
    pub(crate) async fn collect_quietly(&self) {
        match self.images.collect(|| self.registry.images_in_use()).await {
            Ok(reclaimed) if reclaimed == Reclaimed::default() => {}
            Ok(reclaimed) => tracing::info!(
                blobs = reclaimed.blobs,
                layers = reclaimed.layers,
                bytes = reclaimed.bytes(),
                "removed unused blobs and layers"
            ),
            Err(error) => tracing::warn!(%error, "cannot remove unused blobs and layers; will retry"),
        }
    }
}

/// What this host has, where containers can be kept at all.
async fn look(config: &EngineConfig) -> Result<Host, EngineError> {
    let data_dir = config.data_dir.clone();
    let program = config.keeper_program.clone();
    blocking(move || {
        let trial = trial::ask(&program, &data_dir)
            .map_err(|error| EngineError::file("try layers in", &data_dir, error))?;
        let unfit = trial.layers.clone();
        let host = Host::look(&data_dir, trial);
        match unfit {
            None => Ok(host),
            Some(reason) => {
                let filesystem = host.filesystem().to_owned();
                Err(EngineError::DataDirectory { path: data_dir, filesystem, reason })
            }
        }
    })
    .await
}

/// What all networks are made with, the networks themselves, and who answers for the names on them.
async fn open_networks(
    config: &EngineConfig,
    records: &Records,
    told: Events,
) -> Result<(Network, Networks, DnsServer), EngineError> {
    let known = Known::read(records).await?;
    let network = Network::open(NetworkConfig {
        others: known.bridges()?,
        bridge: config.bridge.clone(),
        subnet: config.subnet.parse()?,
        ipv6: config.ipv6()?,
        ports_listen: config.is_desktop,
        run_dir: config.run_dir.clone(),
        pool: PoolConfig { size: config.network_pool, new_id: agent_base::new_id },
    });
    let network = network.await?;
    let names = Directory::default();
    let networks = Networks::open(known, network.clone(), names.clone(), told, &config.instance()).await?;
    let dns = dns::serve(names, DnsConfig { keeper: Some(config.keeper_socket()), ..DnsConfig::default() })
        .map_err(|error| EngineError::file("start", "the DNS server", std::io::Error::other(error)))?;
    Ok((network, networks, dns))
}

/// Without it everything works, only later.
fn favor_dynmods() {
    match Layout::detect().and_then(|layout| layout.favor_dynmods()) {
        Ok(Favor::Set) => {
            tracing::info!("enabled the cgroup option favordynmods for faster container starts");
        }
        Ok(Favor::NotNeeded | Favor::WasSet) => {}
        Ok(Favor::Unknown) => {
            tracing::info!("this kernel has no favordynmods (Linux 6.0): starts take longer");
        }
        Err(error) => {
            tracing::warn!(%error, "cannot enable the cgroup option favordynmods; containers start more slowly");
        }
    }
}
