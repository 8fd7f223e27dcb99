//! The node that a container leaves.

use std::time::Duration;

use agent_engine::container::Update;
use agent_engine::container::restart::RestartPolicy;
use agent_engine::storage::Error;
use agent_engine::volume::{Origin, Removal, Stored, VolumeError};
use agent_engine::{ContainerState, EngineError};
use data_gate::node;
use proto::v1::get_container_outcome_response::Outcome;
use proto::v1::send_container_part_request::Part;
use proto::v1::{self, ContainerTicket, VolumeClaim};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::{StreamReader, SyncIoBridge};
use tonic::Response;

use super::{Journal, Offer};
use crate::serve::{Data, Flush, PIECE, pour, streamed};
use crate::{ClusterVolumes, Fault};

/// Between two questions to the target.
const ASK_EVERY: Duration = Duration::from_secs(1);

impl ClusterVolumes {
    /// Answers the ticket. It replaces an earlier offer of the container.
    pub(crate) fn offer(&self, request: v1::OfferContainerRequest) -> Result<String, Fault> {
        let engine = &self.0.engine;
        let container = engine.inspect(&request.container)?.id;
        if request.to_id == self.identity()?.node_id {
            return Err(Fault::refused(format!("container {} is already on that node", request.container)));
        }
        let volumes = engine.describe(&container)?.volumes();
        let ticket = new_ticket()?;
        let mut offers = self.0.moves.offers.lock();
        let is_stopped = |ticket: &str| self.read_journal(ticket).is_ok_and(|journal| journal.is_some());
        if offers.iter().any(|(ticket, offer)| offer.container == container && is_stopped(ticket)) {
            return Err(Fault::refused(format!("container {} is being moved already", request.container)));
        }
        offers.retain(|_, offer| offer.container != container && engine.inspect(&offer.container).is_ok());
        offers.insert(
            ticket.clone(),
            Offer { container, volumes, to_id: request.to_id, to_address: request.to_address },
        );
        Ok(ticket)
    }

    fn offered(&self, caller: &str, ticket: &str) -> Result<Offer, Fault> {
        let offer = self.0.moves.offers.lock().get(ticket).filter(|offer| offer.to_id == caller).cloned();
        offer.ok_or_else(|| {
            Fault::refused("the container's node no longer offers it; its agent may have been restarted")
        })
    }

    pub(crate) fn offered_volume(&self, caller: &str, claim: &VolumeClaim) -> Result<Stored, Fault> {
        let is_offered = self.offered(caller, &claim.ticket)?.volumes.contains(&claim.name);
        let stored = self.store().stored(&claim.name).filter(|_| is_offered);
        stored.ok_or_else(|| Fault::refused(format!("the container has no volume {}", claim.name)))
    }

    pub(crate) fn describe_offered(
        &self,
        caller: &str,
        ticket: &str,
    ) -> Result<v1::DescribeContainerResponse, Fault> {
        let offer = self.offered(caller, ticket)?;
        let description = self.0.engine.describe(&offer.container)?;
        // The others are mounted from elsewhere, and are created again from the container's mounts.
        let has_data = |name: &String| self.store().stored(name).is_some_and(|stored| stored.is_movable());
        Ok(v1::DescribeContainerResponse {
            description: serde_json::to_vec(&description)
                .map_err(|error| Fault::refused(error.to_string()))?,
            agent_version: env!("CARGO_PKG_VERSION").to_owned(),
            volumes: offer.volumes.into_iter().filter(has_data).collect(),
        })
    }

    /// Answers whether it ran.
    pub(crate) async fn stop_offered(&self, caller: &str, ticket: &str) -> Result<bool, Fault> {
        let _alone = self.0.moves.settling.lock().await;
        let offer = self.offered(caller, ticket)?;
        let engine = &self.0.engine;
        // Another container may have begun to use its volumes.
        engine.describe(&offer.container)?;
        let container = engine.inspect(&offer.container)?;
        let was_running = container.state.is_alive() || container.state == ContainerState::Restarting;
        let restart = container.config.restart;
        let journal =
            Journal::Leaving { offer, was_running, restart, started_at_ms: container.started_at_ms };
        self.write_journal(ticket, Some(journal)).await?;
        self.settle_later(ticket.to_owned());
        // Or a reboot would start it here too.
        engine
            .update(&container.id, Update { restart: Some(RestartPolicy::default()), ..Update::default() })
            .await?;
        self.stop_unless_stopped(&container.id).await.map(|()| was_running)
    }

