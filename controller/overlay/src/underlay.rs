//! The leader's work on the network between the hosts: it ends a switch to encryption, and tells nodes that have lost
//! the controllers where those are now.

use std::net::SocketAddr;
use std::time::Duration;

use controller_ca::node_client::Destination;
use controller_core::generation;
use controller_core::network::underlay;
use controller_core::object::underlay::{Encryption, Settings};
use futures::{StreamExt as _, stream};
use proto::v1::AnnounceControllersRequest;
use proto::v1::node_link_client::NodeLinkClient;
use tokio::time::{sleep, timeout};

use crate::Context;

const SWITCH_INTERVAL: Duration = Duration::from_secs(1);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(3);
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_CONCURRENT_CALLS: usize = 64;

/// Runs for as long as it is polled.
pub(crate) async fn run(context: Context) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        tokio::select! {
            () = finish_switches(&context) => {}
            () = announce(&context) => {}
            _ = status.wait_for(|status| !status.leading) => {}
        }
    }
}

async fn finish_switches(context: &Context) {
    loop {
        sleep(SWITCH_INTERVAL).await;
        let state = context.store.state();
        if Settings::of(&state).encryption == Encryption::Switching
            && let Some(command) = underlay::finish_switch(&state, &context.observations.all())
            && let Err(error) = context.store.propose_checked(command).await
        {
            tracing::info!(%error, "cannot finish the switch to encryption yet");
        }
    }
}

async fn announce(context: &Context) {
    loop {
        sleep(ANNOUNCE_INTERVAL).await;
        let own = context.own.address.borrow().clone();
        let mut addresses: Vec<String> =
            context.store.state().controllers().map(|one| one.address.clone()).collect();
        addresses.sort_by_key(|address| *address != own);
        let request = &AnnounceControllersRequest { addresses };
        let calls = stream::iter(silent_nodes(context, &own)).for_each_concurrent(
            MAX_CONCURRENT_CALLS,
            async |node| {
                // Outside the pool: its back-off would refuse users' calls to a node that has just come back.
                let Ok(channel) = context.nodes.dial_lazily(&node) else { return };
                // Most of them are simply down.
                let _ = timeout(
                    ANNOUNCE_TIMEOUT,
                    NodeLinkClient::new(channel).announce_controllers(request.clone()),
                )
                .await;
            },
        );
        calls.await;
    }
}

fn silent_nodes(context: &Context, own: &str) -> Vec<Destination> {
    let state = context.store.state();
    let current = state.nodes().filter(|node| node.description.agent_generation >= generation::UNDERLAY);
    let silent: Vec<_> = current.filter(|node| !context.observations.has_session(&node.id)).collect();
    // The node on this host has moved with it.
    let beside =
        silent.iter().min_by_key(|node| (!node.is_manager, node.number)).zip(own.parse::<SocketAddr>().ok());
    let beside = beside.map(|(node, own)| Destination {
        address: dial::with_host(&node.description.address, own.ip()),
        ..Destination::of(node)
    });
    silent.iter().map(|node| Destination::of(node)).chain(beside).collect()
}
