//! Records where nodes have found the data of volumes.

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_core::Command;
use controller_core::command::VolumeChange;
use controller_core::volume::survey::Survey;

use crate::Context;

/// Records where a survey found a stack's data. That is the nodes' word and nobody's change, so it is not audited.
pub async fn record_volumes(context: &Context, survey: Survey) -> Result<(), ApiError> {
    if !survey.records.is_empty() {
        context.store.propose_checked(Command::LocateVolumes { volumes: survey.records }).await?;
    }
    Ok(())
}

/// As [`record_volumes`], for a node's volume that a service declares to be a cluster volume.
pub(crate) async fn record_cluster_volume(context: &Context, change: VolumeChange) -> Result<(), ApiError> {
    context.store.propose_checked(Command::ChangeVolume { change: Box::new(change), at: clock() }).await?;
    Ok(())
}
