//! The keeper holds copies of our sockets: a question that comes while an agent is restarted waits for the next one, which
//! answers it. Without a keeper, or with one of an earlier build, it is refused as ever.

use std::{
    collections::BTreeMap,
    os::fd::{AsFd, OwnedFd},
    path::{Path, PathBuf},
    time::Duration,
};

use agent_runtime::keeper::client::{Client, ClientError};
use tokio::sync::mpsc;

/// The keeper is started after us, and may be replaced.
const TRIES: usize = 100;
const BETWEEN: Duration = Duration::from_millis(100);

/// What the keeper is told.
#[derive(Debug)]
enum Order {
    Keep(String, OwnedFd),
    Forget(Vec<String>),
}

/// The keeper as this server sees it.
#[derive(Debug)]
pub(super) struct Custody {
    /// What the agent before had, until it is wanted.
    inherited: parking_lot::Mutex<BTreeMap<String, OwnedFd>>,
    /// Carried out one after the other.
    orders: Option<mpsc::UnboundedSender<Order>>,
}

impl Custody {
    /// Takes over what the keeper behind this socket holds, if there is one.
    pub(super) async fn open(keeper: Option<PathBuf>) -> Self {
        let Some(keeper) = keeper else { return Self { inherited: Default::default(), orders: None } };
        let socket = keeper.clone();
        let lent = tokio::task::spawn_blocking(move || Client::connect(&socket)?.lend_sockets()).await;
        let inherited = match lent {
            Ok(Ok(sockets)) => sockets,
            // Nobody has started one yet.
            Ok(Err(ClientError::Connect(_))) | Err(_) => BTreeMap::new(),
            Ok(Err(error)) => {
                tracing::info!(%error, "cannot get the DNS sockets from the keeper");
                BTreeMap::new()
            }
        };
        let (orders, waiting) = mpsc::unbounded_channel();
        tokio::spawn(carry_out(keeper, waiting));
        Self { inherited: inherited.into(), orders: Some(orders) }
    }

    /// Whether there was an agent before, whose questions may wait.
    pub(super) fn has_inherited(&self) -> bool {
        !self.inherited.lock().is_empty()
    }

    /// The socket of this name that the agent before had.
    pub(super) fn take(&self, name: &str) -> Option<OwnedFd> {
        self.inherited.lock().remove(name)
    }

    /// Has a copy of the socket held.
    pub(super) fn keep(&self, name: String, socket: &impl AsFd) {
        let Some(orders) = &self.orders else { return };
        match socket.as_fd().try_clone_to_owned() {
            Ok(copy) => drop(orders.send(Order::Keep(name, copy))),
            Err(error) => {
                tracing::warn!(%error, "cannot duplicate a DNS socket; queries will be refused while the agent restarts");
            }
        }
    }

    /// Has the copies closed.
    pub(super) fn forget(&self, names: Vec<String>) {
        if let Some(orders) = &self.orders {
            drop(orders.send(Order::Forget(names)));
        }
    }
}

async fn carry_out(keeper: PathBuf, mut waiting: mpsc::UnboundedReceiver<Order>) {
    while let Some(order) = waiting.recv().await {
        let socket = keeper.clone();
        let told = tokio::task::spawn_blocking(move || tell(&socket, &order)).await;
        if let Ok(Err(error)) = told {
            tracing::info!(%error, "cannot hand a DNS socket to the keeper; queries may be refused while the agent restarts");
        }
    }
}

fn tell(keeper: &Path, order: &Order) -> Result<(), ClientError> {
    let mut tries = 0;
    let mut client = loop {
        tries += 1;
        match Client::connect(keeper) {
            Err(ClientError::Connect(_)) if tries < TRIES => std::thread::sleep(BETWEEN),
            connected => break connected?,
        }
    };
    match order {
        Order::Keep(name, socket) => client.keep_sockets(vec![name.clone()], &[socket.as_fd()]),
        Order::Forget(names) => client.forget_sockets(names.clone()),
    }
}
