//! A frontend image: a confined container that calls the gateway API over its standard input and output.

use std::sync::Arc;

use agent_engine::container::ContainerConfig;
use agent_engine::container::isolation::NetworkMode;
use agent_engine::image::Platform;
use buildkit::gateway;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::SetOnce;

use super::server::Gateway;
use super::{Bridge, Inputs};
use crate::error::{Failure, Invalid, Result};
use crate::options::Options;
use crate::solve::container::{Container, read_frame};

/// Frontends that call frontends.
const MAX_DEPTH: usize = 8;
/// Bytes of its standard error that explain a crash.
const TAIL: usize = 2000;

pub(super) async fn run(
    parent: &Bridge,
    name: &str,
    options: &Options,
    inputs: Inputs,
) -> Result<gateway::Result> {
    if parent.depth == MAX_DEPTH {
        return Err(Invalid::TooManyFrontends(MAX_DEPTH).into());
    }
    let build = &parent.build;
    let engine = parent.build.engine();
    let platform = Platform::host();
    let image = build.image(name, &platform).await?;
    let mut env = image.config.list("Env");
    env.extend(
        options
            .0
            .iter()
            .enumerate()
            .map(|(number, (key, value))| format!("BUILDKIT_FRONTEND_OPT_{number}={key}={value}")),
    );
    env.push(format!("BUILDKIT_SESSION_ID={}", build.request.session));
    env.push(format!("BUILDKIT_WORKERS={}", json!([{"ID": "roadstead", "Platforms": Platform::runnable()}])));
    let command = image.config.command();
    let working_dir = image.config.text("WorkingDir");
    if command.is_empty() {
        return Err(Invalid::NotAFrontend(name.to_owned()).into());
    }
    let mut config =
        ContainerConfig { command, env, working_dir, open_stdin: true, ..ContainerConfig::default() };
    if image.config.has_label("moby.buildkit.frontend.network.none") {
        config.isolation.namespaces.network = NetworkMode::None;
    }
    let container = Container::create(build, &image.layers, &platform, config, &[]).await?;
    let (mut output, stdin) = tokio::io::split(engine.attach(&container.id).await?);
    engine.start(&container.id).await?;

    let refs = Arc::clone(&parent.refs);
    let bridge = Arc::new(Bridge {
        build: Arc::clone(build),
        inputs,
        returned: SetOnce::new(),
        refs,
        depth: parent.depth + 1,
    });
    let (stdout, mut relay) = tokio::io::duplex(buildkit::CHUNK);
    let routes = tonic::service::Routes::new(Gateway::Of(Arc::downgrade(&bridge)).server());
    let listen = async move {
        let mut stderr = Vec::new();
        while let Some((stream, data)) = read_frame(&mut output).await {
            // What a program prints that is no frontend at all is kept as well.
            if stream == 2 || relay.write_all(&data).await.is_err() {
                stderr.extend(data);
                stderr.drain(..stderr.len().saturating_sub(TAIL));
            }
        }
        stderr
    };
    let running =
        futures::future::join(listen, buildkit::serve(routes, Box::new(tokio::io::join(stdout, stdin))));
    tokio::select! {
        biased;
        returned = bridge.returned.wait() => returned.clone(),
        (stderr, ()) = running => {
            let code = engine.wait(&container.id).await?.code;
            let stderr = String::from_utf8_lossy(&stderr).trim().to_owned();
            Err(Failure::FrontendExited { name: name.to_owned(), code, stderr }.into())
        }
    }
}
