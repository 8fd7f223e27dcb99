//! The gRPC service `Transfer`: gives the data of a volume to the nodes that the controllers have named for it, in the
//! epoch that they have named.

use std::pin::Pin;
use std::time::{Duration, Instant};

use agent_distribution::peer::pace::Pace;
use agent_engine::storage::rsync;
use agent_engine::storage::snapshots::{Encoding, Sending};
use agent_engine::volume::{Role, Stored};
use agent_identity::server;
use data_gate::node;
use futures::{Stream, StreamExt as _};
use proto::v1::transfer_server::Transfer;
use proto::v1::{self, OpenedVolume, TransferData, VolumeClaim, WantedVolume};
use proto::{Reply, Streaming};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo};
use tonic::{Request, Response, Status};

use super::freeze::Purpose;
use super::{Assigned, ClusterVolumes, Fault, POLL, newer_copy, room, snapshot, snapshot_name};

/// The most bytes in one message.
pub(crate) const PIECE: usize = 256 << 10;
/// How long one call waits for tasks to stop.
const STOP_POLL: Duration = Duration::from_secs(5);
/// The newest snapshots stay in any case: a node that was restarted may be in the middle of one.
const KEPT_NEWEST: usize = 2;
const MAX_GROUP: usize = 1000;

pub(crate) type Data = Pin<Box<dyn Stream<Item = Result<TransferData, Status>> + Send>>;
pub(super) type Sink = mpsc::Sender<Result<TransferData, Status>>;

/// When bytes that were read are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flush {
    /// Their writer may wait for an answer.
    AtOnce,
    /// `btrfs send` writes each command by itself, and a message for each costs time and memory on both nodes.
    WhenFull,
}

/// Sends all of a stream, at `rate` bytes a second unless that is 0.
pub(crate) async fn pour(
    mut source: impl AsyncRead + Unpin,
    sink: &Sink,
    rate: u64,
    flush: Flush,
) -> Result<(), Fault> {
    let pace = (rate != 0).then(|| Pace::new(rate));
    loop {
        let mut data = bytes::BytesMut::with_capacity(PIECE);
        loop {
            let count =
                source.read_buf(&mut data).await.map_err(|error| Fault::interrupted(error.to_string()))?;
            if count == 0 || flush == Flush::AtOnce || data.len() >= PIECE {
                break;
            }
        }
        if data.is_empty() {
            return Ok(());
        }
        if let Some(pace) = &pace {
            pace.take(data.len()).await;
        }
        sink.send(Ok(TransferData { data: data.freeze() }))
            .await
            .map_err(|_| Fault::interrupted("the caller is gone"))?;
    }
}

/// Answers with what `work` sends, and then with its error. It is dropped when the caller hangs up.
pub(crate) fn streamed<F: Future<Output = Result<(), Status>> + Send + 'static>(
    work: impl FnOnce(Sink) -> F,
) -> Response<Data> {
    let (sink, pieces) = mpsc::channel(4);
    let work = Box::pin(work(sink.clone()));
    tokio::spawn(async move {
        let outcome = tokio::select! {
            outcome = work => outcome,
            () = sink.closed() => return,
        };
        if let Err(status) = outcome {
            // An error means that the caller is gone too.
            let _ = sink.send(Err(status)).await;
        }
    });
    Response::new(Box::pin(ReceiverStream::new(pieces)))
}

impl ClusterVolumes {
    /// The ID of the node that calls.
    pub(super) fn caller<T>(&self, request: &Request<T>) -> Result<String, Status> {
        let chain =
            request.extensions().get::<TlsConnectInfo<TcpConnectInfo>>().and_then(TlsConnectInfo::peer_certs);
        let cluster = self.identity()?.cluster_id.clone();
        let member = chain.as_deref().and_then(|chain| server::member(chain.first()?, &cluster));
        member.map(|(_, id)| id).ok_or_else(|| Status::unauthenticated("only nodes may call this"))
    }

