//! Reads the backup of a whole cluster from its destination. There is no node yet, so this host runs restic.

use std::collections::BTreeSet;
use std::process::{Command as Program, Stdio};
use std::time::Duration;

use container_spec::mount::backup::{Keys, ORDER_TAG, PASSWORD, check_repository};
use container_spec::mount::lineage::{LINEAGE_TAG, Relation, UNTAGGED};
use controller_base::clock::clock;
use controller_ca::Ca;
use controller_ca::backup::{self, Saved};
use controller_core::command::protection::ProtectionChange;
use controller_core::object::recovery::RecoveryOptions;
use controller_core::object::volume::Volume;
use controller_core::volume::protection::{self, places};
use controller_core::{Command, Timestamp, apply, recovery, start_check};
use controller_volumes::protection::{IMAGES_REPOSITORY, STATE_REPOSITORY, seal, secret};
use serde::Deserialize;

use super::RecoveryError;

const MAX_LISTED: usize = 30;
/// A copy of a cluster no longer counts once the other has made backups alone for this long.
const COPY_PRESENCE_MS: u64 = 7 * 24 * 3600 * 1000;
const OLD_PASSWORD_HINT: &str = "If the password has changed since, give the one of that time with --old-password-file, or to \
                                 `controller restore` with --passphrase-file";
const LISTING_HINT: &str = "The destination must be the one that `ctl backup enable` was given, with its whole path, and the secret \
                            file must have its latest password and keys";
/// For a folder, which may be a network share that hangs.
const FOLDER_TIMEOUT: Duration = Duration::from_secs(30);

/// As restic lists it.
#[derive(Debug, Clone, Deserialize)]
struct Snapshot {
    short_id: String,
    time: String,
    hostname: String,
    #[serde(default)]
    tags: Vec<String>,
}

impl Snapshot {
    /// Sorts backups as they were made, also where a clock was wrong.
    fn order_ms(&self) -> u64 {
        let time = || self.time.parse::<jiff::Timestamp>().unwrap_or_default().as_millisecond();
        self.number_after(ORDER_TAG).unwrap_or_else(|| time().try_into().unwrap_or_default())
    }

    fn lineage(&self) -> u64 {
        self.number_after(LINEAGE_TAG).unwrap_or(UNTAGGED)
    }

    fn number_after(&self, prefix: &str) -> Option<u64> {
        self.tags.iter().find_map(|tag| tag.strip_prefix(prefix)?.parse().ok())
    }

    fn title(&self) -> String {
        let time = self.time.parse::<jiff::Timestamp>().unwrap_or_default();
        format!("{} of {time:.0}", self.short_id)
    }

    /// The ID of a lineage is the time at which it began, by which users can tell a copy from its original.
    fn title_with_cluster(&self) -> String {
        let began = i64::try_from(self.lineage()).ok().filter(|_| self.lineage() != UNTAGGED);
        match began.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()) {
            Some(began) => format!("{} (its cluster was created or restored at {began:.0})", self.title()),
            None => self.title(),
        }
    }
}

struct Repository {
    location: String,
    keys: Keys,
}

impl Repository {
    /// Fails if it is a folder that does not answer. restic would wait for that without a word.
    fn check_folder(&self) -> Result<(), String> {
        if !self.location.starts_with('/') {
            return Ok(());
        }

        let (answer, answered) = std::sync::mpsc::channel();
        let folder = self.location.clone();
        std::thread::spawn(move || answer.send(std::fs::read_dir(folder).is_ok()));
        match answered.recv_timeout(FOLDER_TIMEOUT) {
            Ok(_) => Ok(()),
            Err(_) => {
                Err(format!("{} does not answer; if it is a network share, check its server", self.location))
            }
        }
    }

    fn run(&self, arguments: &[&str], output: Stdio) -> Result<Vec<u8>, String> {
        self.check_folder()?;

        let mut restic = Program::new("restic");
        restic.args(["--no-cache", "--no-lock", "--quiet", "--repo", &self.location]).args(arguments);
        restic.env_remove("RESTIC_PASSWORD_FILE").env_remove("RESTIC_PASSWORD_COMMAND");
        // It may try a store for minutes, and says why meanwhile.
        restic
            .envs(&self.keys.store)
            .env(PASSWORD, &self.keys.password)
            .stdout(output)
            .stderr(Stdio::inherit());
        let ended = restic
            .output()
            .map_err(|error| format!("cannot run restic: {error}; install the package restic"))?;
        ended
            .status
            .success()
            .then_some(ended.stdout)
            .ok_or_else(|| format!("restic cannot read {}", self.location))
    }

