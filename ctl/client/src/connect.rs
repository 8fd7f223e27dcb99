//! gRPC channels: to a controller over TLS with the context's certificate, to
//! this host's agent over its unix socket, or to either through ssh. Each request
//! carries the trace context of the command.

mod metadata;
mod retry;
pub mod tunnel;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use proto::v1::control_client::ControlClient;
use proto::v1::controllers_client::ControllersClient;
use proto::v1::node_control_client::NodeControlClient;
use proto::v1::stacks_client::StacksClient;
use proto::v1::steer_client::SteerClient;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use self::tunnel::Peer;
use crate::context::{Context, Pem};
use crate::error::{CommandError, Kind, Reason};
use crate::input;
use crate::platform;
use crate::ssh::Destination;

pub use self::metadata::Propagate;
pub use self::retry::RetryChannel;

/// Talks to the cluster.
pub type Control = ControlClient;
/// Talks to the cluster about its controllers.
pub type Controllers = ControllersClient;
/// Steers services and nodes.
pub type Steer = SteerClient;
/// Deploys and lists stacks.
pub type Stacks = StacksClient;
/// The way to the cluster, whichever controller leads.
pub type Cluster = InterceptedService<RetryChannel, Propagate>;
/// Talks to one host.
pub type Node = NodeControlClient;
/// The connection to the agent of one host, for any of its services: on this host by its socket, on another one
/// through a controller.
pub type Host = InterceptedService<Channel, Propagate>;

/// The name in the certificate of every controller, wherever it runs.
const CONTROLLER_NAME: &str = "controller.roadstead";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// A snapshot of ten thousand tasks with their history is larger than tonic's 4 MB.
pub const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// Connects to the cluster, through the first controller of the context that answers. `stale`: any of them may answer
/// from what it knows.
///
/// # Errors
/// [`Kind::Unavailable`] with the addresses and the reasons when none does.
pub async fn control(context: &Context, stale: bool) -> Result<Control, CommandError> {
    let client = ControlClient::new(cluster(context, stale).await?);
    Ok(client.max_decoding_message_size(MAX_MESSAGE_BYTES))
}

/// Connects to the cluster, to manage its controllers.
///
/// # Errors
/// [`Kind::Unavailable`] when no controller answers.
pub async fn controllers(context: &Context, stale: bool) -> Result<Controllers, CommandError> {
    let client = ControllersClient::new(cluster(context, stale).await?);
    Ok(client.max_decoding_message_size(MAX_MESSAGE_BYTES))
}

/// Connects to the cluster, to steer services and nodes.
///
/// # Errors
/// [`Kind::Unavailable`] when no controller answers.
pub async fn steer(context: &Context, stale: bool) -> Result<Steer, CommandError> {
    let client = SteerClient::new(cluster(context, stale).await?);
    Ok(client.max_decoding_message_size(MAX_MESSAGE_BYTES))
}

/// Connects to the cluster, for any of its gRPC services.
///
/// # Errors
/// [`Kind::Unavailable`] when no controller answers.
pub async fn cluster(context: &Context, stale: bool) -> Result<Cluster, CommandError> {
    let channel = match context.ssh()? {
        Some(_) => RetryChannel::over(controller(context).await?),
        None => RetryChannel::connect(addresses(context)?).await.map_err(|why| unreachable(context, &why))?,
    };
    Ok(InterceptedService::new(channel, Propagate { stale, ..Propagate::default() }))
}

/// Connects to the cluster; `None` for an ssh context whose host knows no cluster.
///
/// # Errors
/// [`Kind::Unavailable`] when no controller answers.
pub async fn control_if_any(context: &Context, stale: bool) -> Result<Option<Control>, CommandError> {
    let Some(host) = context.ssh()? else { return control(context, stale).await.map(Some) };
    Ok(tunnel::channel(&host, Peer::Cluster).await?.map(|channel| {
        let cluster =
            InterceptedService::new(RetryChannel::over(channel), Propagate { stale, ..Propagate::default() });
        ControlClient::new(cluster).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }))
}