    /// The volume that a node may fetch, and unless it is a container's, its assignment.
    async fn admit(&self, caller: &str, claim: &VolumeClaim) -> Result<(Option<Assigned>, Stored), Fault> {
        let name = &claim.name;
        if !claim.ticket.is_empty() {
            return Ok((None, self.offered_volume(caller, claim)?));
        }
        // The caller may have heard from the controllers before this node.
        let not_yet = || Fault::Busy(format!("volume {name} is not assigned like this on its node"));
        let (assigned, stored) =
            self.held(name).await.map_err(|fault| match self.remember(name, |it| it.error.clone()) {
                Some(error) => Fault::refused(error),
                None if matches!(fault, Fault::NotFound(_)) => not_yet(),
                None => fault,
            })?;
        let moving = assigned.r#move.as_ref().filter(|moving| moving.to == caller);
        let is_finishing = claim.final_attempt != 0;
        if !agent_task::volume::admits(&assigned, caller, claim) || moving.is_none() && !stored.is_image {
            return Err(not_yet());
        }
        if !stored.is_movable() {
            return Err(Fault::refused(format!("the data of volume {name} is with its plugin or device")));
        }
        snapshot::check_snapshots_can_move(&stored).await?;
        if is_finishing && stored.mark.is_none_or(|mark| mark.role != Role::Sealed) {
            return Err(not_yet());
        }
        match if moving.is_some() { self.check_unused(name).await } else { Ok(()) } {
            Err(Fault::Busy(_)) if !is_finishing => {}
            other => other?,
        }
        Ok((Some(assigned), stored))
    }

    async fn admit_soon(
        &self,
        caller: &str,
        claim: &VolumeClaim,
    ) -> Result<(Option<Assigned>, Stored), Fault> {
        let began = Instant::now();
        loop {
            match self.admit(caller, claim).await {
                Err(Fault::Busy(_)) if began.elapsed() < STOP_POLL => tokio::time::sleep(POLL).await,
                other => return other,
            }
        }
    }

    async fn serving(
        &self,
        assigned: Option<Assigned>,
        work: impl Future<Output = Result<(), Fault>>,
    ) -> Result<(), Fault> {
        match assigned {
            Some(assigned) => self.using(&assigned, work).await,
            None => work.await,
        }
    }

    async fn open(&self, caller: &str, wanted: Vec<WantedVolume>) -> Result<Vec<OpenedVolume>, Fault> {
        let mut opened = Vec::new();
        let mut images = Vec::new();
        for wanted in wanted.into_iter().take(MAX_GROUP) {
            let claim = wanted.claim.clone().unwrap_or_default();
            let (assigned, stored) = self.admit_soon(caller, &claim).await?;
            let mut volume = OpenedVolume {
                name: claim.name,
                labels: stored.config.labels.clone().into_iter().collect(),
                options: stored.config.options.clone().into_iter().collect(),
                anonymous: stored.config.anonymous,
                filled: stored.filled,
                ..OpenedVolume::default()
            };
            if let Some(assigned) = assigned.filter(|_| stored.is_image) {
                if !wanted.reads_changes && !stored.snapshots().are_subvolumes() {
                    return Err(Fault::refused(format!(
                        "volume {} is on XFS, and the agent of the node that asks for it is too old for that; upgrade it",
                        volume.name
                    )));
                }
                volume.size_bytes = stored.image.size().unwrap_or_default();
                volume.filesystem = stored.image.filesystem().to_string();
                images.push(Offer { index: opened.len(), assigned, stored, wanted });
            } else if claim.final_attempt == 0 {
                rsync::check_host().await?;
                let directory = self.directory(stored.data);
                volume.clock_ms = directory.clock_ms().await?;
                let needs = room::needs_of_copy(&directory.path).await;
                volume.expected_bytes = needs.bytes;
                volume.expected_inodes = needs.inodes;
            }
            opened.push(volume);
        }
        if !images.is_empty() {
            Box::pin(self.offer_snapshots(caller, &images, &mut opened)).await?;
        }
        Ok(opened)
    }

