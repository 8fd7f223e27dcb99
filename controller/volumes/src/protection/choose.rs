//! Which backups a restore takes.

use controller_core::object::volume::Volume;
use proto::v1::Snapshot;

/// `2027-01-01T03:00:00Z`.
pub(crate) fn time(ms: u64) -> String {
    let seconds = i64::try_from(ms / 1000).unwrap_or_default();
    jiff::Timestamp::from_second(seconds).unwrap_or_default().to_string()
}

fn title(backup: &Snapshot) -> String {
    format!("{} of {}", backup.name, time(backup.created_at_ms))
}

/// The backups that may be meant, oldest first, and at least one. `id` names one; `until_ms` is 0 for the latest.
pub(crate) fn candidates(
    mut all: Vec<Snapshot>,
    volume: Option<&Volume>,
    id: &str,
    until_ms: u64,
) -> Result<Vec<Snapshot>, String> {
    let (Some(oldest), Some(newest)) = (all.first().cloned(), all.last().cloned()) else {
        return Err("has no backups".to_owned());
    };
    if !id.is_empty() {
        let found = all.into_iter().find(|backup| id.starts_with(&backup.name));
        return found
            .map(|backup| vec![backup])
            .ok_or_else(|| format!("has no backup {id:.64}; its newest is {}", title(&newest)));
    }

    if until_ms == 0
        && let Some(last) = volume.and_then(|volume| volume.backups.last.as_ref())
        && last.at.0 > newest.created_at_ms
        && !all.iter().any(|backup| backup.name == last.id)
    {
        return Err(format!("lacks the latest backup, {}; its newest is {}", last.id, title(&newest)));
    }
    all.retain(|backup| until_ms == 0 || backup.created_at_ms <= until_ms);
    let newest = all
        .last()
        .ok_or_else(|| format!("has no backup until {}; its oldest is {}", time(until_ms), title(&oldest)))?;
    let own_id = volume.map(|volume| volume.id).filter(|id| all.iter().any(|backup| backup.volume_id == *id));
    // A new, empty volume of the same name has the latest backup too.
    let other = all.iter().rfind(|backup| backup.volume_id != newest.volume_id);
    if let Some(other) = other.filter(|_| own_id.is_none() && until_ms == 0 && !newest.is_restored) {
        return Err(format!(
            "has backups of several volumes; name one, such as {} or {}",
            title(newest),
            title(other)
        ));
    }
    let id = own_id.unwrap_or(newest.volume_id);
    all.retain(|backup| backup.volume_id == id);
    Ok(all)
}

/// One backup for each volume: those of one instant, unless every volume has a newer one.
pub(crate) fn together(volumes: &[Vec<Snapshot>]) -> Vec<Snapshot> {
    let newest: Vec<Snapshot> = volumes.iter().filter_map(|all| all.last().cloned()).collect();
    let oldest = newest.iter().map(|backup| backup.created_at_ms).min().unwrap_or_default();
    let at_that_instant = |all: &Vec<Snapshot>| {
        all.iter().rfind(|backup| backup.is_of_set && backup.created_at_ms == oldest).cloned()
    };
    volumes.iter().map(at_that_instant).collect::<Option<_>>().unwrap_or(newest)
}

/// A warning if [`together`] has passed over a volume's newest backup.
pub(crate) fn passed_over(volume: &str, candidates: &[Snapshot], chosen: &Snapshot) -> Option<String> {
    let newest = candidates.last().filter(|newest| newest.name != chosen.name)?;
    Some(format!(
        "volume {volume} has a newer backup, of {}, but not all other volumes do; for that one alone: ctl backup restore {volume}@{}",
        time(newest.created_at_ms),
        newest.name
    ))
}

/// A warning if the newest backup under a volume's name is of an earlier volume.
pub(crate) fn newer_of_other_data(volume: &str, all: &[Snapshot], candidates: &[Snapshot]) -> Option<String> {
    let own = candidates.last()?;
    let others = all.iter().filter(|backup| backup.volume_id != own.volume_id && !backup.is_of_other_cluster);
    let newer = others.filter(|backup| backup.created_at_ms > own.created_at_ms);
    let newest = newer.max_by_key(|backup| backup.created_at_ms)?;
    Some(format!(
        "another volume that was named {volume} has a newer backup, of {}; to take that one: ctl backup restore {volume}@{}",
        time(newest.created_at_ms),
        newest.name
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_backup_of_another_volume_of_that_name_is_named() {
        let own = [backup(1, 2000)];
        let with = |other| newer_of_other_data("db", &[other, backup(1, 2000)], &own);
        assert_eq!(with(backup(2, 1000)), None);
        assert!(with(backup(2, 3000)).unwrap().ends_with("ctl backup restore db@b3000"));
    }

    fn backup(volume_id: u64, at: u64) -> Snapshot {
        Snapshot {
            name: format!("b{at}"),
            created_at_ms: at,
            volume_id,
            is_of_set: true,
            ..Snapshot::default()
        }
    }

    #[test]
    fn the_backup_of_an_empty_successor_is_not_taken_for_the_latest() {
        let all = vec![backup(1, 10), backup(2, 20)];
        assert!(candidates(all.clone(), None, "", 0).unwrap_err().contains("several volumes"));
        assert_eq!(candidates(all.clone(), None, "", 15).unwrap(), all[..1]);
        let mut first = Volume::default();
        first.id = 1;
        assert_eq!(candidates(all.clone(), Some(&first), "", 0).unwrap(), all[..1]);
        let restored = Snapshot { is_restored: true, ..backup(2, 20) };
        assert_eq!(candidates(vec![backup(1, 10), restored.clone()], None, "", 0).unwrap(), [restored]);
    }

    #[test]
    fn a_newer_backup_that_is_passed_over_is_named() {
        let all = [backup(1, 10), backup(1, 20)];
        assert!(passed_over("db", &all, &all[0]).unwrap().ends_with("ctl backup restore db@b20"));
        assert_eq!(passed_over("db", &all, &all[1]), None);
    }

    #[test]
    fn volumes_return_to_one_instant_unless_all_have_newer_backups() {
        let times = |one: &[u64], other: &[u64]| -> Vec<u64> {
            let lists = [one, other].map(|times| times.iter().map(|at| backup(1, *at)).collect());
            together(&lists).iter().map(|backup| backup.created_at_ms).collect()
        };
        assert_eq!(times(&[10, 20], &[10]), [10, 10]);
        assert_eq!(times(&[10, 20], &[10, 30]), [20, 30]);
    }
}