    /// Oldest first.
    fn list(&self) -> Result<Vec<Snapshot>, String> {
        let listed = serde_json::from_slice::<Option<Vec<Snapshot>>>(
            &self.run(&["snapshots", "--json"], Stdio::piped())?,
        );
        let mut all = listed.map_err(|error| format!("{}: {error}", self.location))?.unwrap_or_default();
        all.retain(|snapshot| !snapshot.tags.iter().any(|tag| tag == "draft"));
        all.sort_by_cached_key(Snapshot::order_ms);
        Ok(all)
    }

    /// restic checks every byte that it reads.
    fn read(&self, id: &str, output: Stdio) -> Result<Vec<u8>, String> {
        self.run(&["dump", "--", id, "/data"], output)
    }
}

/// One backup of a cluster, opened.
#[derive(Debug)]
pub struct Source {
    pub(super) saved: Saved,
    /// All but the mode, which is the user's.
    pub(super) options: RecoveryOptions,
    pub(super) ca: Ca,
    chosen: Snapshot,
    all: Vec<Snapshot>,
}

/// The newest backup of a cluster that is not `backup`'s: it has another ID, or is a copy that ran at the same time.
fn other_cluster<'a>(all: &'a [Snapshot], backup: &Snapshot) -> Option<&'a Snapshot> {
    let last_at = |lineage: u64| {
        let last = all.iter().rfind(|it| it.hostname == backup.hostname && it.lineage() == lineage);
        last.map_or(0, Snapshot::order_ms)
    };

    let mut seen = BTreeSet::new();
    all.iter().rev().filter(|other| seen.insert((&other.hostname, other.lineage()))).find(|other| {
        let are_copies =
            other.lineage() != backup.lineage() && ![other.lineage(), backup.lineage()].contains(&UNTAGGED);
        // The ID of a lineage is the time at which it began.
        let older = other.lineage().min(backup.lineage());
        let newer = other.lineage().max(backup.lineage());
        let has_ended = last_at(other.lineage()).saturating_add(COPY_PRESENCE_MS) < last_at(backup.lineage());
        other.hostname != backup.hostname || are_copies && last_at(older) > newer && !has_ended
    })
}

/// The backup `id`, or the latest, and what that choice means.
fn choose<'a>(all: &'a [Snapshot], id: Option<&str>) -> Result<(&'a Snapshot, RecoveryOptions), String> {
    let newest = all.last().ok_or("it has no backup of a cluster")?;
    let chosen = match (id, other_cluster(all, newest)) {
        (Some(id), _) => all
            .iter()
            .find(|known| id.starts_with(&known.short_id))
            .ok_or_else(|| format!("it has no backup {id}; its newest is {}", newest.title()))?,
        (None, Some(other)) => {
            return Err(format!(
                "it has backups of several clusters; name one with --backup, such as {} or {}",
                newest.title_with_cluster(),
                other.title_with_cluster()
            ));
        }
        (None, None) => newest,
    };

    // Beside another cluster, an ID is needed even for the latest backup.
    let other = other_cluster(all, chosen);
    let mut later =
        all.iter().filter(|it| it.hostname == chosen.hostname && it.order_ms() > chosen.order_ms());
    let is_earlier = later.any(|it| other.is_none() || it.lineage() == chosen.lineage());
    let is_latest = id.is_none() || other.is_some() && !is_earlier;

    let backup_at = Timestamp(chosen.order_ms());
    Ok((chosen, RecoveryOptions { backup_at, is_latest, is_earlier, ..RecoveryOptions::default() }))
}

