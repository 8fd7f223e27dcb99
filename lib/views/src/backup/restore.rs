//! The plan of a restore: which dry runs to ask the controllers for, and what their answers mean for the user.

use std::collections::{BTreeMap, BTreeSet};

use proto::v1::{ClusterVolume, RestoreRequest, RestoreResponse, VolumeOrigin};

use super::{BackupRow, Scope, is_backed_up};
use crate::time;

/// Names a backup of a volume in a request. An empty `id` leaves the choice to the controllers.
pub fn origin(volume: &str, id: &str) -> VolumeOrigin {
    VolumeOrigin { volume: volume.to_owned(), snapshot: id.to_owned(), is_backup: true, ..Default::default() }
}

/// What a restore will do.
#[derive(Debug, Default)]
pub struct Plan {
    /// One for each volume.
    pub backups: Vec<BackupRow>,
    /// The services whose tasks are stopped and started again.
    pub services: BTreeSet<String>,
    /// The volumes whose present data goes to the trash.
    pub replaced: Vec<String>,
    /// What is left out, or may surprise.
    pub warnings: Vec<String>,
}

impl Plan {
    /// Begins a plan for the newest backups until `at_ms`, or the latest ones if that is 0. Returns the dry runs whose
    /// answers [`Plan::add`] takes. `known` are the cluster's volumes.
    pub fn begin(scope: &Scope, known: &[ClusterVolume], at_ms: u64) -> (Self, Vec<RestoreRequest>) {
        let mut plan = Self::default();
        let scopes = match scope {
            Scope::Cluster => plan.parts_of_cluster(known),
            other => vec![other.clone()],
        };

        let mut dry_runs = Vec::new();
        for scope in scopes {
            let mut request = RestoreRequest { at_ms, dry_run: true, ..RestoreRequest::default() };
            match scope {
                Scope::Stack(stack) => request.stack = stack,
                Scope::Volume(volume) => request.volumes.push(origin(&volume, "")),
                Scope::Cluster => continue,
            }
            dry_runs.push(request);
        }
        (plan, dry_runs)
    }

    /// The stacks that have backups, then the volumes of no stack. Each stack is planned by itself, because only the
    /// backups of one stack are of one instant.
    fn parts_of_cluster(&mut self, known: &[ClusterVolume]) -> Vec<Scope> {
        let mut stacks = BTreeSet::new();
        let mut volumes = Vec::new();
        let mut left_out = Vec::new();
        for volume in known.iter().filter(|volume| !volume.is_removed) {
            if !is_backed_up(volume) || (volume.backup_at_ms == 0 && !volume.has_backups) {
                left_out.push((volume, "has no backups"));
            } else if volume.services.is_empty() {
                left_out.push((volume, "is mounted by no service"));
            } else if volume.owner.is_empty() {
                volumes.push(Scope::Volume(volume.name.clone()));
            } else {
                stacks.insert(volume.owner.clone());
            }
        }

        for (volume, reason) in left_out {
            // For a stack that is restored, the controllers say what becomes of the volumes that it mounts.
            if !stacks.contains(&volume.owner) || volume.services.is_empty() {
                self.warnings.push(format!("volume {} {reason}, and stays as it is", volume.name));
            }
        }
        stacks.into_iter().map(Scope::Stack).chain(volumes).collect()
    }

    /// Adds the answer to one dry run. A volume that two stacks mount is restored once.
    pub fn add(&mut self, answer: RestoreResponse, known: &[ClusterVolume]) {
        self.warnings.extend(answer.warnings);

        let mut times = BTreeMap::new();
        for chosen in answer.backups {
            if self.backups.iter().any(|row| row.volume.as_ref() == Some(&chosen.volume)) {
                continue;
            }
            let current = known.iter().find(|volume| volume.name == chosen.volume && !volume.is_removed);
            if let Some(current) = current {
                self.services.extend(current.services.iter().cloned());
                if current.is_node_ready && !current.is_lost {
                    self.replaced.push(current.name.clone());
                }
            }
            let backup = chosen.backup.unwrap_or_default();
            self.backups.push(BackupRow::of_volume(&chosen.volume, current, &backup));
            times.insert(backup.created_at_ms, chosen.volume);
        }

        if let (Some((first_ms, first)), Some((last_ms, last))) = (times.pop_first(), times.pop_last()) {
            self.warnings.push(format!(
                "the backups of {first} and {last} are {} apart, so their data may not fit together",
                time::age(first_ms, last_ms + 999)
            ));
        }
    }

