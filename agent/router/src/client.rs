//! The agent's side of the control socket.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use tokio::net::UnixStream;

use crate::control::{self, Reply, Request, Status};
use crate::{Config, Error, Load, RecordedRequest, Requests};

/// Talks to the router of this host. Each call uses a connection of its own, and all but [`Client::wake_ups`] take at
/// most 30 seconds.
#[derive(Clone, Debug)]
pub struct Client {
    socket: PathBuf,
}

impl Client {
    /// A client for the router at `control_socket`. Does not connect yet.
    pub fn new(control_socket: impl Into<PathBuf>) -> Self {
        Self { socket: control_socket.into() }
    }

    /// Replaces the router's configuration. Open connections stay open.
    ///
    /// # Errors
    /// [`Error::Partial`] lists what could not be applied (a port in use, an invalid route or certificate); the
    /// rest is in effect, and sending the same configuration again retries. Also [`Error::NotRunning`].
    pub async fn configure(&self, config: &Config) -> Result<(), Error> {
        done(self.call(&Request::Configure(Box::new(config.clone()))).await?)
    }

    /// Tells the router that its configuration is still up to date; see [`Config::stale_after_ms`].
    ///
    /// # Errors
    /// As [`Client::configure`], if the router had closed its ports.
    pub async fn confirm(&self) -> Result<(), Error> {
        done(self.call(&Request::Confirm).await?)
    }

    /// The router's status, or `None` if none is running.
    pub async fn status(&self) -> Result<Option<Status>, Error> {
        match self.call(&Request::Status).await {
            Ok(Reply::Status(status)) => Ok(Some(status)),
            Ok(other) => Err(refusal(other)),
            Err(Error::NotRunning(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The requests that the router and those before it have answered, sorted by route and service. Empty if none is running.
    ///
    /// # Errors
    /// As [`Client::status`]; [`Error::Refused`] from a router of a version that counts nothing.
    pub async fn traffic(&self) -> Result<Vec<Requests>, Error> {
        match self.call(&Request::Traffic).await {
            Ok(Reply::Traffic(traffic)) => Ok(traffic),
            Err(Error::NotRunning(_)) => Ok(Vec::new()),
            other => Err(refusal(other?)),
        }
    }

    /// The latest failed and slow requests of a service, the newest first. An empty `route` means all of its routes.
    ///
    /// # Errors
    /// As [`Client::traffic`].
    pub async fn recent(&self, service: String, route: String) -> Result<Vec<RecordedRequest>, Error> {
        match self.call(&Request::Recent { service, route }).await {
            Ok(Reply::Recent(requests)) => Ok(requests),
            Err(Error::NotRunning(_)) => Ok(Vec::new()),
            other => Err(refusal(other?)),
        }
    }

    /// The load of each service whose backends ask for it to be counted.
    pub async fn load(&self) -> Result<BTreeMap<String, Load>, Error> {
        match self.call(&Request::Load).await? {
            Reply::Load(load) => Ok(load),
            other => Err(refusal(other)),
        }
    }

    /// Waits until sleeping services have a request, and returns their names.
    ///
    /// # Errors
    /// As [`Client::load`], and when the router is stopped or replaced meanwhile.
    pub async fn wake_ups(&self) -> Result<BTreeSet<String>, Error> {
        match self.call(&Request::WakeUps).await? {
            Reply::WakeUps(services) => Ok(services),
            other => Err(refusal(other)),
        }
    }

    /// Stops the router, if one is running. Its ports and control socket are gone on return; the process exits
    /// once the requests in progress are answered, after 10 seconds at most.
    pub async fn stop(&self) -> Result<(), Error> {
        match self.call(&Request::Stop).await {
            Err(Error::NotRunning(_)) => Ok(()),
            reply => done(reply?),
        }
    }

    pub(crate) async fn call(&self, request: &Request) -> Result<Reply, Error> {
        let failed = Error::io(format!("talk to the router at {}", self.socket.display()));
        let mut stream = match UnixStream::connect(&self.socket).await {
            Ok(stream) => stream,
            Err(error) if control::is_absent(&error) => return Err(Error::NotRunning(self.socket.clone())),
            Err(error) => return Err(failed(error)),
        };
        let exchange = async {
            control::send(&mut stream, request).await?;
            control::receive(&mut stream).await
        };
        let reply = if matches!(request, Request::WakeUps) {
            exchange.await
        } else {
            control::in_time(exchange).await
        };
        reply.map_err(failed)
    }
}

fn done(reply: Reply) -> Result<(), Error> {
    match reply {
        Reply::Done { problems } if problems.is_empty() => Ok(()),
        Reply::Done { problems } => Err(Error::Partial(problems)),
        other => Err(refusal(other)),
    }
}

pub(crate) fn refusal(reply: Reply) -> Error {
    match reply {
        Reply::Refused(reason) => Error::Refused(reason),
        _ => Error::Refused("its reply does not fit the request".into()),
    }
}
