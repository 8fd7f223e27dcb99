//! Whether a restore would work now: what the looks at repositories have found, and which backups are outdated.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use container_spec::mount::backup::Backup;

use super::backup_of;
use super::repositories::{IMAGES_REPOSITORY, STATE_REPOSITORY, split};
use crate::command::protection::Reading;
use crate::finding::{Report, warning};
use crate::generation::RECOVERY;
use crate::object::alert::{Finding, Severity};
use crate::object::protection::{OtherCluster, RepositoryCheck};
use crate::object::volume::Volume;
use crate::state::State;
use crate::text;
use crate::time::Timestamp;
use crate::volume::cluster;

/// Another cluster is listed for three intervals after its last backup, and at least so long. A twin is a warning for
/// this long only, because its user may have switched it off since.
const MIN_PRESENCE: Duration = Duration::from_secs(3600);

/// A repository that a restore would read.
#[derive(Clone, Debug)]
pub struct Watched<'a> {
    /// As restic names it.
    pub location: String,
    /// The policy that writes to it.
    pub backup: &'a Backup,
    /// `None` for the cluster's state and images.
    pub volume: Option<&'a Volume>,
}

impl Watched<'_> {
    /// Whether it has the cluster's images.
    #[must_use]
    pub fn is_of_images(&self) -> bool {
        self.volume.is_none() && split(&self.location).1 == IMAGES_REPOSITORY
    }

    fn title(&self) -> String {
        match self.volume {
            Some(volume) => format!("volume {}", volume.name),
            None if self.is_of_images() => "the cluster's images".to_owned(),
            None => "the cluster's state".to_owned(),
        }
    }

    fn command(&self, verb: &str) -> String {
        match self.volume {
            Some(volume) => format!("ctl backup {verb} --volume {}", volume.name),
            None if verb == "verify" => "ctl backup verify --state-only".to_owned(),
            None => format!("ctl backup {verb}"),
        }
    }
}

/// The repositories with the latest backups of the state, the images and each volume.
#[must_use]
pub fn watched(state: &State) -> Vec<Watched<'_>> {
    let mut all = Vec::new();
    if let Some(policy) = &state.protection.policy {
        let backup = &policy.backup;
        all.push(Watched { location: backup.repository(STATE_REPOSITORY), backup, volume: None });
        if state.protection.last_backup.as_ref().is_some_and(|last| !last.images.is_empty()) {
            all.push(Watched { location: backup.repository(IMAGES_REPOSITORY), backup, volume: None });
        }
    }

    for volume in state.volumes().filter(|volume| volume.backups.last.is_some()) {
        if let Some(backup) = backup_of(state, volume) {
            all.push(Watched { location: backup.repository(&volume.name), backup, volume: Some(volume) });
        }
    }
    all
}

/// The volumes that should have backups, and have none of their present data: they are new, renamed or restored.
pub fn outdated(state: &State) -> impl Iterator<Item = &Arc<Volume>> {
    state.volumes().filter(|volume| {
        (volume.backups.last.is_none() || volume.backups.is_outdated)
            && backup_of(state, volume).is_some()
            && !volume.is_new()
            && !cluster::is_gone(state, volume)
    })
}

/// Whether the repository with a volume's latest backup has failed its check.
#[must_use]
pub fn is_damaged(state: &State, volume: &Volume) -> bool {
    let Some(backup) = backup_of(state, volume) else { return false };
    state.protection.checks.get(&backup.repository(&volume.name)).is_some_and(|check| check.is_damaged)
}

fn update(state: &mut State, location: &str, at: Timestamp, change: impl FnOnce(&mut RepositoryCheck)) {
    let in_use: BTreeSet<String> = watched(state).into_iter().map(|watched| watched.location).collect();
    let checks = &mut state.protection_mut().checks;

    let first = || Arc::new(RepositoryCheck { read_at: at, ..RepositoryCheck::default() });
    change(Arc::make_mut(checks.entry(location.to_owned()).or_insert_with(first)));

    checks.retain(|location, _| in_use.contains(location));
}

pub(crate) fn listed(
    state: &mut State,
    location: &str,
    problem: &str,
    other_cluster: Option<OtherCluster>,
    at: Timestamp,
) {
    update(state, location, at, |check| {
        check.problem = text::one_line(problem);
        check.other_cluster = other_cluster;
        // A clock that was ahead must not put off the next reading.
        check.read_at = check.read_at.min(at);
    });
}

