//! Names of containers and services: the DNS server that containers ask, on the address that the host has on each of
//! their networks.
//!
//! | part | what it does |
//! |---|---|
//! | `directory` | who is on which network and what they are called; fed by others, read here |
//! | `records` | the names of one network |
//! | `answer` | a question and the directory → an answer, silence, or somebody else's business (pure) |
//! | `plain` | the same for the question that nearly all are, faster |
//! | `listener` | sockets that come and go with the networks |
//! | `custody` | what becomes of them while no agent runs |
//! | `datagram`, `stream` | UDP and TCP |
//! | `forward`, `exchange` | names that are not ours: to the host's resolvers and back |
//! | `resolvers` | which ones these are |
//! | `search` | names of one word, in the domains of who asks |
//!
//! Everything here runs on one thread of its own, so a flood of questions takes one core at most and waits for nobody's
//! disk. Who asks is known by the source address, which the packet filter vouches for: a container sees the names of
//! all networks that it is on, and nobody else gets an answer at all.
//!
//! Deliberately absent: a cache (the host's resolver has one), zones, transfers, updates.

use std::{io, path::PathBuf, sync::Arc, thread::JoinHandle};

use tokio::sync::oneshot;

use self::custody::Custody;

mod answer;
mod custody;
mod datagram;
mod directory;
mod exchange;
mod forward;
mod listener;
mod plain;
mod records;
mod resolvers;
mod search;
mod stream;
#[cfg(test)]
mod tests;

pub use directory::{Directory, Member, Zone};

/// Seconds for which an answer of ours may be kept. Containers come and go.
const TTL: u32 = 5;
/// Where names are asked for.
const PORT: u16 = 53;

/// What the server needs to know of its host.
#[derive(Debug, Clone)]
pub struct DnsConfig {
    /// Names the host's resolvers, as in resolv.conf(5); read again when it changes.
    pub resolv_conf: PathBuf,
    /// The socket of the keeper, which holds ours while the agent is restarted.
    pub keeper: Option<PathBuf>,
}

impl Default for DnsConfig {
    fn default() -> Self {
        Self { resolv_conf: "/etc/resolv.conf".into(), keeper: None }
    }
}

/// The server could not be started.
#[derive(Debug, thiserror::Error)]
#[error("cannot start the DNS server thread")]
pub struct DnsError(#[from] io::Error);

/// The running server; dropping it closes its sockets.
#[derive(Debug)]
pub struct DnsServer {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for DnsServer {
    fn drop(&mut self) {
        drop(self.stop.take());
        // It waits for nothing but its sockets; afterwards the next server can have the addresses.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Answers on port 53 (UDP and TCP) of every gateway in the directory, now and later, in the network namespace of the
/// calling thread. An address that the host does not have yet is served as soon as it has it; one whose port belongs to
/// another program is tried again until it is free, and the log says so.
///
/// # Errors
/// The host has no thread left.
pub fn serve(directory: Directory, config: DnsConfig) -> Result<DnsServer, DnsError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (stop, stopped) = oneshot::channel::<()>();
    let forwarder = Arc::new(forward::Forwarder::new(directory.clone(), config.resolv_conf));
    let run = move || {
        runtime.block_on(async {
            let custody = Arc::new(Custody::open(config.keeper).await);
            let work = async {
                if custody.has_inherited() {
                    directory.completed().await;
                }
                listener::run(&directory, &forwarder, &custody).await;
            };
            tokio::select! {
                () = work => {}
                _ = stopped => {}
            }
        });
    };
    let thread = std::thread::Builder::new().name("dns".into()).spawn(run)?;
    Ok(DnsServer { stop: Some(stop), thread: Some(thread) })
}