/// Connects to one controller, for calls that it forwards to a node and that must not be retried.
///
/// # Errors
/// [`Kind::Unavailable`] when no controller answers.
pub async fn controller(context: &Context) -> Result<Channel, CommandError> {
    if let Some(host) = context.ssh()? {
        return tunnel::channel(&host, Peer::Cluster).await?.ok_or_else(|| tunnel::no_cluster(&host));
    }
    retry::first(&addresses(context)?).await.map_err(|why| unreachable(context, &why))
}

/// Connects without a client certificate, to log in. The cluster is known by the SHA-256 of its root certificate, or else
/// by the context's root.
///
/// # Errors
/// [`Kind::Unavailable`] when no controller of that cluster answers.
pub async fn anonymous(context: &Context, root_hash: Option<[u8; 32]>) -> Result<Channel, CommandError> {
    let mut tls = ClientTlsConfig::new().domain_name(CONTROLLER_NAME);
    if root_hash.is_none() {
        let root = crate::input::read_text(&context.root)
            .map_err(|error| CommandError::file(&context.root, &error))?;
        tls = tls.ca_certificate(Certificate::from_pem(root));
    }
    let addresses = endpoints(context, |endpoint| match root_hash {
        Some(hash) => endpoint.tls_config_with_verifier(tls.clone(), pinned_root::verifier(hash)),
        None => endpoint.tls_config(tls.clone()),
    })?;
    retry::first(&addresses).await.map_err(|why| {
        CommandError::new(Kind::Unavailable, format!("cannot reach a controller of that cluster ({why})"))
            .hint(
                "check the address, and the value of --root, which an administrator sees in:  ctl issuer ls",
            )
    })
}

fn unreachable(context: &Context, why: &str) -> CommandError {
    let is_here = |address: &String| address.starts_with("127.") || address.starts_with("localhost:");
    let error = CommandError::new(Kind::Unavailable, format!("cannot reach a controller ({why})"));
    let on_manager = "on a manager the agent runs it:  systemctl status roadstead-agent; with autolock it waits for:  ctl cluster unlock";

    if why.to_ascii_lowercase().contains("unknownissuer") {
        return error
            .hint("a controller answers, but it is not of this context's cluster; was the cluster made anew?")
            .hint("then remove the context with `ctl context rm`, and get a new one:  ctl context connect USER@HOST");
    }
    if !context.controllers.iter().all(is_here) {
        return error
            .hint("is it running?  on its host:  systemctl status roadstead-controller")
            .hint(on_manager);
    }
    error
        .hint("is it running?  `ctl dev` starts one on this machine")
        .hint(on_manager)
        .hint("why it has ended:  tail /var/lib/roadstead/agent/swarm/controller.log")
}

fn addresses(context: &Context) -> Result<Vec<retry::Address>, CommandError> {
    let tls = client_tls(context)?;
    endpoints(context, |endpoint| endpoint.tls_config(tls.clone()))
}

fn endpoints(
    context: &Context,
    with_tls: impl Fn(Endpoint) -> Result<Endpoint, tonic::transport::Error>,
) -> Result<Vec<retry::Address>, CommandError> {
    let resolve = |address: &String| -> Result<retry::Address, CommandError> {
        let endpoint = Endpoint::from_shared(format!("https://{address}"))
            .and_then(&with_tls)
            .map_err(|error| {
                CommandError::new(Kind::Environment, format!("controller address {address}: {error}"))
            })?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(Duration::from_secs(10))
            .keep_alive_timeout(Duration::from_secs(10))
            // hyper counts a connection as idle once its client is dropped, even if a stream is still being read.
            .keep_alive_while_idle(true)
            .tcp_nodelay(true);
        Ok((address.clone(), endpoint))
    };
    context.controllers.iter().map(resolve).collect()
}

