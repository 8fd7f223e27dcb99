//! The node that a container moves to.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_engine::container::mount::{Kind, Storage};
use agent_engine::storage::rsync::Mirror;
use agent_engine::storage::tool;
use agent_engine::volume::{Mark, Removal, Role, VolumeError};
use agent_engine::{Description, EngineError};
use bytes::Bytes;
use data_gate::node;
use futures::StreamExt as _;
use proto::v1::get_container_outcome_response::Outcome;
use proto::v1::send_container_part_request::Part;
use proto::v1::{self, ContainerTicket, TakeContainerResponse, VolumeClaim, WantedVolume};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::{StreamReader, SyncIoBridge};
use tonic::Status;

use super::Journal;
use crate::pull::{Client, Progress, Remote};
use crate::{ClusterVolumes, Fault};

const PROGRESS_EVERY: Duration = Duration::from_millis(200);
/// Marks a volume that is arriving; no cluster volume has this ID.
const ARRIVING: Mark = Mark { id: 0, epoch: 0, role: Role::Copy, needs_lease: false, is_plain: false };

/// One move.
struct Taking {
    client: Client,
    request: v1::TakeContainerRequest,
    progress: Arc<Progress>,
    step: watch::Sender<&'static str>,
}

impl Taking {
    fn ticket(&self) -> ContainerTicket {
        ContainerTicket { ticket: self.request.ticket.clone() }
    }

    async fn part(
        &self,
        part: Part,
    ) -> Result<futures::stream::BoxStream<'static, std::io::Result<Bytes>>, Fault> {
        let request = v1::SendContainerPartRequest {
            ticket: self.request.ticket.clone(),
            part: part.into(),
            rate: self.request.rate,
        };
        let pieces = self.client.clone().send_container_part(request).await?.into_inner();
        let progress = Arc::clone(&self.progress);
        let pieces = pieces.map(|piece| {
            piece.map(|piece| piece.data).map_err(|status| std::io::Error::other(status.message()))
        });
        Ok(pieces.inspect(move |piece| progress.add(piece.as_ref().map_or(0, Bytes::len))).boxed())
    }
}

impl ClusterVolumes {
    pub(crate) fn take(
        &self,
        request: v1::TakeContainerRequest,
    ) -> ReceiverStream<Result<TakeContainerResponse, Status>> {
        let (answers, stream) = mpsc::channel(4);
        let this = self.clone();
        tokio::spawn(async move {
            let progress = Arc::<Progress>::default();
            let (step, current) = watch::channel("waiting for its turn");
            let tell = async {
                loop {
                    let _ = answers.try_send(Ok(TakeContainerResponse {
                        step: (*current.borrow()).to_owned(),
                        received_bytes: progress.received.load(Ordering::Relaxed),
                        expected_bytes: progress.expected.load(Ordering::Relaxed),
                        container_id: String::new(),
                    }));
                    tokio::time::sleep(PROGRESS_EVERY).await;
                }
            };
            let outcome = tokio::select! {
                outcome = Box::pin(this.take_all(request, Arc::clone(&progress), step)) => outcome,
                never = tell => never,
            };
            let last = outcome.map(|container_id| TakeContainerResponse {
                container_id,
                ..TakeContainerResponse::default()
            });
            // Nobody may be waiting any more.
            let _ = answers.send(last.map_err(|fault| Status::failed_precondition(fault.to_string()))).await;
        });
        ReceiverStream::new(stream)
    }

