//! `ctl cluster update --autolock`, `unlock-key` and `unlock`: whether the cluster's keys are locked on the disks of its
//! controllers, and the key that opens them.

use proto::v1::key_lock_client::KeyLockClient;
use proto::v1::local_cluster_client::LocalClusterClient;
use proto::v1::{LockKeysRequest, ShowUnlockKeyRequest, UnlockClusterRequest};
use serde::Serialize;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format};
use crate::terminal;

const MAX_KEY_BYTES: u64 = 4096;

#[derive(Debug, Serialize)]
struct Key {
    unlock_key: String,
}

async fn client(global: &Global) -> Result<KeyLockClient, CommandError> {
    Ok(KeyLockClient::new(crate::cmd::controller(global).await?))
}

/// Locks the keys or unlocks them for good.
pub(super) async fn lock(global: &Global, locked: bool) -> Result<(), CommandError> {
    let request = LockKeysRequest { locked, another_key: false };
    let unlock_key = client(global).await?.lock_keys(request).await?.into_inner().unlock_key;
    if locked {
        print(global, unlock_key);
    } else {
        output::note("controllers start without a key from now on");
    }
    Ok(())
}

/// Gives the key to the controller that this host's agent runs.
pub(super) async fn unlock(global: &Global) -> Result<(), CommandError> {
    let mut agent = LocalClusterClient::new(crate::cmd::host(global).await?);
    let key = if terminal::stdin_is_terminal() {
        terminal::ask_secretly("Unlock key: ")?
    } else {
        let read = ctl_client::input::read_or_stdin("-".as_ref(), MAX_KEY_BYTES);
        let bytes =
            read.map_err(|error| crate::cmd::usage(format!("cannot read the unlock key: {error}")))?;
        String::from_utf8_lossy(&bytes).into_owned()
    };
    let unlock_key = key.trim_start_matches('\u{feff}').trim().to_owned();
    agent.unlock_cluster(UnlockClusterRequest { unlock_key }).await?;
    Ok(())
}

/// Whether a controller that restarts needs the key.
pub(super) async fn is_enabled(global: &Global) -> Result<bool, CommandError> {
    Ok(!client(global)
        .await?
        .show_unlock_key(ShowUnlockKeyRequest {})
        .await?
        .into_inner()
        .unlock_key
        .is_empty())
}

/// Shows the key, or puts a new one in its place.
pub(super) async fn key(global: &Global, rotate: bool) -> Result<(), CommandError> {
    let mut client = client(global).await?;
    let mut unlock_key = client.show_unlock_key(ShowUnlockKeyRequest {}).await?.into_inner().unlock_key;
    if unlock_key.is_empty() {
        let error = CommandError::new(Kind::NotFound, "the keys of this cluster are not locked");
        return Err(error.hint("to lock them:  ctl cluster update --autolock"));
    }
    if rotate {
        let request = LockKeysRequest { locked: true, another_key: true };
        unlock_key = client.lock_keys(request).await?.into_inner().unlock_key;
        output::note("controllers that are down now will need the old key for their next start");
    }
    print(global, unlock_key);
    Ok(())
}

fn print(global: &Global, unlock_key: String) {
    match global.output {
        Format::Json => output::json(&Key { unlock_key }),
        Format::Table => {
            output::line(&unlock_key);
            output::note(
                "store this key safely; a restarted controller needs it:  controller unlock --data-dir DIR",
            );
        }
    }
}
