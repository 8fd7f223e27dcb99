//! Deletes old backups. `data_gate::backups` decides which.

use std::time::Duration;

use agent_base::{now_ms, problems};
use agent_engine::storage::Error;
use agent_engine::storage::restic::{Backup, Repository};
use container_spec::mount::lineage::{Lineage, Relation};
use data_gate::backups::{self, Keep};
use proto::v1::{AssignedBackup, RepositoryReport};

use super::{Series, relation};
use crate::ClusterVolumes;

/// The subject of the problem that failed cleanups leave, for a volume or for one of the cluster's own repositories.
pub(crate) fn subject(name: &str) -> String {
    format!("retention of {name}")
}

fn keep(settings: &AssignedBackup) -> Option<Keep> {
    match (settings.keep_last, settings.keep_hours) {
        (0, 0) => None,
        (0, hours) => Some(Keep::Time(Duration::from_secs(u64::from(hours) * 3600))),
        (count, _) => Some(Keep::Count(count)),
    }
}

/// The backups of a list that retention may count and delete. It never touches one that another cluster may need.
fn in_reach<'a>(settings: &AssignedBackup, list: &'a [Backup], now_ms: u64) -> Vec<&'a Backup> {
    let lineage = settings.lineage.as_ref().map(Lineage::from).unwrap_or_default();
    let is_of_living_ancestor = |backup: &Backup| {
        relation(settings, backup) == Relation::Foreign && lineage.ancestor(backup.lineage()).is_some()
    };
    let inherits = backups::inherits(
        list.iter().any(is_of_living_ancestor),
        Duration::from_millis(now_ms.saturating_sub(lineage.id)),
        Duration::from_millis(settings.every_ms),
    );

    let is_in_reach = |backup: &&Backup| match relation(settings, backup) {
        Relation::Own => true,
        Relation::Inherited => inherits,
        Relation::Foreign => false,
    };
    list.iter().filter(is_in_reach).collect()
}

/// The backups that go, each with the number of its list. `made` is the ID of the backup that was just made.
fn expired<'a>(
    lists: &[&'a [Backup]],
    settings: &AssignedBackup,
    made: &str,
) -> Option<(data_gate::Permit, Vec<(usize, &'a Backup)>)> {
    let mut all = Vec::new();
    for (number, list) in lists.iter().enumerate() {
        all.extend(in_reach(settings, list, now_ms()).into_iter().map(|backup| (number, backup)));
    }
    all.sort_by_cached_key(|(_, backup)| backup.order_ms());

    let mut judged = Vec::new();
    for (_, backup) in &all {
        judged.push(backups::Backup {
            made_at_ms: backup.created_at_ms(),
            is_complete: backup.is_complete(),
            is_pinned: backup.id == made || settings.pinned_backups.contains(&backup.id),
        });
    }

    let expired = backups::expired(&judged, keep(settings)?, Duration::from_millis(settings.every_ms))?;
    Some((expired.permit, expired.positions.iter().map(|position| all[*position]).collect()))
}

/// A backup that has succeeded, and what retention looks at after it.
pub(crate) struct Finished<'a> {
    /// Empty for the cluster's state and images.
    pub(crate) volume: &'a str,
    pub(crate) settings: &'a AssignedBackup,
    pub(crate) repository: &'a Repository,
    pub(crate) owner: &'a str,
    pub(crate) id: &'a str,
    /// The volume's backups under earlier names.
    pub(crate) earlier: &'a [Series],
}

impl ClusterVolumes {
    /// Deletes drafts and expired backups. That takes the repository alone, which a lost node's lock prevents for half an
    /// hour, so a failure here does not fail the backup, and only the second one in a row is a problem.
    pub(crate) async fn clean_up(&self, finished: Finished<'_>) {
        let repository = &finished.settings.repository;
        let subject = subject(if finished.volume.is_empty() { repository } else { finished.volume });

        let error = match Box::pin(self.expire(&finished)).await {
            Ok(undeleted) => {
                self.0.failed_cleanups.lock().remove(repository);
                // An interim backup leaves the older ones alone, and so learns nothing about them.
                if !finished.settings.is_interim {
                    problems::set(&subject, undeleted_problem(repository, undeleted));
                }
                return;
            }
            Err(error) => error,
        };

        tracing::warn!(repository, %error, "cannot delete old backups; the next backup tries again");
        let has_failed_before = !self.0.failed_cleanups.lock().insert(repository.clone());
        if has_failed_before {
            problems::set(&subject, [format!("old backups are not deleted: {error}")]);
        }
    }