impl Source {
    /// Reads the backup `id`, or the latest. One from before a change of the password also needs the `old_password`.
    pub fn open(
        destination: &str,
        secret: &[u8],
        id: Option<&str>,
        old_password: Option<&str>,
    ) -> Result<Self, RecoveryError> {
        let failed = |why: String| RecoveryError::Source(format!("{destination}: {why}"));
        check_repository(destination).map_err(|error| RecoveryError::Source(error.into()))?;
        let keys = Keys::parse(secret)
            .map_err(|why| RecoveryError::Source(format!("the secret file is invalid: {why}")))?;
        let location = format!("{}/{STATE_REPOSITORY}", destination.trim_end_matches('/'));
        let repository =
            Repository { location, keys: Keys { password: keys.derived_password(), ..keys.clone() } };
        let all = repository.list().map_err(|why| RecoveryError::Source(format!("{why}. {LISTING_HINT}")))?;
        let (chosen, options) = choose(&all, id).map_err(failed)?;
        let chosen = chosen.clone();
        let file = repository.read(&chosen.short_id, Stdio::piped()).map_err(RecoveryError::Source)?;
        let mut saved = backup::open(&file, old_password.unwrap_or(&keys.password))
            .map_err(|error| failed(format!("backup {}: {error}. {OLD_PASSWORD_HINT}", chosen.title())))?;
        let ca = Ca::in_memory(&saved.authority)?;
        // The store may have moved, or have other keys by now.
        let found = ProtectionChange::FoundAt { to: destination.to_owned(), secret: seal(&ca, secret)? };
        apply(&mut saved.state, &Command::ChangeProtection { change: Box::new(found), at: clock() });
        for command in start_check::abandon_all(&saved.state, clock()) {
            apply(&mut saved.state, &command);
        }
        Ok(Self { saved, options, ca, chosen, all })
    }

    /// If the state was saved within a day of a restore to an earlier time: the newest backup which that has passed over.
    /// That restore may have been a mistake.
    pub(super) fn passed_over(&self) -> Option<String> {
        let restore = recovery::full(&self.saved.state).filter(|full| full.options.is_earlier)?;
        if self.options.backup_at.since(restore.began_at) > Duration::from_secs(24 * 3600) {
            return None;
        }

        let between = restore.options.backup_at.0 + 1..restore.began_at.0;
        let is_passed_over =
            |it: &&Snapshot| it.hostname == self.chosen.hostname && between.contains(&it.order_ms());
        self.all.iter().rfind(is_passed_over).map(Snapshot::title)
    }

