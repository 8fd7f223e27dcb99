//! Tells the backups of clusters apart that write to one destination.
//!
//! A restored cluster has the volumes and IDs of the one that it was restored from, and that one may still run. So each
//! recovery begins a new lineage, and each backup is tagged with the lineage that made it.

use serde::{Deserialize, Serialize};

/// Begins the tag with the ID of a backup's lineage.
pub const LINEAGE_TAG: &str = "lineage=";
/// Stands for the lineage of a backup that an older release has made.
pub const UNTAGGED: u64 = 0;
/// After so many recoveries, the backups from before the first count as another cluster's.
const MAX_ANCESTORS: usize = 64;

/// A cluster since its creation or its last recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// When it began, in milliseconds since 1970.
    pub id: u64,
    /// The lineages that it goes back to, the oldest first.
    pub ancestors: Vec<Ancestor>,
}

/// A lineage from which a later one was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestor {
    /// As [`Lineage::id`].
    pub id: u64,
    /// The time of that recovery. What the ancestor has backed up later is not part of its descendant's past.
    pub until_ms: u64,
}

/// What a backup is to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// The cluster has made it.
    Own,
    /// It is from before a recovery, so it is the past of this cluster and of the one that made it.
    Inherited,
    /// Another cluster has made it.
    Foreign,
}

impl Lineage {
    /// The lineage of a cluster that was never restored.
    #[must_use]
    pub fn original(created_at_ms: u64) -> Self {
        Self { id: created_at_ms, ancestors: Vec::new() }
    }

    /// The lineage of a cluster that is restored from this one now.
    #[must_use]
    pub fn fork(&self, now_ms: u64) -> Self {
        let id = now_ms.max(self.id.saturating_add(1));

        let mut ancestors = self.ancestors.clone();
        if self.ancestor(UNTAGGED).is_none() {
            ancestors.insert(0, Ancestor { id: UNTAGGED, until_ms: id });
        }
        ancestors.push(Ancestor { id: self.id, until_ms: id });
        if ancestors.len() > MAX_ANCESTORS {
            ancestors.remove(1);
        }
        Self { id, ancestors }
    }

    /// Counts all untagged backups as its own, because some of the cluster's agents are too old to tag theirs.
    #[must_use]
    pub fn with_untagged(mut self) -> Self {
        self.ancestors.retain(|ancestor| ancestor.id != UNTAGGED);
        self
    }

    /// The ancestor with this ID.
    #[must_use]
    pub fn ancestor(&self, id: u64) -> Option<&Ancestor> {
        self.ancestors.iter().find(|ancestor| ancestor.id == id)
    }

    /// Judges a backup by the lineage in its tag, and the time that sorts it.
    #[must_use]
    pub fn relation(&self, made_by: u64, order_ms: u64) -> Relation {
        if made_by == self.id {
            return Relation::Own;
        }

        match self.ancestor(made_by) {
            Some(ancestor) if order_ms <= ancestor.until_ms => Relation::Inherited,
            None if made_by == UNTAGGED => Relation::Own,
            _ => Relation::Foreign,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_and_its_original_share_only_what_is_older_than_the_copy() {
        let original = Lineage::original(100);
        let copy = original.fork(500);

        assert_eq!(copy.relation(100, 500), Relation::Inherited);
        assert_eq!(copy.relation(100, 501), Relation::Foreign);
        assert_eq!(copy.relation(500, 600), Relation::Own);
        assert_eq!(original.relation(500, 600), Relation::Foreign);
        assert_eq!(original.relation(100, 600), Relation::Own);
        assert_eq!(original.fork(700).relation(500, 600), Relation::Foreign);
    }

    #[test]
    fn backups_of_older_releases_count_until_the_first_recovery_or_while_agents_are_old() {
        let original = Lineage::original(100);
        let restored_twice = original.fork(500).fork(900);

        assert_eq!(original.relation(UNTAGGED, 600), Relation::Own);
        assert_eq!(restored_twice.relation(UNTAGGED, 400), Relation::Inherited);
        assert_eq!(restored_twice.relation(UNTAGGED, 600), Relation::Foreign);
        assert_eq!(restored_twice.with_untagged().relation(UNTAGGED, 600), Relation::Own);
    }

    #[test]
    fn a_clock_that_is_behind_still_begins_another_lineage_and_ancestors_are_bounded() {
        let mut lineage = Lineage::original(100);
        for _ in 0..200 {
            let next = lineage.fork(50);
            assert!(next.id > lineage.id);
            lineage = next;
        }

        assert_eq!(lineage.ancestors.len(), MAX_ANCESTORS);
        assert!(lineage.ancestor(UNTAGGED).is_some());
    }
}
