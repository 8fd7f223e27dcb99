//! Backups and restores that span volumes and nodes. The leader says what happens when; nodes run restic.
//!
//! ```text
//! DESTINATION/_cluster    the State and the cluster's keys, encrypted once more
//! DESTINATION/_images     built and pushed images
//! DESTINATION/VOLUME      as with x-backup
//! ```

pub(crate) mod catalog;
pub(crate) mod checks;
pub(crate) mod choose;
pub(crate) mod cluster;
pub(crate) mod interim;
pub(crate) mod known;
pub(crate) mod node;
mod outdated;
mod recover;
pub(crate) mod restore;
pub(crate) mod schedule;
pub(crate) mod together;

use std::time::Duration;

use container_spec::mount::backup::Keys;
use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_ca::{Ca, CaError, file_value};
use controller_core::command::protection::ProtectionChange;
use controller_core::volume::protection;
pub use controller_core::volume::protection::repositories::{IMAGES_REPOSITORY, STATE_REPOSITORY};
use controller_core::{Command, Sealed, State, try_apply};
use proto::v1;

use crate::Context;

const PURPOSE: &str = "keys of the cluster's backups";
const INTERVAL: Duration = Duration::from_secs(1);
/// Between two checks of the records about backups.
const RECORDS_INTERVAL: Duration = Duration::from_secs(5);

/// Works while this controller leads. Returns when the store has ended.
pub(crate) async fn restore_lost_data(context: Context) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        tokio::select! {
            () = Box::pin(recover::run(&context)) => {}
            () = keep_records(&context) => {}
            _ = status.wait_for(|status| !status.leading) => {}
        }
    }
}

/// As [`restore_lost_data`].
pub(crate) async fn back_up_and_check(context: Context) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        let back_up = async {
            let mut outdated = outdated::Volumes::default();
            let mut interim = interim::Saver::default();
            loop {
                Box::pin(cluster::back_up_if_due(&context)).await;
                Box::pin(outdated.back_up_if_due(&context)).await;
                Box::pin(interim.save_if_due(&context)).await;
                tokio::time::sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            () = back_up => {}
            () = Box::pin(checks::run(&context)) => {}
            _ = status.wait_for(|status| !status.leading) => {}
        }
        *context.state_backup_error.lock() = None;
    }
}

/// Takes over the backups of older releases, and corrects what a wrong clock has left. No backup holds this up.
async fn keep_records(context: &Context) {
    loop {
        for change in [ProtectionChange::LearnBackups, ProtectionChange::CorrectFutureTimes] {
            if let Err(error) = record(context, change).await {
                tracing::debug!(%error, "cannot update the records about backups yet");
            }
        }
        tokio::time::sleep(RECORDS_INTERVAL).await;
    }
}

/// Writes what is nobody's change, if it is news and all controllers understand it.
pub async fn record(context: &Context, change: ProtectionChange) -> Result<(), ApiError> {
    let mut state = context.store.state();
    let command = Command::ChangeProtection { change: Box::new(change), at: clock() };
    if state.records_disks() && !try_apply(&mut state, &command)?.is_empty() {
        context.store.propose_checked(command).await?;
    }
    Ok(())
}

/// Notes in the audit log what a user has nodes do.
pub(crate) async fn audit(
    context: &Context,
    caller: &Caller,
    action: &str,
    object: String,
) -> Result<(), ApiError> {
    let note = Command::Note {
        user: caller.id().to_owned(),
        action: action.to_owned(),
        object: format!("{object:.200}"),
        at: clock(),
    };
    Ok(context.store.propose_checked(note).await.map(drop)?)
}

/// Encrypts the password and credentials of backups for the Raft log.
pub fn seal(ca: &Ca, secret: &[u8]) -> Result<Sealed, CaError> {
    Ok(Sealed(ca.seal(PURPOSE, secret)?.into()))
}

/// The keys of the cluster's backups, including the password that no node gets.
pub(crate) fn cluster_keys(ca: &Ca, state: &State) -> Option<Keys> {
    Keys::parse(&ca.unseal(PURPOSE, &state.protection().policy.as_ref()?.secret.0)?).ok()
}

/// The part of those keys that nodes get.
pub(crate) fn for_nodes(keys: &Keys) -> v1::FileValue {
    v1::FileValue { data: keys.with_password(&keys.derived_password()) }
}

/// The secret with which a node opens a repository. An empty name means the cluster's destination.
pub fn secret(ca: &Ca, state: &State, name: &str) -> Option<v1::FileValue> {
    if name.is_empty() {
        return cluster_keys(ca, state).as_ref().map(for_nodes);
    }
    let (file, version) = protection::secret(state, name)?;
    file_value::open(ca, file, version).map(|data| v1::FileValue { data })
}

pub(crate) fn refused(why: impl Into<String>) -> ApiError {
    ApiError::Precondition(why.into())
}

/// Refuses what would write to the backups of the real cluster.
pub(crate) fn check_not_rehearsal(state: &State) -> Result<(), ApiError> {
    if controller_core::recovery::is_rehearsal(state) {
        return Err(refused(
            "this cluster is a rehearsal, and leaves all backups as they are; to make it the real one: ctl cluster take-over",
        ));
    }
    Ok(())
}
