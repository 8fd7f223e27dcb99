//! What a controller gets from the others: the leader's sums as they are made, and the history that it missed.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::node_client::Destination;
use controller_core::Controller;
use proto::Streaming;
use proto::v1::usage_client::UsageClient;
use proto::v1::usage_feed_client::UsageFeedClient;
use proto::v1::{self, UsageKind};
use tokio::time::{sleep, timeout};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::figures::Point;
use super::query::TIERS;
use super::{INTERVAL, INTERVAL_MS, Key, Round};
use crate::Context;

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Subscribes to whichever other controller leads.
pub(super) async fn follow(context: &Context) {
    let mut status = context.store.status_changes();
    loop {
        let now = *status.borrow_and_update();
        let leader = now.leader.filter(|leader| *leader != now.id);
        let leader = leader.and_then(|leader| context.store.state().controller(leader).cloned());
        let subscribed = async {
            if let Some(leader) = leader
                && let Err(error) = subscribe(context, &leader).await
            {
                tracing::debug!(%error, "cannot follow the leader's usage");
            }
            sleep(RETRY_DELAY).await;
        };
        tokio::select! {
            () = subscribed => {}
            true = async { status.wait_for(|next| next.leader != now.leader).await.is_ok() } => {}
        }
    }
}

async fn subscribe(context: &Context, leader: &Controller) -> Result<(), PeerError> {
    let usage = &context.usage;
    let mut feed = Peer::new(context, leader)?.follow().await?;
    while let Some(message) = feed.message().await? {
        let addresses = message.metrics_addresses.iter();
        let addresses = addresses.filter_map(|(id, address)| id.parse().ok().zip(address.parse().ok()));
        usage.0.metrics_addresses.send_replace(Some(addresses.collect()));
        let Some(at_ms) = message.usages.first().map(|first| first.at_ms) else { continue };
        // A newer leader may know more kinds.
        let sums = message.usages.into_iter().filter_map(|usage| {
            Some((Key { kind: usage.kind.try_into().ok()?, name: usage.name }, usage.figures?.into()))
        });
        usage.publish(Round { at_ms, sums: sums.collect() });
    }
    Ok(())
}

/// After its start and after each gap in its rounds, a controller compares its history with that of every other one.
/// So does a leader: it may have been elected right after it came back.
pub(super) async fn catch_up(context: &Context) {
    // By controller: how many gaps there had been when it was last compared with.
    let mut compared: BTreeMap<u64, u64> = BTreeMap::new();
    let mut rounds = context.usage.0.round.subscribe();
    loop {
        let gaps = context.usage.0.gaps.load(Ordering::Relaxed);
        let peers: Vec<_> = context.store.state().controllers().cloned().collect();
        for peer in &peers {
            if peer.number == context.store.status().id || compared.get(&peer.number) == Some(&gaps) {
                continue;
            }
            match copy_missing(context, peer).await {
                Ok(()) => drop(compared.insert(peer.number, gaps)),
                Err(error) => tracing::debug!(%error, from = peer.name, "cannot copy the usage history yet"),
            }
        }
        if !peers.is_empty() {
            let _ = timeout(INTERVAL, rounds.changed()).await;
        }
        // Until that round is written, and has been counted if it ends a gap.
        sleep(RETRY_DELAY).await;
    }
}

/// Every round has a point of the cluster, so that series tells what is missing of all. It is copied last, so that an
/// interrupted copy is repeated.
async fn copy_missing(context: &Context, from: &Controller) -> Result<(), PeerError> {
    let peer = Peer::new(context, from)?;
    let mut missing = Vec::new();
    for tier in 0..TIERS.len() {
        let theirs = fetch(&peer, &Key::CLUSTER, tier, 0).await?;
        let ours =
            context.usage.on_disk(move |history| history.read(&Key::CLUSTER, tier, &(0..u64::MAX))).await;
        let ours = ours.unwrap_or_default();
        let is_missing = |at_ms: &u64| ours.binary_search_by_key(at_ms, |point| point.at_ms).is_err();
        missing.extend(theirs.iter().map(|point| point.at_ms).find(is_missing));
    }
    let Some(since_ms) = missing.into_iter().min() else { return Ok(()) };
    for kind in [UsageKind::Node, UsageKind::Service, UsageKind::Route, UsageKind::Volume, UsageKind::Cluster]
    {
        let all =
            v1::GetUsageHistoryRequest { kind: kind.into(), since_ms, max_points: 1, ..Default::default() };
        for series in peer.history(all).await?.series {
            for tier in (0..TIERS.len()).rev() {
                let key = Key::new(kind, &series.name);
                let points = fetch(&peer, &key, tier, since_ms).await?;
                context.usage.on_disk(move |history| history.import(&key, tier, &points, clock().0)).await;
            }
        }
    }
    tracing::info!(from = from.name, "copied the usage history that this controller had missed");
    Ok(())
}

async fn fetch(peer: &Peer, key: &Key, tier: usize, since_ms: u64) -> Result<Vec<Point>, PeerError> {
    let response = peer.history(tier_request(key, tier, since_ms, clock().0)).await?;
    // With a clock that differs by minutes, the peer may have answered from another tier.
    let series = response.series.into_iter().filter(|_| response.step_ms == TIERS[tier].step_ms);
    Ok(series.flat_map(|series| series.points).map(Point::from).collect())
}

/// Selects a tier by asking for exactly as many points as it has in the range.
pub(super) fn tier_request(key: &Key, tier: usize, since_ms: u64, now_ms: u64) -> v1::GetUsageHistoryRequest {
    let tier = TIERS[tier];
    let start = tier.step_at(since_ms.clamp(now_ms.saturating_sub(tier.span_ms), now_ms)).start;
    let end = tier.step_at(now_ms).end;
    v1::GetUsageHistoryRequest {
        kind: key.kind.into(),
        names: vec![key.name.clone()],
        since_ms: start,
        until_ms: end - INTERVAL_MS,
        max_points: u32::try_from((end - start) / tier.step_ms).unwrap_or(0),
    }
}

const PEER_TIMEOUT: Duration = Duration::from_secs(30);

const MAX_FEED_MESSAGE_BYTES: usize = 32 << 20;

/// Why a call of another controller failed.
pub(crate) type PeerError = Status;

/// Another controller.
#[derive(Debug)]
pub(crate) struct Peer(Channel);

impl Peer {
    pub(crate) fn new(context: &Context, controller: &Controller) -> Result<Self, ApiError> {
        Ok(Self(context.controllers.channel(&Destination::of_controller(controller))?))
    }

    pub(crate) async fn follow(self) -> Result<Streaming<v1::FollowUsageResponse>, PeerError> {
        let mut client = UsageFeedClient::new(self.0).max_decoding_message_size(MAX_FEED_MESSAGE_BYTES);
        Ok(client.follow_usage(v1::FollowUsageRequest {}).await?.into_inner())
    }

    /// From its own files, also if it does not lead.
    pub(crate) async fn history(
        &self,
        request: v1::GetUsageHistoryRequest,
    ) -> Result<v1::GetUsageHistoryResponse, PeerError> {
        let mut request = Request::new(request);
        request.metadata_mut().insert("roadstead-stale", MetadataValue::from_static("1"));
        request.set_timeout(PEER_TIMEOUT);
        Ok(UsageClient::new(self.0.clone()).get_usage_history(request).await?.into_inner())
    }
}