    async fn stop_unless_stopped(&self, id: &str) -> Result<(), Fault> {
        match self.0.engine.stop(id, None).await {
            Ok(_) | Err(EngineError::State { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) fn send_offered(
        &self,
        caller: &str,
        request: v1::SendContainerPartRequest,
    ) -> Result<Response<Data>, Fault> {
        let container = self.offered(caller, &request.ticket)?.container;
        let engine = self.0.engine.clone();
        Ok(streamed(async move |sink| {
            let send = async {
                if request.part() == Part::Image {
                    let image = [engine.describe(&container)?.image.to_string()];
                    let pieces = engine.images().save(&image, None).await.map_err(EngineError::from)?;
                    let pieces =
                        ReceiverStream::new(pieces).map(|piece| piece.map_err(std::io::Error::other));
                    return pour(StreamReader::new(pieces), &sink, request.rate, Flush::WhenFull).await;
                }
                let (reader, writer) = tokio::io::duplex(PIECE);
                let writer = SyncIoBridge::new(writer);
                let write = async {
                    match request.part() {
                        Part::Layer => Ok(engine.write_layer(&container, writer).await?),
                        Part::Logs | Part::Image => Ok(engine.write_logs(&container, writer).await?),
                    }
                };
                tokio::try_join!(write, pour(reader, &sink, 0, Flush::WhenFull)).map(drop)
            };
            Ok(send.await?)
        }))
    }

    pub(super) fn settle_later(&self, ticket: String) {
        let this = self.clone();
        tokio::spawn(async move {
            while let Err(error) = Box::pin(this.settle(&ticket)).await {
                tracing::debug!(%error, "the move of a container is not settled yet");
                tokio::time::sleep(ASK_EVERY).await;
            }
        });
    }

    /// Asks the target how the move has ended, and removes the container or starts it again.
    pub(crate) async fn settle(&self, ticket: &str) -> Result<(), Fault> {
        let _alone = self.0.moves.settling.lock().await;
        let Some(Journal::Leaving { offer, was_running, restart, started_at_ms }) =
            self.read_journal(ticket)?
        else {
            return Ok(());
        };
        let mut target = self.dial(&offer.to_id, &offer.to_address).await?;
        let outcome = target
            .get_container_outcome(ContainerTicket { ticket: ticket.to_owned() })
            .await?
            .into_inner()
            .outcome();
        let engine = &self.0.engine;
        match (outcome, engine.inspect(&offer.container).ok()) {
            (Outcome::Open, _) => return Err(Fault::Busy("the target is not done yet".to_owned())),
            (Outcome::Taken, Some(container)) if container.started_at_ms != started_at_ms => {
                tracing::warn!(
                    container = container.name,
                    "a container was started here while it moved, and is on both nodes"
                );
            }
            (Outcome::Taken, container) => {
                if let Some(container) = &container {
                    engine.remove(&container.id, true).await?;
                }
                for name in &offer.volumes {
                    self.remove_moved_volume(name, container.is_some()).await?;
                }
            }
            (Outcome::NotTaken, Some(container)) => {
                // An agent that died has left it in the middle of its stop.
                if container.state.is_alive() && container.started_at_ms == started_at_ms {
                    self.stop_unless_stopped(&container.id).await?;
                }
                engine.update(&container.id, Update { restart: Some(restart), ..Update::default() }).await?;
                if was_running && !engine.inspect(&container.id)?.state.is_alive() {
                    engine.start(&container.id).await?;
                }
            }
            (Outcome::NotTaken, None) => {}
        }
        self.0.moves.offers.lock().remove(ticket);
        self.write_journal(ticket, None).await
    }

    /// Removes a volume that the target has confirmed, unless another container has it.
    ///
    /// If the container was not here any more, somebody may have removed it and used the volume while the target could not
    /// be asked. The volume then goes to the trash.
    async fn remove_moved_volume(&self, name: &str, had_container: bool) -> Result<(), Fault> {
        // The target has only the data that was in the engine's directory.
        let has_moved = self.store().stored(name).is_some_and(|stored| stored.is_movable());
        let Some(permit) = node::moved(has_moved) else { return Ok(()) };

        let engine = &self.0.engine;
        if !had_container {
            let is_own = self.store().stored(name).is_some_and(|stored| stored.mark.is_none());
            if is_own && engine.volume(name)?.containers.is_empty() {
                self.store().move_to_trash(name, Origin::Removed, permit).await?;
            }
            return Ok(());
        }

        match engine.remove_volume(name, Removal::ToTrash, permit).await {
            Ok(()) | Err(EngineError::Volume(VolumeError::InUse { .. })) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

fn new_ticket() -> Result<String, Fault> {
    let mut bytes = [0; 32];
    let random = tls_provider::ring().secure_random.fill(&mut bytes);
    random.map_err(|_| Error::Refused("the host has no random numbers".to_owned()))?;
    Ok(hex::encode(bytes))
}