    async fn take_all(
        &self,
        request: v1::TakeContainerRequest,
        progress: Arc<Progress>,
        step: watch::Sender<&'static str>,
    ) -> Result<String, Fault> {
        let _alone = self.0.moves.arriving.lock().await;
        step.send_replace("checking");
        let client = self.dial(&request.from_id, &request.from_address).await?;
        let taking = Taking { client, request, progress, step };
        let ticket = &taking.request.ticket;
        let described = taking.client.clone().describe_container(taking.ticket()).await?.into_inner();
        if described.agent_version != env!("CARGO_PKG_VERSION") {
            return Err(Fault::refused("the two nodes run different versions; upgrade the older one first"));
        }
        let description: Description = serde_json::from_slice(&described.description)
            .map_err(|error| Fault::refused(error.to_string()))?;
        self.check_room(&description, &described.volumes)?;
        self.write_journal(ticket, Some(Journal::Arriving { volumes: described.volumes.clone() })).await?;
        let outcome = Box::pin(self.fetch_container(&taking, description, &described.volumes)).await;
        let is_taken = self.conclude(ticket, outcome.is_ok()).await?;
        match taking.client.clone().settle_container(taking.ticket()).await {
            Ok(_) if is_taken => self.write_journal(ticket, None).await?,
            Ok(_) => {}
            Err(status) => tracing::info!(
                error = status.message(),
                "the node that a container was to leave will ask later"
            ),
        }
        outcome
    }

    /// The container's name, unless another one has it here.
    fn free_name(&self, description: &Description) -> Result<String, Fault> {
        let name = description.config.name.clone().unwrap_or_default();
        if self.0.engine.list().iter().any(|other| other.name == name) {
            return Err(Fault::refused(format!("the target has a container {name}; rename one of them")));
        }
        Ok(name)
    }

    /// Refuses what is known to fail, before the container is stopped.
    fn check_room(&self, description: &Description, volumes: &[String]) -> Result<(), Fault> {
        let engine = &self.0.engine;
        let config = &description.config;
        self.free_name(description)?;
        if let Some(volume) =
            volumes.iter().find(|name| self.store().stored(name).is_some() || self.assignment(name).is_some())
        {
            return Err(Fault::refused(format!("the target has a volume {volume}")));
        }
        let mut binds =
            config.mounts.iter().filter(|mount| mount.kind == Kind::Bind && mount.storage() != Storage::None);
        if let Some(missing) = binds.find(|mount| !std::path::Path::new(&mount.source).exists()) {
            return Err(Fault::refused(format!(
                "the target has no {}, which the container mounts",
                missing.source
            )));
        }
        if let Some(missing) =
            config.networks.iter().find(|endpoint| engine.network(&endpoint.network).is_err())
        {
            return Err(Fault::refused(format!(
                "the target has no network {}; create it there first",
                missing.network
            )));
        }
        Ok(())
    }

    async fn fetch_container(
        &self,
        taking: &Taking,
        description: Description,
        volumes: &[String],
    ) -> Result<String, Fault> {
        let engine = &self.0.engine;
        taking.step.send_replace("copying the image");
        let hold = engine.images().hold();
        hold.digest(&description.image);
        if engine
            .images()
            .get_found(&description.image.to_string())
            .await
            .map_err(EngineError::from)?
            .is_none()
        {
            let mut pieces = taking.part(Part::Image).await?;
            let (sender, archive) = mpsc::channel(4);
            let feed = async move {
                while let Some(piece) = pieces.next().await
                    && sender.send(piece.ok()).await.is_ok()
                {}
            };
            tokio::join!(engine.load_images(archive, None, |_| ()), feed).0?;
        }
        taking.step.send_replace("copying the volumes");
        let mut mirrors = Vec::new();
        self.fetch_volumes(taking, volumes, &mut mirrors, false).await?;
        taking.step.send_replace("stopping it, and copying the rest");
        let was_running =
            taking.client.clone().stop_container(taking.ticket()).await?.into_inner().was_running;
        self.fetch_volumes(taking, volumes, &mut mirrors, true).await?;
        let name = self.free_name(&description)?;
        let creating = |id| Some(Journal::Creating { name: name.clone(), volumes: volumes.to_vec(), id });
        self.write_journal(&taking.request.ticket, creating(None)).await?;
        for name in volumes {
            self.store().set_mark(name, None).await?;
        }
        let reader = |pieces| SyncIoBridge::new(StreamReader::new(pieces));
        let id = engine.create_described(description, reader(taking.part(Part::Layer).await?)).await?;
        engine.read_logs(&id, reader(taking.part(Part::Logs).await?)).await?;
        tool::sync(&engine.config().data_dir).await?;
        self.write_journal(&taking.request.ticket, creating(Some(id.clone()))).await?;
        if was_running {
            taking.step.send_replace("starting it");
            engine.start(&id).await?;
        }
        Ok(id)
    }

