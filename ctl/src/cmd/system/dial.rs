//! `ctl system dial-stdio`: this host's end of a connection through ssh, for Docker's clients and for `ssh://` contexts.

use std::path::Path;
use std::process::ExitCode;

use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncWriteExt, copy, stdin, stdout};
use tonic::body::Body;
use tower::ServiceExt as _;

use crate::client::{self, tunnel};
use crate::context::{AGENT_SOCKET, Config};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Proxy standard input and output to the Docker API socket; used by `docker -H ssh://HOST`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Proxy to this instead; used by ssh:// contexts
    #[arg(long, value_enum, value_name = "PEER")]
    to: Option<Peer>,
}

/// What the proxy connects to.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Peer {
    /// The agent of the host
    Agent,
    /// The cluster of the current context on the host, with that context's certificate
    Cluster,
}

/// Passes standard input on, and the answers to standard output, until both have ended.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    match args.to {
        None => to_socket(&super::docker::socket(global)?, None).await,
        Some(Peer::Agent) => {
            let socket = crate::cmd::agent_socket(global).unwrap_or_else(|_| AGENT_SOCKET.into());
            to_socket(&socket, Some(tunnel::READY)).await
        }
        Some(Peer::Cluster) => to_cluster(global).await,
    }
}

async fn to_socket(path: &Path, greeting: Option<&str>) -> Result<ExitCode, CommandError> {
    let failed = |error: std::io::Error| {
        CommandError::new(Kind::Environment, format!("cannot reach {}: {error}", path.display()))
    };
    let (mut answers, mut requests) = tokio::io::split(crate::platform::connect(path).await.map_err(failed)?);
    greeting.into_iter().for_each(output::line);
    let sent = async {
        copy(&mut stdin(), &mut requests).await?;
        requests.shutdown().await
    };
    let received = async {
        let mut output = stdout();
        copy(&mut answers, &mut output).await?;
        output.flush().await
    };
    // Who hears the last answer needs no further requests.
    tokio::pin!(sent, received);
    tokio::select! {
        done = &mut received => done.map_err(failed)?,
        done = &mut sent => {
            done.map_err(failed)?;
            received.await.map_err(failed)?;
        }
    }
    #[expect(clippy::exit, reason = "a terminal that is still being read would keep the process")]
    std::process::exit(0)
}

/// Forwards each call with this user's certificate, so that its key never leaves the host.
async fn to_cluster(global: &Global) -> Result<ExitCode, CommandError> {
    let config = Config::known()?;
    if global.context.is_none() && config.current.is_empty() {
        output::line(tunnel::NO_CLUSTER);
        return Ok(ExitCode::SUCCESS);
    }
    let context = config.select(global.context.as_deref())?;
    if context.ssh()?.is_some() {
        // It may lead back here.
        return Err(CommandError::new(
            Kind::Environment,
            "the context on this host is itself an ssh:// context",
        )
        .hint("connect to a host whose current context has a certificate"));
    }
    let channel = client::controller(context).await?;
    output::line(tunnel::READY);
    let forward = hyper::service::service_fn(move |request: http::Request<Incoming>| {
        channel.clone().oneshot(request.map(Body::new))
    });
    let stdio = TokioIo::new(tokio::io::join(stdin(), stdout()));
    let served = http2::Builder::new(TokioExecutor::new()).serve_connection(stdio, forward).await;
    served.map_err(|error| CommandError::new(Kind::Unavailable, format!("the connection broke: {error}")))?;
    Ok(ExitCode::SUCCESS)
}
