//! What this host, its containers, volumes and routes use. It is read only while a controller takes samples, and for a scrape.

mod gauge;
pub(crate) mod host;
pub mod load;
mod sample;
pub(crate) mod volumes;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_engine::Engine;
use agent_router::Requests;
use agent_routes::router;
use proto::v1::UsageSample;
use tokio::time::MissedTickBehavior;

use self::host::Host;
use self::sample::{Reading, Task};
use self::volumes::VolumeSizes;

/// Rates over a shorter time would be mostly noise. The first sample of a session covers this much.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// A router that takes longer is left out.
const ROUTER_TIMEOUT: Duration = Duration::from_secs(3);

/// Where the figures come from. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Sampler {
    pub(crate) engine: Engine,
    pub(crate) volumes: VolumeSizes,
    pub(crate) data_dir: PathBuf,
    router: agent_router::Client,
}

impl Sampler {
    /// Nothing is read yet.
    pub fn new(engine: Engine, data_dir: PathBuf, run_dir: &Path) -> Self {
        let volumes = VolumeSizes::new(engine.clone());
        Self { engine, volumes, data_dir, router: router::client(run_dir) }
    }

    /// Calls `send` with a sample after a second and then once per `interval`, until it is dropped.
    pub async fn run(self, interval: Duration, send: impl Fn(UsageSample)) {
        let mut previous = self.read().await;
        let mut ticks =
            tokio::time::interval_at((Instant::now() + MIN_INTERVAL).into(), interval.max(MIN_INTERVAL));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let reading = self.read().await;
            if let (Some(reading), Some(previous)) = (&reading, &previous) {
                send(reading.since(previous));
            }
            previous = reading;
        }
    }

    /// `None` if the agent is ending.
    async fn read(&self) -> Option<Reading> {
        let routes = self.routes().await;
        let sampler = self.clone();
        let read = move || Reading {
            at: Instant::now(),
            at_ms: agent_base::now_ms(),
            host: Host::read(&sampler.data_dir),
            tasks: sampler.engine.meters().iter().filter_map(Task::read).collect(),
            volumes: sampler.volumes.read(),
            routes,
        };
        tokio::task::spawn_blocking(read).await.ok()
    }

    /// `None` if the router does not answer, or is of a version that counts nothing.
    pub(crate) async fn routes(&self) -> Option<Vec<Requests>> {
        tokio::time::timeout(ROUTER_TIMEOUT, self.router.traffic()).await.ok()?.ok()
    }
}
