//! What the dashboard on this machine shows: the context's cluster, this host's agent, or both.

use std::sync::Arc;

use ctl_client::connect;
use ctl_client::context::{Config, Context};
use dashboard::{Connection, Engine, Transport};
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::{BoxError, ServiceExt as _};

use crate::error::CommandError;
use crate::global::Global;
use crate::output;

pub(super) async fn open(global: &Global) -> Result<Connection, CommandError> {
    let config = Config::known()?;
    let name = global.context.as_ref().unwrap_or(&config.current);
    let context = if name.is_empty() { None } else { Some(config.select(Some(name))?) };
    let cluster = match context {
        Some(context) => cluster(context).await,
        None => Ok(None),
    };
    let (cluster, agent) = match (cluster, crate::cmd::host(global).await) {
        (Ok(cluster), Ok(agent)) => (cluster, Some(agent)),
        (Ok(Some(cluster)), Err(_)) if global.agent_socket.is_none() => (Some(cluster), None),
        (Err(error), Ok(agent)) => {
            output::warnings(&[format!("{error}; showing only the host's own containers")]);
            (None, Some(agent))
        }
        (Err(error), _) | (_, Err(error)) => return Err(error),
    };
    let address = match config.ssh(Some(name))?.filter(|_| global.agent_socket.is_none()) {
        Some(ssh) if ssh.host().contains(':') => format!("[{}]", ssh.host()),
        Some(ssh) => ssh.host().to_owned(),
        None => "localhost".to_owned(),
    };
    let mut ctl = vec!["ctl".to_owned()];
    if let Some(context) = &global.context {
        ctl.extend(["--context".to_owned(), context.clone()]);
    }
    // With a cluster, commands have `--node`, which excludes this flag.
    if let Some(socket) = global.agent_socket.as_ref().filter(|_| cluster.is_none()) {
        ctl.extend(["--agent-socket".to_owned(), socket.display().to_string()]);
    }
    Ok(Connection {
        name: if name.is_empty() { "this host" } else { name }.to_owned(),
        ctl: dashboard::shell(&ctl),
        cluster,
        engine: agent.map(|agent| Engine { transport: Transport::new(agent), address }),
    })
}

/// `None` for an ssh context whose host is in no cluster.
async fn cluster(context: &Context) -> Result<Option<Transport>, CommandError> {
    if context.ssh()?.is_some() && connect::control_if_any(context, false).await?.is_none() {
        return Ok(None);
    }
    let controllers = connect::cluster(context, false).await?;
    let nodes = Arc::new(Nodes { context: context.clone(), channel: Mutex::default() });
    Ok(Some(Transport::new(tower::service_fn(move |request: http::Request<Body>| {
        let controllers = controllers.clone();
        let nodes = nodes.clone();
        async move {
            match request.headers().contains_key("roadstead-node") {
                true => nodes.call(request).await,
                false => Ok(controllers.oneshot(request).await?.map(Body::new)),
            }
        }
    }))))
}

/// Calls to nodes, which may stream their requests and so cannot be retried. After a failure, the next one finds a
/// controller anew.
struct Nodes {
    context: Context,
    channel: Mutex<Option<Channel>>,
}

impl Nodes {
    async fn call(&self, request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        let known = self.channel.lock().clone();
        let channel = match known {
            Some(channel) => channel,
            None => connect::controller(&self.context).await?,
        };
        let response = channel.clone().oneshot(request).await;
        *self.channel.lock() = response.is_ok().then_some(channel);
        Ok(response?)
    }
}