/// Connects to the agent behind a unix socket of this host.
///
/// # Errors
/// [`Kind::Unavailable`] when nothing answers on the socket.
pub async fn agent(socket: &Path) -> Result<Host, CommandError> {
    let channel = unix_channel(socket).await.map_err(|error| {
        CommandError::new(
            Kind::Unavailable,
            format!("cannot reach the agent at {}: {}", socket.display(), root_cause(&error)),
        )
        .hint(if cfg!(target_os = "linux") {
            "is it running?  `systemctl start roadstead-agent` or `agent` starts it, `ctl dev` a whole cluster; the socket is only for the agent's user, usually root"
        } else {
            "agents run on Linux: name a node with --node, or create a context with ssh://HOST"
        })
        .because(is_absent_or_refused(&error).then_some(Reason::NoAgent))
    })?;
    Ok(InterceptedService::new(channel, Propagate::default()))
}

/// Connects to the agent of another host through ssh.
///
/// # Errors
/// [`Kind::Unavailable`] with what ssh or the host said.
pub async fn agent_over_ssh(host: &Destination) -> Result<Host, CommandError> {
    let channel = tunnel::channel(host, Peer::Agent).await?.ok_or_else(|| tunnel::no_cluster(host))?;
    Ok(InterceptedService::new(channel, Propagate::default()))
}

/// Reaches the agent of a node through a controller of the context.
///
/// # Errors
/// [`Kind::Unavailable`] when no controller answers; [`Kind::Usage`] when that can't be a node's name.
pub async fn node(context: &Context, name: &str) -> Result<Host, CommandError> {
    let node = name.parse().map_err(|_| {
        CommandError::new(Kind::Usage, format!("{name:?} is not a valid node name"))
            .hint("list the nodes:  ctl node ls")
    })?;
    Ok(InterceptedService::new(controller(context).await?, Propagate { node: Some(node), stale: false }))
}

fn is_absent_or_refused(error: &(dyn std::error::Error + 'static)) -> bool {
    use ErrorKind::{ConnectionRefused, NotADirectory, NotFound, PermissionDenied};
    std::iter::successors(Some(error), |error| error.source())
        .filter_map(|cause| cause.downcast_ref::<std::io::Error>())
        .any(|cause| matches!(cause.kind(), NotFound | NotADirectory | ConnectionRefused | PermissionDenied))
}

async fn unix_channel(socket: &Path) -> Result<Channel, tonic::transport::Error> {
    let socket: PathBuf = socket.to_owned();
    // The address is never resolved: the connector below ignores it.
    Endpoint::from_static("http://agent.roadstead")
        .connect_timeout(CONNECT_TIMEOUT)
        .connect_with_connector(tower::service_fn(move |_| {
            let socket = socket.clone();
            async move { platform::connect(&socket).await.map(TokioIo::new) }
        }))
        .await
}

fn client_tls(context: &Context) -> Result<ClientTlsConfig, CommandError> {
    let read = |path: &Path| {
        input::read(path, input::MAX_BYTES).map_err(|error| {
            CommandError::new(
                Kind::Environment,
                format!("cannot read {} of the context: {error}", path.display()),
            )
            .hint("if this host was a manager and is a worker now, run the command on a manager")
            .hint("a `ctl dev` cluster belongs to the user who started it; starting it writes a new context")
            .hint("for other clusters, ask an administrator for credentials:  ctl user create NAME --out DIR")
        })
    };
    let pem = match &context.pem {
        Some(given) => Pem::clone(given),
        None => Pem { root: read(&context.root)?, cert: read(&context.cert)?, key: read(&context.key)? },
    };
    Ok(ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(pem.root))
        .identity(Identity::from_pem(pem.cert, pem.key))
        .domain_name(CONTROLLER_NAME))
}

/// The innermost cause says what happened; the outer ones say "transport error".
pub fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    let text = cause.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_missing_or_dead_socket_means_that_there_is_no_agent() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("agent.sock");
        let missing = agent(&socket).await.unwrap_err();
        assert_eq!((missing.kind, missing.reason), (Kind::Unavailable, Some(Reason::NoAgent)));
        assert!(missing.message.ends_with("no such file or directory"), "{}", missing.message);
        std::fs::write(&socket, "").unwrap();
        assert_eq!(agent(&socket).await.unwrap_err().reason, Some(Reason::NoAgent));
        let too_long = directory.path().join("a".repeat(200));
        assert_eq!(agent(&too_long).await.unwrap_err().reason, None);
    }
}
