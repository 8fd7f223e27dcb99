//! Reads a Swarm's objects from the Docker API of one of its managers.

use std::collections::BTreeSet;
use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::fields::{items, text};
use crate::error::{CommandError, Kind};
use crate::ssh::{self, Destination, Session};

pub(in crate::cmd) const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// For all requests together.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The objects as Docker describes them.
#[derive(Debug, Default)]
pub(super) struct Swarm {
    pub(super) services: Vec<Value>,
    pub(super) networks: Vec<Value>,
    pub(super) configs: Vec<Value>,
    pub(super) secrets: Vec<Value>,
    pub(super) nodes: Vec<Value>,
}

/// Reads them all.
///
/// # Errors
/// When the address is of another kind, nobody answers there, or that engine is no manager.
pub(super) async fn read(host: &str) -> Result<Swarm, CommandError> {
    converse(host, async |connection| within(objects(connection)).await).await?.map_err(|why| {
        CommandError::new(Kind::Unavailable, format!("cannot read the Swarm at {host}: {why}"))
            .hint("run this on a Swarm manager, or name one: --host ssh://USER@MANAGER")
    })
}

/// Lets `talk` use a connection to a Docker host. The outer error is about the address, or ssh's.
pub(in crate::cmd) async fn converse<T>(
    host: &str,
    talk: impl AsyncFnOnce(Connection) -> Result<T, Why>,
) -> Result<Result<T, Why>, CommandError> {
    let usage = |text: String| CommandError::new(Kind::Usage, text);
    let read = if let Some(path) = host.strip_prefix("unix://") {
        async { talk(Box::new(crate::platform::connect(path.as_ref()).await?)).await }.await
    } else if let Some(address) = host.strip_prefix("tcp://") {
        if ["DOCKER_TLS_VERIFY", "DOCKER_TLS"]
            .iter()
            .any(|name| std::env::var_os(name).is_some_and(|on| !on.is_empty()))
        {
            return Err(usage("the Docker API cannot be read over TLS".into())
                .hint("use ssh://USER@HOST, or run this on that host"));
        }
        async { talk(Box::new(TcpStream::connect(address.trim_end_matches('/')).await?)).await }.await
    } else if host.starts_with(ssh::SCHEME) {
        let destination: Destination = host.parse().map_err(String::from).map_err(usage)?;
        let Session { input, output, process } = destination.start("docker system dial-stdio")?;
        let read = talk(Box::new(tokio::io::join(output, input))).await;
        if read.as_ref().is_err_and(|why| why.is::<hyper::Error>())
            && let Ok(ending) = tokio::time::timeout(Duration::from_secs(5), process.wait()).await
        {
            return Err(ending.error("reach Docker"));
        }
        read
    } else {
        return Err(usage(format!(
            "{host:?} is not a Docker address: write unix://PATH, ssh://HOST or tcp://HOST:PORT"
        )));
    };
    Ok(read)
}

pub(in crate::cmd) type Why = Box<dyn std::error::Error + Send + Sync>;
pub(in crate::cmd) type Connection = Box<dyn Duplex>;

pub(in crate::cmd) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

async fn within(reading: impl Future<Output = Result<Swarm, Why>>) -> Result<Swarm, Why> {
    let late = |_| Err(format!("no answer within {} s", TIMEOUT.as_secs()).into());
    tokio::time::timeout(TIMEOUT, Box::pin(reading)).await.unwrap_or_else(late)
}

async fn objects(stream: Connection) -> Result<Swarm, Why> {
    let (mut api, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // Its failure is that of the next request.
    tokio::spawn(connection);
    let mut swarm = Swarm::default();
    for (path, list) in [
        ("/services", &mut swarm.services),
        ("/networks", &mut swarm.networks),
        ("/configs", &mut swarm.configs),
        ("/secrets", &mut swarm.secrets),
        ("/nodes", &mut swarm.nodes),
    ] {
        let answer = serde_json::from_value::<Option<_>>(get(&mut api, path).await?);
        *list = answer.map_err(|_| format!("the answer to {path} is not a list"))?.unwrap_or_default();
    }
    // The list lacks the Swarm's stand-ins for "host" and "bridge".
    let lists =
        swarm.services.iter().flat_map(|service| [&service["Spec"], &service["Spec"]["TaskTemplate"]]);
    let used: BTreeSet<&str> =
        lists.flat_map(|spec| items(&spec["Networks"])).map(|one| text(&one["Target"])).collect();
    for id in used {
        let is_id = !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if is_id && !swarm.networks.iter().any(|network| network["Id"] == id) {
            let mut network = get(&mut api, &format!("/networks/{id}")).await?;
            if let Some(fields) = network.as_object_mut() {
                fields.insert("Id".into(), id.into());
            }
            swarm.networks.push(network);
        }
    }
    Ok(swarm)
}

/// Without a version in the path, an engine answers in the newest that it knows.
async fn get(api: &mut SendRequest<String>, path: &str) -> Result<Value, Why> {
    api.ready().await?;
    let answer =
        api.send_request(http::Request::get(path).header("host", "docker").body(String::new())?).await?;
    let status = answer.status();
    let body = Limited::new(answer.into_body(), MAX_RESPONSE_BYTES).collect().await?.to_bytes();
    match serde_json::from_slice::<Value>(&body) {
        Ok(value) if status.is_success() => Ok(value),
        Ok(value) if value["message"].is_string() => Err(text(&value["message"])
            .chars()
            .filter(|c| !c.is_control())
            .take(500)
            .collect::<String>()
            .into()),
        _ => Err(format!("the answer to {path} ({status}) is not Docker's").into()),
    }
}