/// A backup has just succeeded, so its repository opens and has the latest one.
fn clear_problem(state: &mut State, location: &str) {
    if state.protection.checks.get(location).is_some_and(|check| !check.problem.is_empty())
        && let Some(check) = state.protection_mut().checks.get_mut(location)
    {
        Arc::make_mut(check).problem.clear();
    }
}

pub(crate) fn backed_up(state: &mut State, volume: &Volume) {
    if let Some(location) = backup_of(state, volume).map(|backup| backup.repository(&volume.name)) {
        clear_problem(state, &location);
    }
}

pub(crate) fn state_backed_up(state: &mut State) {
    let Some(backup) = state.protection.policy.as_ref().map(|policy| policy.backup.clone()) else { return };
    for name in [STATE_REPOSITORY, IMAGES_REPOSITORY] {
        clear_problem(state, &backup.repository(name));
    }
}

pub(crate) fn read(state: &mut State, location: &str, reading: Reading, at: Timestamp) {
    if !state.records(RECOVERY) {
        return;
    }

    update(state, location, at, |check| {
        check.read_at = at;
        match reading {
            Reading::PartIntact => {}
            Reading::Intact => check.is_damaged = false,
            Reading::Damaged => check.is_damaged = true,
        }
    });
}

/// The findings about repositories: a restore would fail, or another cluster writes there too.
#[must_use]
pub fn findings(state: &State, now: Timestamp) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut shared: Vec<String> = Vec::new();
    for watched in watched(state) {
        let Some(check) = state.protection.checks.get(&watched.location) else { continue };
        let finding = match watched.volume {
            Some(volume) => warning("backup", "volume", &volume.name),
            None => warning("backup", "cluster", ""),
        };

        if check.is_damaged {
            let command = watched.command("verify");
            let summary = format!(
                "the backups of {} failed their check or a restore; for the cause and what to do, run `{command}`",
                watched.title()
            );
            findings.push(Finding { summary, command, ..finding });
        } else if !check.problem.is_empty() && watched.volume.is_none_or(|it| it.backups.error.is_empty()) {
            let summary = format!("{} could not be restored now: {}", watched.title(), check.problem);
            findings.push(Finding { summary, command: watched.command("create"), ..finding });
        }

        let destination = watched.backup.destination();
        if let Some(other) = check.other_cluster
            && now.since(other.at) < MIN_PRESENCE.max(3 * watched.backup.every)
            && !shared.iter().any(|known| known == destination)
        {
            shared.push(destination.to_owned());
            findings.push(other_cluster(&watched, other, now));
        }
    }
    findings
}

fn other_cluster(watched: &Watched<'_>, other: OtherCluster, now: Timestamp) -> Finding {
    let destination = watched.backup.destination();
    let who =
        if other.is_twin { "another copy of this cluster, as after a recovery," } else { "another cluster" };
    let mut summary = format!(
        "{who} has backed up to {destination} too; neither restores or deletes the other's backups. If it still runs, \
         switch one off or give it a destination of its own"
    );

    let mut severity = Severity::Info;
    if other.is_twin && now.since(other.at) < MIN_PRESENCE {
        severity = Severity::Warning;
        summary += ". This warning ends an hour after its last backup";
    }

    Finding {
        severity,
        summary,
        command: watched.command("ls"),
        since: Some(other.at),
        ..warning("other-cluster", "cluster", destination)
    }
}

pub(crate) fn check(report: &mut Report<'_>) {
    for finding in findings(report.state, report.now) {
        report.add(finding);
    }

    if let Some(error) = &report.observed.state_backup_error {
        report.add(Finding {
            summary: format!("the cluster's state has changed, and cannot be saved: {error}"),
            command: "ctl backup create".to_owned(),
            ..warning("backup", "cluster", "state")
        });
    }
}

#[cfg(test)]
mod tests {
    use container_spec::mount::cluster::Options;

    use super::*;

    #[test]
    fn a_twin_that_was_switched_off_is_a_warning_for_an_hour_also_with_daily_backups() {
        let given =
            [("backup-to", "/nas"), ("backup-secret", "keys")].map(|(key, value)| (key.into(), value.into()));
        let backup = Options::parse(&given.into()).unwrap().backup.unwrap();
        let watched = Watched { location: "/nas/db".into(), backup: &backup, volume: None };
        let severity = |is_twin, minutes: u64| {
            other_cluster(&watched, OtherCluster { at: Timestamp(0), is_twin }, Timestamp(minutes * 60_000))
                .severity
        };

        assert_eq!(severity(true, 59), Severity::Warning);
        assert_eq!(severity(true, 61), Severity::Info);
        assert_eq!(severity(false, 1), Severity::Info);
    }
}
