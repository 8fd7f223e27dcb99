//! This controller as a member of its group: its name and address, its mail, and why it may have to leave.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::watch;

use crate::Outbox;

const ADDRESS_CHECK: Duration = Duration::from_secs(2);

/// Who this controller is among the others.
#[derive(Debug, Clone)]
pub struct Own {
    /// As people call it.
    pub name: String,
    /// host:port at which others reach it. Empty: nobody needs to.
    pub address: watch::Sender<String>,
    /// Grows when the cluster is recovered or restored.
    pub incarnation: u64,
    /// Messages for the others.
    pub outbox: Outbox,
    /// How long a voter may be silent before it is removed, where enough others are left; none: for ever.
    pub dead_voter_timeout: Option<Duration>,
    /// Where controllers that called said they are, by number.
    pub heard: watch::Sender<BTreeMap<u64, String>>,
    /// Told when the others do not want this controller any more.
    pub exile: watch::Sender<Option<Exile>>,
}

impl Own {
    /// A controller that has no others.
    #[must_use]
    pub fn alone() -> Self {
        Self {
            name: "controller".to_owned(),
            address: watch::Sender::default(),
            incarnation: 0,
            outbox: Outbox::default(),
            dead_voter_timeout: None,
            heard: watch::Sender::default(),
            exile: watch::Sender::new(None),
        }
    }

    /// Takes the address that `detect` finds whenever this host no longer has the one before. Runs for as long as it is polled.
    pub async fn follow_address(self, detect: impl Fn() -> String) -> std::convert::Infallible {
        loop {
            tokio::time::sleep(ADDRESS_CHECK).await;
            let is_usable = |address: &str| {
                address
                    .parse()
                    .is_ok_and(|at: SocketAddr| !at.ip().is_unspecified() && dial::is_local(at.ip()))
            };
            if !is_usable(&self.address.borrow())
                && let address = detect()
                && is_usable(&address)
            {
                tracing::info!(address, "this host's address has changed");
                self.address.send_replace(address);
            }
        }
    }
}

/// Why a controller has to end.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Exile {
    /// Somebody removed it.
    #[error(
        "this controller was removed from its cluster; to join again, delete its data directory and use a new token"
    )]
    Removed,
    /// The cluster went on without it.
    #[error(
        "the cluster was recovered or restored without this controller; to join again, delete its data directory and \
         use a new token"
    )]
    LeftBehind,
}