    async fn fetch_volumes(
        &self,
        taking: &Taking,
        volumes: &[String],
        mirrors: &mut Vec<Mirror>,
        is_final: bool,
    ) -> Result<(), Fault> {
        for (index, name) in volumes.iter().enumerate() {
            let claim = VolumeClaim {
                name: name.clone(),
                ticket: taking.request.ticket.clone(),
                final_attempt: is_final.into(),
                rate: if is_final { 0 } else { taking.request.rate },
                ..VolumeClaim::default()
            };
            let request = v1::OpenVolumesRequest {
                volumes: vec![WantedVolume { claim: Some(claim.clone()), ..WantedVolume::default() }],
            };
            let opened = taking.client.clone().open_volumes(request).await?.into_inner().volumes.pop();
            let opened = opened
                .filter(|opened| opened.name == *name)
                .ok_or_else(|| Fault::refused("the other node answered about another volume"))?;
            taking.progress.expected.fetch_add(opened.expected_bytes, Ordering::Relaxed);
            if !is_final {
                mirrors.push(Mirror::new(self.prepare_copy(&opened, ARRIVING).await?.data));
            }
            let remote =
                Remote { client: taking.client.clone(), claim, progress: Arc::clone(&taking.progress) };
            let target = self.store().stored(name).ok_or_else(|| VolumeError::NotFound(name.clone()))?;
            self.fetch_files(&remote, &target, &mut mirrors[index], &opened, is_final).await?;
        }
        Ok(())
    }

    /// Decides a move for good, and answers whether the container is here. One that has run here may have acknowledged writes.
    pub(super) async fn conclude(&self, ticket: &str, is_complete: bool) -> Result<bool, Fault> {
        let journal = self.read_journal(ticket)?;
        let Some(Journal::Arriving { volumes } | Journal::Creating { volumes, .. }) = &journal else {
            return Ok(false);
        };
        let owns_volumes = matches!(journal, Some(Journal::Creating { .. }));
        let engine = &self.0.engine;
        let container = engine.list().into_iter().find(|container| match &journal {
            Some(Journal::Creating { id: Some(id), .. }) => container.id == *id,
            Some(Journal::Creating { name, .. }) => {
                container.name == *name && container.started_at_ms.is_none()
            }
            _ => false,
        });

        let has_run = container.as_ref().is_some_and(|container| container.started_at_ms.is_some());
        let Some(permit) = node::unfinished(is_complete || has_run) else {
            self.write_journal(ticket, Some(Journal::Taken)).await?;
            return Ok(true);
        };

        if let Some(container) = container {
            engine.remove(&container.id, true).await?;
        }
        for name in volumes {
            match self.store().stored(name).map(|stored| stored.mark) {
                Some(Some(ARRIVING)) => self.store().delete(name, permit).await?,
                Some(None) if owns_volumes => engine.remove_volume(name, Removal::ToTrash, permit).await?,
                _ => {}
            }
        }
        self.write_journal(ticket, None).await.map(|()| false)
    }

    pub(crate) fn outcome(&self, ticket: &str) -> Result<Outcome, Fault> {
        Ok(match self.read_journal(ticket)? {
            Some(Journal::Taken) => Outcome::Taken,
            Some(_) => Outcome::Open,
            None => Outcome::NotTaken,
        })
    }
}
