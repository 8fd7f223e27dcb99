//! `agent shutdown`: stops all containers of this host, ends their agent, and answers when that is done. What a host that
//! goes down calls, and who removes the program. How long it may take is for the containers' grace periods to say.

use std::path::Path;
use std::time::{Duration, Instant};

use agent_engine::Engine;
use agent_overlay::fabric::Fabric;
use agent_overlay::publish::Publisher;
use hyper_util::rt::TokioIo;
use proto::v1::ShutdownRequest;
use proto::v1::node_control_client::NodeControlClient;
use tokio::net::UnixStream;
use tonic::transport::Endpoint;

use crate::config::Config;
use crate::daemon::engine_config;
use crate::failure::Failure;
use crate::preflight::{self, Obstacle};

/// Between two looks whether the agent has ended.
const PAUSE: Duration = Duration::from_millis(50);
/// An agent that is just starting answers within this time.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Ends the agent that has the directories of `config`, with all containers. Where only containers are left of it, they are
/// taken over for that; where nothing runs, there is nothing to do.
pub async fn run(config: &Config) -> Result<(), Failure> {
    let begun = Instant::now();
    let mut is_told = false;
    let _held = loop {
        match preflight::check(config, None) {
            Ok(held) => break held,
            // Until its last container has ended.
            Err(Obstacle::InUse { .. }) if is_told || begun.elapsed() < TIMEOUT => {}
            Err(obstacle) => return Err(obstacle.into()),
        }
        is_told = is_told || tell(&config.agent_socket()).await;
        tokio::time::sleep(PAUSE).await;
    };
    let of_engine = engine_config(config)?;
    if UnixStream::connect(of_engine.keeper_socket()).await.is_ok() {
        let engine = Engine::open(of_engine).await?;
        // The engine removes the interfaces of the cluster's networks only once it knows that they are its own.
        Fabric::open(engine.clone(), Publisher::new(engine.clone()), &config.overlay()).await;
        engine.shutdown(true).await?;
    }
    Ok(())
}

/// Whether an agent took it.
async fn tell(socket: &Path) -> bool {
    let socket = socket.to_owned();
    let connector = tower::service_fn(move |_: http::Uri| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    });
    let Ok(channel) = Endpoint::from_static("http://agent").connect_with_connector(connector).await else {
        return false;
    };
    NodeControlClient::new(channel).shutdown(ShutdownRequest { stop_containers: true }).await.is_ok()
}