    /// restic's ID of the backup.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.chosen.short_id
    }

    /// Reads all that a restore would, and tells `say` of each part.
    pub fn verify(&self, mut say: impl FnMut(String)) -> Result<(), RecoveryError> {
        let state = &self.saved.state;
        for other in
            self.all.iter().rev().take(MAX_LISTED).filter(|other| other.short_id != self.chosen.short_id)
        {
            say(format!("other    backup {}", other.title()));
        }
        say(format!(
            "ok       state: backup {}, with {} stacks, {} services and {} secrets and configs",
            self.chosen.title(),
            state.stacks().count(),
            state.services().count(),
            state.files().count()
        ));
        let last = state.protection().last_backup.clone().unwrap_or_default();
        let images = last.images.iter().map(|id| ("images".to_owned(), self.read_images(id)));
        let covered = state
            .volumes()
            .filter(|volume| protection::backup_of(state, volume).is_some() && !volume.is_new());
        let volumes = covered.map(|volume| (format!("volume {}", volume.name), self.read_volume(volume)));
        let recorded =
            (!last.error.is_empty()).then(|| ("when it was made".to_owned(), Err(last.error.clone())));
        let mut failures = 0;
        for (what, outcome) in images.chain(volumes).chain(recorded) {
            failures += usize::from(outcome.is_err());
            say(outcome.map_or_else(
                |why| format!("FAILED   {what}: {why}"),
                |backup| format!("ok       {what}: backup {backup}"),
            ));
        }
        for title in protection::unprotected(state, None).into_iter().chain(protection::beyond_stacks(state))
        {
            say(format!("left out {title}"));
        }
        match failures {
            0 => Ok(()),
            count => {
                Err(RecoveryError::Source(format!("the backup is incomplete: {count} of its parts failed")))
            }
        }
    }

    fn repository(&self, location: String, secret_name: &str) -> Result<Repository, String> {
        let value = secret(&self.ca, &self.saved.state, secret_name)
            .ok_or_else(|| format!("there is no secret {secret_name}"))?;
        let mut repository = Repository { location, keys: Keys::parse(&value.data)? };
        if let Some(older) =
            repository.keys.password_with_comment.take().filter(|_| repository.list().is_err())
        {
            repository.keys.password = older;
        }
        Ok(repository)
    }

    fn read_images(&self, id: &str) -> Result<String, String> {
        let policy = self.saved.state.protection().policy.as_ref().ok_or("it names no destination")?;
        self.repository(policy.backup.repository(IMAGES_REPOSITORY), "")?
            .read(id, Stdio::null())
            .map(|_| id.to_owned())
    }

    fn read_volume(&self, volume: &Volume) -> Result<String, String> {
        let backup = protection::backup_of(&self.saved.state, volume).ok_or("it has no backups")?;
        let current = self.repository(backup.repository(&volume.name), &backup.secret)?;
        let outcome = self.read_latest(&current, volume, volume.id);

        // The volume was renamed, and has had no backup since.
        match places::of_volume(&self.saved.state, volume.id).last() {
            Some(place) if outcome.is_err() && volume.backups.last.is_none() => self.read_latest(
                &self.repository(place.repository(), &place.secret)?,
                volume,
                place.volume_id,
            ),
            _ => outcome,
        }
    }

    /// Reads the backup that a restore would take of those with this volume ID.
    fn read_latest(&self, repository: &Repository, volume: &Volume, id: u64) -> Result<String, String> {
        let owner = format!("roadstead-{id}");
        let lineage = recovery::lineage(&self.saved.state);
        let named = if self.options.is_latest { None } else { volume.backups.last.as_ref() };
        let is_meant = |snapshot: &Snapshot| {
            snapshot.hostname == owner
                && lineage.relation(snapshot.lineage(), snapshot.order_ms()) != Relation::Foreign
                && named.is_none_or(|named| named.id == snapshot.short_id)
        };
        let snapshot = repository
            .list()?
            .into_iter()
            .rfind(is_meant)
            .ok_or_else(|| format!("{} lacks its backup", repository.location))?;
        repository.read(&snapshot.short_id, Stdio::null()).map(|_| snapshot.title())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each backup is given as its cluster, its lineage and its time, which is also its ID.
    fn backups(all: &[(&str, u64, u64)]) -> Vec<Snapshot> {
        let snapshot = |&(cluster, lineage, at): &(&str, u64, u64)| Snapshot {
            short_id: format!("{at:04}"),
            time: String::new(),
            hostname: cluster.to_owned(),
            tags: vec![format!("{ORDER_TAG}{at}"), format!("{LINEAGE_TAG}{lineage}")],
        };
        all.iter().map(snapshot).collect()
    }

    /// The ID of the backup, whether volumes get their latest ones, and whether git waits.
    fn chosen(all: &[Snapshot], id: Option<&str>) -> Result<(String, bool, bool), String> {
        choose(all, id)
            .map(|(backup, options)| (backup.short_id.clone(), options.is_latest, options.is_earlier))
    }

    #[test]
    fn the_latest_backup_is_chosen_across_upgrades_and_recoveries() {
        let all = backups(&[("a", UNTAGGED, 20), ("a", 10, 30), ("a", 40, 50)]);

        assert_eq!(chosen(&all, None), Ok(("0050".into(), true, false)));
        assert_eq!(chosen(&all, Some("0050")), Ok(("0050".into(), false, false)));
        assert_eq!(chosen(&all, Some("0030")), Ok(("0030".into(), false, true)));
    }

    #[test]
    fn a_copy_that_began_before_the_last_backup_of_the_original_is_another_cluster() {
        let all = backups(&[("a", 10, 30), ("a", 10, 45), ("a", 40, 50)]);

        assert!(chosen(&all, None).is_err_and(|why| why.contains("0050") && why.contains("0045")));
    }

    #[test]
    fn an_old_manager_that_came_back_for_a_minute_is_forgotten_after_a_week() {
        let all = backups(&[("a", 10, 30), ("a", 10, 45), ("a", 40, 50), ("a", 40, 50 + COPY_PRESENCE_MS)]);

        assert_eq!(chosen(&all, None), Ok((all[3].short_id.clone(), true, false)));
    }

    #[test]
    fn of_two_clusters_that_ran_side_by_side_none_is_chosen_without_its_id() {
        for other in ["a", "b"] {
            let all = backups(&[("a", 10, 30), (other, 40, 50), ("a", 10, 60), (other, 40, 70)]);

            assert!(chosen(&all, None).is_err_and(|why| why.contains("0070") && why.contains("0060")));
            assert_eq!(chosen(&all, Some("0060")), Ok(("0060".into(), true, false)));
            assert_eq!(chosen(&all, Some("0030")), Ok(("0030".into(), false, true)));
        }
    }
}
