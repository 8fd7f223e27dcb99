//! Chooses the backups from which the volumes of a preview are restored.

use controller_api::error::ApiError;
use controller_core::object::volume::Origin;
use controller_core::preview::data::VolumeClone;
use controller_core::{State, Timestamp};
use proto::v1;

use crate::Context;
use crate::protection::catalog::Catalog;
use crate::protection::{choose, node, refused};

/// The backup for one volume.
#[derive(Debug)]
pub struct Chosen {
    /// When it was made.
    pub at: Timestamp,
    /// `shop_data@4f0c21ab of 2027-01-01T03:00:00Z`.
    pub title: String,
}

/// Gives each clone a backup of its source: the newest until `until_ms`, or the latest if that is 0. They are of one
/// instant if a restore of the stack would take such. Returns them in the order of `clones`.
pub async fn choose(
    context: &Context,
    state: &State,
    clones: &mut [VolumeClone],
    until_ms: u64,
) -> Result<Vec<Chosen>, ApiError> {
    let mut catalogs = Vec::new();
    let mut candidates = Vec::new();
    for name in clones.iter().map(|clone| &clone.source.name) {
        // The clone is made on that node, so that is where the backup has to be within reach.
        let holder = state.volume(name).and_then(|volume| state.node(&volume.node()?));
        let holder =
            holder.ok_or_else(|| refused(format!("volume {name} has lost its node; restore it first")))?;
        node::check(holder)?;

        let origin =
            v1::VolumeOrigin { volume: name.clone(), is_backup: true, ..v1::VolumeOrigin::default() };
        let catalog = Box::pin(Catalog::read(context, state, holder, &origin)).await?;
        catalog.check_not_vanished()?;
        candidates.push(catalog.candidates(state, &origin, until_ms)?);
        catalogs.push(catalog);
    }

    let mut chosen = Vec::new();
    for ((clone, catalog), backup) in clones.iter_mut().zip(&catalogs).zip(choose::together(&candidates)) {
        let name = &clone.source.name;
        let title = format!("{name}@{} of {}", backup.name, choose::time(backup.created_at_ms));
        chosen.push(Chosen { at: Timestamp(backup.created_at_ms), title });

        let v1::VolumeOrigin { repository, secret, snapshot, .. } = catalog.origin(name, &backup);
        clone.backup = Some(Origin::Backup { repository, secret, id: snapshot });
    }
    Ok(chosen)
}
