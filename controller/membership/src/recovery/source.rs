//! Reads the backup of a whole cluster from its destination. There is no node yet, so this host runs restic.

use std::process::{Command as Program, Stdio};
use std::time::Duration;

use container_spec::mount::backup::{Keys, ORDER_TAG, PASSWORD, check_repository};
use controller_base::clock::clock;
use controller_ca::Ca;
use controller_ca::backup::{self, Saved};
use controller_core::command::protection::ProtectionChange;
use controller_core::object::volume::Volume;
use controller_core::volume::protection::{self, places};
use controller_core::{Command, apply};
use controller_volumes::protection::{IMAGES_REPOSITORY, STATE_REPOSITORY, seal, secret};
use serde::Deserialize;

use super::RecoveryError;

const MAX_LISTED: usize = 30;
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
    fn order_ms(&self) -> i64 {
        let tagged = self.tags.iter().find_map(|tag| tag.strip_prefix(ORDER_TAG)?.parse().ok());
        tagged.unwrap_or_else(|| self.time.parse::<jiff::Timestamp>().unwrap_or_default().as_millisecond())
    }

    fn title(&self) -> String {
        let time = self.time.parse::<jiff::Timestamp>().unwrap_or_default();
        format!("{} of {time:.0}", self.short_id)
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
    pub(super) is_latest: bool,
    ca: Ca,
    chosen: Snapshot,
    all: Vec<Snapshot>,
}

fn choose<'a>(all: &'a [Snapshot], id: Option<&str>) -> Result<&'a Snapshot, String> {
    let newest = all.last().ok_or("it has no backup of a cluster")?;
    match (id, all.iter().rfind(|other| other.hostname != newest.hostname)) {
        (Some(id), _) => all
            .iter()
            .find(|known| id.starts_with(&known.short_id))
            .ok_or_else(|| format!("it has no backup {id}; its newest is {}", newest.title())),
        (None, Some(other)) => Err(format!(
            "it has backups of several clusters; name one with --backup, such as {} or {}",
            newest.title(),
            other.title()
        )),
        (None, None) => Ok(newest),
    }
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
        let all = repository.list().map_err(RecoveryError::Source)?;
        let chosen = choose(&all, id).map_err(failed)?.clone();
        let file = repository.read(&chosen.short_id, Stdio::piped()).map_err(RecoveryError::Source)?;
        let mut saved = backup::open(&file, old_password.unwrap_or(&keys.password))
            .map_err(|error| failed(format!("backup {}: {error}", chosen.title())))?;
        let ca = Ca::in_memory(&saved.authority)?;
        // The store may have moved, or have other keys by now.
        let found = ProtectionChange::FoundAt { to: destination.to_owned(), secret: seal(&ca, secret)? };
        apply(&mut saved.state, &Command::ChangeProtection { change: Box::new(found), at: clock() });
        Ok(Self { saved, is_latest: id.is_none(), ca, chosen, all })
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
        let covered = state.volumes().filter(|volume| protection::backup_of(state, volume).is_some());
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
        let named = if self.is_latest { None } else { volume.backups.last.as_ref() };
        let is_meant = |snapshot: &Snapshot| {
            snapshot.hostname == owner && named.is_none_or(|named| named.id == snapshot.short_id)
        };
        let snapshot = repository
            .list()?
            .into_iter()
            .rfind(is_meant)
            .ok_or_else(|| format!("{} lacks its backup", repository.location))?;
        repository.read(&snapshot.short_id, Stdio::null()).map(|_| snapshot.title())
    }
}