    async fn offer_snapshots(
        &self,
        caller: &str,
        images: &[Offer],
        opened: &mut [OpenedVolume],
    ) -> Result<(), Fault> {
        let mut last = self.0.snapshots.lock().await;
        let mut existing = Vec::new();
        for offer in images {
            let all = offer.stored.snapshots().list().await?;
            let volume = &mut opened[offer.index];
            volume.is_behind_caller = newer_copy::is_behind_copy(&all, &offer.wanted.latest);
            volume.parent =
                all.iter().rfind(|name| offer.wanted.snapshots.contains(name)).cloned().unwrap_or_default();
            volume.is_resumed = all.contains(&offer.wanted.partial);
            volume.snapshots.extend(volume.is_resumed.then(|| offer.wanted.partial.clone()));
            existing.push(all);
        }
        // A new snapshot would hide that a volume is behind, before its copy was kept.
        if opened.iter().any(|volume| volume.is_resumed || volume.is_behind_caller) {
            return Ok(());
        }
        let epoch = images.iter().map(|offer| offer.assigned.epoch).max().unwrap_or_default();
        let mut current = Self::next_snapshot(&mut last, &existing.concat(), epoch, "");
        let volumes: Vec<&Stored> = images.iter().map(|offer| &offer.stored).collect();
        self.take_snapshots(&volumes, &current, Purpose::Copy).await?;
        let is_final = images
            .iter()
            .any(|offer| offer.wanted.claim.as_ref().is_some_and(|claim| claim.final_attempt != 0));
        let common = opened[images[0].index].parent.clone();
        let mut is_unchanged = !is_final && !common.is_empty() && snapshot_name::label(&common).is_none();
        for offer in images.iter().filter(|_| !is_final) {
            let volume = &mut opened[offer.index];
            volume.expected_bytes = match volume.parent.as_str() {
                "" => offer.stored.image.used().unwrap_or_default(),
                parent => offer.stored.snapshots().difference(&current, Some(parent)).await?,
            };
            is_unchanged &= volume.parent == common && volume.expected_bytes == 0;
        }
        if is_unchanged {
            current = common;
        }
        for (offer, all) in images.iter().zip(existing) {
            self.list_snapshots(caller, offer, all, &current, &mut opened[offer.index], !is_final).await;
        }
        Ok(())
    }

    /// Lists the snapshots that the caller is to have, and deletes those that nobody needs.
    async fn list_snapshots(
        &self,
        caller: &str,
        offer: &Offer,
        all: Vec<String>,
        current: &str,
        volume: &mut OpenedVolume,
        prune: bool,
    ) {
        let assigned = &offer.assigned;
        let is_target = assigned.r#move.as_ref().is_some_and(|moving| moving.to == caller);
        // The next holder needs what the copies have, to send them differences.
        let is_listed = |name: &&String| {
            snapshot_name::label(name).is_some() || is_target && assigned.kept_snapshots.contains(name)
        };
        volume.snapshots = all.iter().filter(is_listed).filter(|name| *name != current).cloned().collect();
        volume.snapshots.push(current.to_owned());
        let mut kept = self.remember(&assigned.name, |memory| {
            memory.pinned.insert(caller.to_owned(), vec![volume.parent.clone(), current.to_owned()]);
            memory.pinned.retain(|node, _| assigned.readers.contains(node));
            memory.pinned.values().flatten().cloned().collect::<Vec<_>>()
        });
        kept.extend(assigned.kept_snapshots.iter().chain(all.iter().rev().take(KEPT_NEWEST - 1)).cloned());

        let permit_for = |name: &str| {
            let is_of_user = snapshot_name::label(name).is_some();
            node::outdated_snapshot(node::Snapshot {
                is_of_user,
                is_needed: kept.iter().any(|other| other == name),
            })
        };
        if prune && let Err(error) = self.store().prune_snapshots(&offer.stored, permit_for).await {
            tracing::debug!(volume = assigned.name, %error, "cannot delete old snapshots yet");
        }
    }
}

/// An image that a node has asked for.
struct Offer {
    /// Its place in the answer.
    index: usize,
    assigned: Assigned,
    stored: Stored,
    wanted: WantedVolume,
}

/// Reads the part of a stream that the caller has; answers whether it is the same.
async fn skip(stream: &mut (impl AsyncRead + Unpin), length: u64, crc32: u32) -> bool {
    let mut part = stream.take(length);
    let mut hasher = crc32fast::Hasher::new();
    let mut buffer = vec![0; PIECE];
    while let Ok(count @ 1..) = part.read(&mut buffer).await {
        hasher.update(&buffer[..count]);
    }
    part.limit() == 0 && hasher.finalize() == crc32
}