    /// Returns how many expired backups the store has kept.
    async fn expire(&self, finished: &Finished<'_>) -> Result<usize, Error> {
        let settings = finished.settings;
        let is_own = |backup: &Backup| relation(settings, backup) == Relation::Own;
        let mut backups = finished.repository.drop_drafts(finished.owner, is_own).await?;

        let permit_for = |backup: &Backup| {
            backups::supersede(backup.is_interim() && is_own(backup), backup.id != finished.id)
        };
        if let Some(permit) = backups.iter().find_map(permit_for) {
            let superseded: Vec<String> =
                backups.extract_if(.., |it| permit_for(it).is_some()).map(|it| it.id).collect();
            finished.repository.delete(permit, &superseded).await?;
            if !settings.is_interim {
                finished.repository.prune().await?;
            }
        }
        if settings.is_interim {
            return Ok(0);
        }

        let current = Series { repository: finished.repository.clone(), volume_id: 0, backups };
        let all: Vec<&Series> = [&current].into_iter().chain(finished.earlier).collect();

        let lists: Vec<&[Backup]> = all.iter().map(|series| series.backups.as_slice()).collect();
        let Some((permit, expired)) = expired(&lists, finished.settings, finished.id) else { return Ok(0) };

        let mut undeleted = 0;
        for (number, series) in all.into_iter().enumerate() {
            let of_series = expired.iter().filter(|(list, _)| *list == number);
            let mut deleted: Vec<String> = of_series.map(|(_, backup)| backup.id.clone()).collect();
            if deleted.is_empty() {
                continue;
            }

            // restic before 0.19 does not tell when a store refuses to delete, so only a new list does.
            match series.repository.delete(permit, &deleted).await {
                Ok(()) | Err(Error::Tool { .. }) => {}
                Err(error) => return Err(error),
            }
            let left = series.repository.list().await?;
            undeleted += deleted.extract_if(.., |id| left.iter().any(|backup| backup.id == *id)).count();
            if deleted.is_empty() {
                continue;
            }

            self.report_repository(RepositoryReport {
                repository: series.repository.location().to_owned(),
                volume: finished.volume.to_owned(),
                emptied_volume_id: if deleted.len() == series.backups.len() { series.volume_id } else { 0 },
                deleted,
                ..RepositoryReport::default()
            })
            .await;
            series.repository.prune().await?;
        }
        Ok(undeleted)
    }
}

fn undeleted_problem(repository: &str, count: usize) -> Option<String> {
    if count == 0 {
        return None;
    }
    Some(format!(
        "old backups are not deleted: {repository} still has {count} that `keep` gives up. Allow its key to delete, or do \
         without `keep`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_day(day: u8) -> Backup {
        let time = format!("2027-01-{day:02}T03:00:00Z");
        serde_json::from_value(
            serde_json::json!({"short_id": day.to_string(), "time": time, "hostname": "h"}),
        )
        .unwrap()
    }

    fn deleted(lists: &[&[Backup]], settings: &AssignedBackup) -> Vec<String> {
        let (_, expired) = expired(lists, settings, "").unzip();
        expired.into_iter().flatten().map(|(list, backup)| format!("{list}:{}", backup.id)).collect()
    }

    #[test]
    fn the_backups_under_all_names_of_a_volume_count_together() {
        // It was renamed on the second day, and got its first name back on the fourth.
        let current = [1, 4].map(of_day);
        let earlier = [2, 3].map(of_day);
        let mut settings = AssignedBackup { keep_last: 2, every_ms: 86_400_000, ..AssignedBackup::default() };
        assert_eq!(deleted(&[&current, &earlier], &settings), ["0:1", "1:2"]);

        settings.pinned_backups.push("1".to_owned());
        assert_eq!(deleted(&[&current, &earlier], &settings), ["1:2"]);

        settings.keep_last = 0;
        assert!(deleted(&[&current, &earlier], &settings).is_empty());
    }
}
