//! The lineage of a cluster's backups, to and from the wire.

use container_spec::mount::lineage::{Ancestor, Lineage};

use crate::v1::{BackupLineage, backup_lineage};

impl From<Lineage> for BackupLineage {
    fn from(lineage: Lineage) -> Self {
        let ancestors =
            lineage.ancestors.iter().map(|it| backup_lineage::Ancestor { id: it.id, until_ms: it.until_ms });
        Self { id: lineage.id, ancestors: ancestors.collect() }
    }
}

impl From<&BackupLineage> for Lineage {
    fn from(lineage: &BackupLineage) -> Self {
        let ancestors = lineage.ancestors.iter().map(|it| Ancestor { id: it.id, until_ms: it.until_ms });
        Self { id: lineage.id, ancestors: ancestors.collect() }
    }
}