    /// Exactly the backups that the plan shows, also if newer ones have been made since.
    pub fn origins(&self) -> Vec<VolumeOrigin> {
        self.backups.iter().map(|row| origin(row.volume.as_deref().unwrap_or_default(), &row.id)).collect()
    }

    /// What happens to services and to the present data, a sentence each.
    pub fn effects(&self) -> Vec<String> {
        let mut effects = Vec::new();
        if !self.services.is_empty() {
            let services = Vec::from_iter(self.services.iter().cloned()).join(", ");
            effects.push(format!(
                "The tasks of {services} stop once the backups are fetched, and start again on that data."
            ));
        }
        if !self.replaced.is_empty() {
            effects.push(format!(
                "The present data of {} goes to the trash, with all that was written since the backup.",
                self.replaced.join(", ")
            ));
        }
        effects
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::{Snapshot, VolumeBackup};

    use super::*;

    /// A volume with a backup, which the service `NAME_user` mounts.
    fn volume(name: &str, owner: &str) -> ClusterVolume {
        ClusterVolume {
            name: name.into(),
            owner: owner.into(),
            repository: format!("/store/{name}"),
            backup_at_ms: 1000,
            services: vec![format!("{name}_user")],
            is_node_ready: true,
            ..Default::default()
        }
    }

    fn answer(backups: &[(&str, u64)]) -> RestoreResponse {
        let mut answer = RestoreResponse::default();
        for &(volume, created_at_ms) in backups {
            let backup = Snapshot { name: format!("b{created_at_ms}"), created_at_ms, ..Default::default() };
            answer.backups.push(VolumeBackup { volume: volume.into(), backup: Some(backup) });
        }
        answer
    }

    #[test]
    fn the_cluster_is_planned_stack_by_stack_and_names_what_it_leaves_out() {
        let known = [
            volume("shop_db", "shop"),
            volume("shop_files", "shop"),
            ClusterVolume { services: Vec::new(), ..volume("shop_old", "shop") },
            ClusterVolume { backup_at_ms: 0, ..volume("blog_db", "blog") },
            volume("alone", ""),
        ];
        let (plan, dry_runs) = Plan::begin(&Scope::Cluster, &known, 5000);

        assert!(dry_runs.iter().all(|request| request.dry_run && request.at_ms == 5000));
        assert_eq!(dry_runs.len(), 2);
        assert_eq!(dry_runs[0].stack, "shop");
        assert_eq!(dry_runs[1].volumes, [origin("alone", "")]);
        assert_eq!(
            plan.warnings,
            [
                "volume shop_old is mounted by no service, and stays as it is",
                "volume blog_db has no backups, and stays as it is"
            ]
        );
    }

    #[test]
    fn only_data_that_is_there_goes_to_the_trash() {
        let known = [volume("db", "shop"), ClusterVolume { is_lost: true, ..volume("files", "shop") }];
        let mut plan = Plan::default();
        plan.add(answer(&[("db", 1000), ("files", 1000), ("removed", 1000)]), &known);

        assert_eq!(plan.replaced, ["db"]);
        assert!(plan.effects()[0].starts_with("The tasks of db_user, files_user stop"));
        assert_eq!(plan.warnings, [""; 0]);
    }

    #[test]
    fn a_shared_volume_is_restored_once_and_only_a_gap_within_a_stack_is_a_warning() {
        let mut plan = Plan::default();
        plan.add(answer(&[("shared", 1000)]), &[]);
        plan.add(answer(&[("shared", 2000), ("db", 9000)]), &[]);
        assert_eq!(plan.origins(), [origin("shared", "b1000"), origin("db", "b9000")]);
        assert_eq!(plan.warnings, [""; 0]);

        plan.add(answer(&[("one", 1000), ("two", 31_000)]), &[]);
        assert!(plan.warnings[0].starts_with("the backups of one and two are 30s apart"));
    }
}