#[tonic::async_trait]
impl Transfer for ClusterVolumes {
    async fn open_volumes(&self, request: Request<v1::OpenVolumesRequest>) -> Reply<v1::OpenVolumesResponse> {
        let caller = self.caller(&request)?;
        Ok(Response::new(v1::OpenVolumesResponse {
            volumes: self.open(&caller, request.into_inner().volumes).await?,
        }))
    }

    async fn send_snapshot(&self, request: Request<v1::SendSnapshotRequest>) -> Reply<Data> {
        let caller = self.caller(&request)?;
        let v1::SendSnapshotRequest { claim, snapshot, parent, offset, crc32, as_changes } =
            request.into_inner();
        let claim = claim.unwrap_or_default();
        let (assigned, stored) = self.admit(&caller, &claim).await?;
        let all = stored.snapshots().list().await.map_err(Fault::from)?;
        if !all.contains(&snapshot) || !parent.is_empty() && !all.contains(&parent) {
            return Err(Status::aborted("the snapshot was deleted meanwhile"));
        }

        let parent = Some(parent.as_str()).filter(|it| !it.is_empty());
        let encoding = if as_changes { Encoding::Changes } else { Encoding::Btrfs };
        let Sending { mut stream, outcome } =
            stored.snapshots().send(&snapshot, parent, encoding).map_err(Fault::from)?;
        let this = self.clone();
        Ok(streamed(async move |sink| {
            if !skip(&mut stream, offset, crc32).await {
                return Err(Status::data_loss("the stream is not the one that was begun"));
            }
            let work = async {
                pour(stream, &sink, claim.rate, Flush::WhenFull).await?;
                Ok(outcome.await?)
            };
            Ok(this.serving(assigned, work).await?)
        }))
    }

    async fn rsync(&self, request: Request<Streaming<v1::RsyncRequest>>) -> Reply<Data> {
        let caller = self.caller(&request)?;
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap_or_default();
        let claim = first.claim.unwrap_or_default();
        let (assigned, stored) = self.admit(&caller, &claim).await?;
        let this = self.clone();
        Ok(streamed(async move |sink| {
            let (ours, theirs) = tokio::io::duplex(PIECE);
            let (reader, mut writer) = tokio::io::split(ours);
            let inward = async {
                while let Some(Ok(request)) = requests.next().await {
                    if writer.write_all(&request.data).await.is_err() {
                        break;
                    }
                }
                let _ = writer.shutdown().await;
                std::future::pending::<Result<(), Fault>>().await
            };
            let directory = this.directory(stored.data);
            let served =
                async { Ok::<_, Fault>(rsync::serve(&directory, first.changed_since_ms, theirs).await?) };
            let work = async {
                tokio::select! {
                    never = inward => never,
                    done = async { tokio::try_join!(served, pour(reader, &sink, claim.rate, Flush::AtOnce)) } => done.map(drop),
                }
            };
            Ok(this.serving(assigned, work).await?)
        }))
    }

    async fn describe_container(
        &self,
        request: Request<v1::ContainerTicket>,
    ) -> Reply<v1::DescribeContainerResponse> {
        Ok(Response::new(self.describe_offered(&self.caller(&request)?, &request.get_ref().ticket)?))
    }

    async fn stop_container(&self, request: Request<v1::ContainerTicket>) -> Reply<v1::StopOfferedResponse> {
        let was_running = self.stop_offered(&self.caller(&request)?, &request.get_ref().ticket).await?;
        Ok(Response::new(v1::StopOfferedResponse { was_running }))
    }

    async fn send_container_part(&self, request: Request<v1::SendContainerPartRequest>) -> Reply<Data> {
        Ok(self.send_offered(&self.caller(&request)?, request.into_inner())?)
    }

    async fn settle_container(
        &self,
        request: Request<v1::ContainerTicket>,
    ) -> Reply<v1::SettleContainerResponse> {
        Box::pin(self.settle(&request.get_ref().ticket)).await?;
        Ok(Response::new(v1::SettleContainerResponse {}))
    }

    async fn get_container_outcome(
        &self,
        request: Request<v1::ContainerTicket>,
    ) -> Reply<v1::GetContainerOutcomeResponse> {
        Ok(Response::new(v1::GetContainerOutcomeResponse {
            outcome: self.outcome(&request.get_ref().ticket)?.into(),
        }))
    }
}
