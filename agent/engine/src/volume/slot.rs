//! Volumes that belong to a slot of a service. Each task of the slot mounts them where another container would get a new
//! anonymous volume. They are named volumes, with a label that says whose they are.

use std::collections::BTreeMap;

use container_spec::task::SLOT_LABEL;
use sha2::{Digest, Sha256};

use super::{VolumeError, Volumes};
use crate::records::Durability;

/// Characters of a volume's name before its digest.
const MAX_READABLE: usize = 180;

/// A slot of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Slot {
    /// `SERVICE.SLOT`, such as `shop_db.1`.
    pub name: String,
    /// Further labels of its volumes.
    pub labels: BTreeMap<String, String>,
}

impl Slot {
    fn key(&self, target: &str) -> String {
        format!("{}:{target}", self.name)
    }

    /// The labels of its volume at `target`.
    pub(crate) fn labels_at(&self, target: &str) -> BTreeMap<String, String> {
        let mut labels = self.labels.clone();
        labels.insert(SLOT_LABEL.to_owned(), self.key(target));
        labels
    }

    /// `shop_db.1.var-lib-data`, and with a digest if another target could have the same name.
    fn volume_name(&self, target: &str) -> String {
        let path = target.trim_start_matches('/');
        let name = format!("{}.{}", self.name, path.replace(|c: char| !c.is_ascii_alphanumeric(), "-"));
        if name.len() <= MAX_READABLE && path.chars().all(|c| c.is_ascii_alphanumeric() || c == '/') {
            return name;
        }
        let readable: String = name.chars().take(MAX_READABLE).collect();
        format!("{readable}_{}", hex::encode(&Sha256::digest(self.key(target))[..4]))
    }
}

impl Volumes {
    /// The name of the slot's volume at `target`, whether it exists yet or not.
    pub(crate) fn of_slot(&self, slot: &Slot, target: &str) -> String {
        let key = slot.key(target);
        let labelled = self.snapshot().into_iter().filter_map(|(name, entry)| {
            let record = entry.record();
            let record = record
                .as_ref()
                .filter(|record| record.trashed.is_none() && record.labels.get(SLOT_LABEL) == Some(&key))?;
            Some((record.created_at_ms, name))
        });
        labelled.max().map_or_else(|| slot.volume_name(target), |(_, name)| name)
    }

    /// Whether the volume `name` is, or once was, the slot's at `target`.
    pub(crate) fn is_of_slot(&self, name: &str, slot: &Slot, target: &str) -> bool {
        name == slot.volume_name(target)
            || self.get(name).is_ok_and(|volume| volume.labels.get(SLOT_LABEL) == Some(&slot.key(target)))
    }

    /// Makes an anonymous volume the slot's at `target`. It keeps its name, and no longer goes with its container.
    pub(crate) async fn adopt(&self, name: &str, slot: &Slot, target: &str) -> Result<(), VolumeError> {
        let entry = self.entry(name)?;
        let _work = entry.work.lock().await;
        let Some(mut record) = entry.usable().filter(|record| record.anonymous) else { return Ok(()) };
        record.anonymous = false;
        record.labels.extend(slot.labels_at(target));
        self.store(name, &entry, record, Durability::Synced).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_readable_valid_and_differ_for_each_target() {
        let slot = Slot { name: "shop_db.1".into(), ..Slot::default() };
        assert_eq!(slot.volume_name("/var/lib/data"), "shop_db.1.var-lib-data");
        let long = "/x".repeat(200);
        let names =
            ["/a/b", "/a-b", "/a_b", "/a/ä", &long, &format!("{long}y")].map(|at| slot.volume_name(at));
        assert!(names.iter().all(|name| container_spec::mount::is_volume_name(name)), "{names:?}");
        assert_eq!(names.iter().collect::<std::collections::BTreeSet<_>>().len(), names.len());
    }
}
