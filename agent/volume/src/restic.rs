//! Backups, as plain restic repositories. Each backup holds one directory, `data`, so that its owner and mode are kept.

mod folder;
mod open;
mod size;

use std::io::{PipeReader, PipeWriter};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use container_spec::mount::backup::{INTERIM_TAG, Keys, ORDER_TAG, PASSWORD};
use container_spec::mount::lineage::{LINEAGE_TAG, UNTAGGED};
use data_gate::{Act, Permit};
use disk::{Level, Room};
use serde::Deserialize;
use tokio::io::AsyncReadExt as _;

pub use self::open::Sighting;
use crate::Error;
use crate::rsync::WRITER;
use crate::tool::{RESTIC, Run, Running};

/// Marks a backup of files that were being written. It only makes the next one quick.
const DRAFT: &str = "draft";
/// Marks the backups of a volume that went on from earlier data.
const RESTORED: &str = "restored";
/// Marks the state and the images of a cluster's backup from which something is missing.
const INCOMPLETE: &str = "incomplete";
/// Before the time, in milliseconds, that the backups of several volumes share.
const INSTANT: &str = "instant=";
/// restic's exit code when files have vanished while it read them.
const FILES_VANISHED: i32 = 3;
/// What restic says when another one holds a lock, before it names that one.
const LOCKED: &str = "repository is already locked";
const CANNOT_LOCK: &str = "unable to create lock";
/// So many backups are deleted by one run of restic, whose command line has a limit.
const MAX_DELETED_AT_ONCE: usize = 5000;

/// Whether this host has the program.
pub fn is_installed() -> bool {
    RESTIC.find().is_ok()
}

/// Fails unless the program runs in its sandbox.
pub async fn check_host() -> Result<(), Error> {
    sandbox()?.arg("version").output().await.map(drop)
}

/// restic tells a stale lock by its process ID, so it keeps the host's. `CAP_SYS_ADMIN` is for the extended attributes
/// `trusted.*`; the system calls that it would open stay closed.
fn sandbox() -> Result<Run, Error> {
    Ok(RESTIC.confined(&[&WRITER[..], &["CAP_SYS_ADMIN"]].concat())?.networked().with_host_pids())
}

/// One backup.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Backup {
    /// restic's short ID.
    #[serde(rename = "short_id")]
    pub id: String,
    time: String,
    /// Which volume made it. A repository may also hold backups of an earlier volume of the same name.
    #[serde(rename = "hostname")]
    pub owner: String,
    #[serde(default)]
    tags: Vec<String>,
    #[serde(default)]
    pub summary: Summary,
}

/// What restic records about a backup since version 0.17. It is all zeros for a backup of an older restic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Summary {
    /// The size of all files, before deduplication and compression.
    #[serde(default, rename = "total_bytes_processed")]
    pub size_bytes: u64,
}

impl Backup {
    /// When it was made, in milliseconds since 1970.
    pub fn created_at_ms(&self) -> u64 {
        let time = || u64::try_from(self.time.parse::<jiff::Timestamp>().ok()?.as_millisecond()).ok();
        self.instant_ms().or_else(time).unwrap_or_default()
    }

    /// The time that it shares with backups of other volumes.
    pub fn instant_ms(&self) -> Option<u64> {
        self.number_after(INSTANT)
    }

    /// Sorts backups as they were made, also where a clock was wrong.
    pub fn order_ms(&self) -> u64 {
        self.number_after(ORDER_TAG).unwrap_or_else(|| self.created_at_ms())
    }

    /// Whether its volume went on from earlier data, and did not start empty.
    pub fn is_restored(&self) -> bool {
        self.has_tag(RESTORED)
    }

    /// Whether nothing was known to be missing when it was made.
    pub fn is_complete(&self) -> bool {
        !self.has_tag(INCOMPLETE) && !self.is_interim()
    }

    /// Whether it is of the cluster's state, and only bridges the time until that is saved again.
    pub fn is_interim(&self) -> bool {
        self.has_tag(INTERIM_TAG)
    }

    /// The lineage of the cluster that made it.
    pub fn lineage(&self) -> u64 {
        self.number_after(LINEAGE_TAG).unwrap_or(UNTAGGED)
    }

    fn has_tag(&self, wanted: &str) -> bool {
        self.tags.iter().any(|tag| tag == wanted)
    }

    fn number_after(&self, prefix: &str) -> Option<u64> {
        self.tags.iter().find_map(|tag| tag.strip_prefix(prefix)?.parse().ok())
    }
}

/// What is noted about a new backup.
#[derive(Debug, Clone, Default)]
pub struct NewBackup {
    /// As [`Backup::owner`].
    pub owner: String,
    /// The backup whose unchanged files are not read again.
    pub parent: Option<String>,
    /// It is never listed or restored.
    pub is_draft: bool,
    /// As [`Backup::is_restored`].
    pub is_restored: bool,
    /// The opposite of [`Backup::is_complete`].
    pub is_incomplete: bool,
    /// As [`Backup::is_interim`].
    pub is_interim: bool,
    /// As [`Backup::lineage`].
    pub lineage: u64,
    /// As [`Backup::instant_ms`].
    pub instant_ms: Option<u64>,
    /// The highest [`Backup::order_ms`] of the backups that it follows.
    pub follows_ms: u64,
}

impl NewBackup {
    fn tags(&self, now_ms: u64) -> Vec<String> {
        let mut tags = vec![format!("{ORDER_TAG}{}", now_ms.max(self.follows_ms.saturating_add(1)))];
        for (applies, tag) in [
            (self.is_draft, DRAFT),
            (self.is_restored, RESTORED),
            (self.is_incomplete, INCOMPLETE),
            (self.is_interim, INTERIM_TAG),
        ] {
            if applies {
                tags.push(tag.to_owned());
            }
        }
        if self.lineage != UNTAGGED {
            tags.push(format!("{LINEAGE_TAG}{}", self.lineage));
        }
        if let Some(at) = self.instant_ms {
            tags.push(format!("{INSTANT}{at}"));
        }
        tags
    }

    /// The beginning of restic's command line.
    fn arguments(&self) -> Vec<String> {
        let mut arguments =
            ["backup", "--quiet", "--json", "--host", &self.owner].map(str::to_owned).to_vec();
        arguments.extend(self.tags(agent_base::now_ms()).iter().map(|tag| format!("--tag={tag}")));
        arguments
    }
}

/// A repository, and the keys to it.
#[derive(Debug, Clone)]
pub struct Repository {
    location: String,
    keys: Keys,
    cache: PathBuf,
    is_read_only: bool,
}

fn create_private(directory: &Path) -> Result<(), Error> {
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .map_err(Error::host("create", directory))
}

/// The ID of the new backup, from what `restic backup --json` printed.
fn backup_id(printed: &str) -> String {
    let summary: serde_json::Value =
        serde_json::from_str(printed.lines().last().unwrap_or_default()).unwrap_or_default();
    summary["snapshot_id"].as_str().unwrap_or_default().chars().take(8).collect()
}

/// What `restic snapshots --json` printed, oldest first.
fn parse_list(printed: &str) -> Result<Vec<Backup>, Error> {
    let listed = serde_json::from_str::<Option<Vec<Backup>>>(printed)
        .map_err(|error| Error::Tool { program: "restic", said: error.to_string() })?;

    let mut all = listed.unwrap_or_default();
    all.sort_by_cached_key(Backup::order_ms);
    Ok(all)
}

fn check_permit(permit: Permit, act: Act) -> Result<(), Error> {
    if permit.act() != act {
        return Err(Error::Refused(format!("{permit:?} does not allow {act:?} in a repository")));
    }
    Ok(())
}

impl Repository {
    /// `secret` has the lines `RESTIC_PASSWORD=...` and, for S3, `AWS_ACCESS_KEY_ID=...` and so on.
    pub fn new(location: &str, secret: &[u8], cache: PathBuf) -> Result<Self, Error> {
        let keys = Keys::parse(secret)
            .map_err(|why| Error::Refused(format!("the backup's secret is invalid: {why}")))?;
        Ok(Self { location: location.to_owned(), keys, cache, is_read_only: false })
    }

    /// With `true`, not even a lock is written to it or removed.
    #[must_use]
    pub fn read_only(self, is_read_only: bool) -> Self {
        Self { is_read_only, ..self }
    }

    /// The repository's folder, or its address in S3.
    pub fn location(&self) -> &str {
        &self.location
    }

    /// `None` for S3. The folder may be on a share that hangs, so only [`folder::call`] may touch it.
    fn folder(&self) -> Option<&Path> {
        Some(Path::new(&self.location)).filter(|path| path.is_absolute())
    }

    /// restic takes a cache that it cannot write for a fault of the store, and retries for many minutes.
    fn has_room_for_cache(&self) -> bool {
        create_private(&self.cache).is_ok()
            && !Room::on(&self.cache).is_ok_and(|room| room.is_below(Level::Full))
    }

    /// A command line for [`Repository::start`] or [`Repository::run`].
    fn restic(&self) -> Result<Run, Error> {
        let mut run = sandbox()?.arg("--repo").arg(&self.location);
        run = if self.has_room_for_cache() {
            run.writable(&self.cache, "/.cache").arg("--cache-dir=/.cache")
        } else {
            run.arg("--no-cache")
        };
        if let Some(folder) = self.folder() {
            run =
                if self.is_read_only { run.read_only(folder, folder) } else { run.writable(folder, folder) };
        }

        run.command.envs(&self.keys.store).env(PASSWORD, &self.keys.password);
        Ok(run)
    }

    /// Starts restic. Setting up its sandbox opens the folder.
    async fn start(&self, restic: Run) -> Result<Running, Error> {
        match self.folder() {
            Some(folder) => folder::call(folder, move |_| restic.spawn()).await?,
            None => restic.spawn(),
        }
    }

    /// Runs restic to its end, and returns what it printed. Its exit code may also be one of `tolerated`.
    async fn run(&self, restic: Run, tolerated: &[i32]) -> Result<String, Error> {
        self.finish(self.start(restic).await?, tolerated).await
    }

    async fn finish(&self, mut running: Running, tolerated: &[i32]) -> Result<String, Error> {
        let finished = async move {
            let mut printed = Vec::new();
            let read = running.stdout().read_to_end(&mut printed).await;
            read.map_err(Error::host("read the output of", Path::new("restic")))?;
            running.finish_with(tolerated).await?;
            Ok(String::from_utf8_lossy(&printed).into_owned())
        };

        match self.while_answering(Box::pin(finished)).await? {
            Err(Error::Tool { said, .. }) if said.contains(LOCKED) => Err(self.locked(&said)),
            // restic says this with a stack trace, and without the place.
            Err(error) if error.is_full() && error.to_string().contains(CANNOT_LOCK) => {
                let said = format!("no space left on device that has {}; make room there", self.location);
                Err(Error::Tool { program: "restic", said })
            }
            outcome => outcome,
        }
    }

    /// restic's own advice is `unlock`, which [`Repository::find`] runs each time.
    fn locked(&self, said: &str) -> Error {
        let (_, details) = said.split_once(LOCKED).unwrap_or_default();
        let holder = details.split(';').next().unwrap_or_default().trim();
        Error::Refused(format!(
            "another restic has locked {} ({holder}); try again when it has ended. If it was killed, its lock is \
             removed after 30 minutes",
            self.location
        ))
    }

    /// Does `work`, and gives it up if the repository's folder stops answering. Slow work is not given up.
    pub async fn while_answering<T>(&self, work: impl Future<Output = T>) -> Result<T, Error> {
        let Some(folder) = self.folder() else { return Ok(work.await) };
        tokio::select! {
            done = work => Ok(done),
            error = folder::stops_answering(folder) => Err(error),
        }
    }

    /// Backs up the directory `data` in `parent`, and returns the backup's ID.
    pub async fn back_up(&self, parent: &Path, new: &NewBackup) -> Result<String, Error> {
        // Left to itself, restic may build on the draft of an interrupted backup, which lacks changes that no ctime tells of.
        let base = new.parent.as_ref().map_or("--force".to_owned(), |id| format!("--parent={id}"));
        let restic = self.restic()?.read_only(&parent.join("data"), "/.volume/data").within("/.volume");
        let restic = restic.args(new.arguments()).arg(base).arg("data");

        let tolerated: &[i32] = if new.is_draft { &[FILES_VANISHED] } else { &[] };
        Ok(backup_id(&self.run(restic, tolerated).await?))
    }

    /// Backs up what `write` writes, as the file `data`. If that fails, there is no backup.
    pub async fn back_up_stream<F: Future<Output = Result<(), Error>>>(
        &self,
        new: &NewBackup,
        write: impl FnOnce(PipeWriter) -> F,
    ) -> Result<String, Error> {
        let ends = std::io::pipe().and_then(|(reader, writer)| Ok((reader, writer.try_clone()?, writer)));
        // While this end is open, restic does not take a part for the whole.
        let (reader, held_open, writer) = ends.map_err(Error::host("create a pipe for", &self.cache))?;

        let restic = self.restic()?.args(new.arguments()).args(["--stdin", "--stdin-filename=data"]);
        let running = self.start(restic.stdin(reader)).await?;
        let mut saved = Box::pin(self.finish(running, &[]));
        tokio::select! {
            biased;
            ended = &mut saved => return Ok(backup_id(&ended?)),
            written = write(writer) => written?,
        }

        drop(held_open);
        Ok(backup_id(&saved.await?))
    }

    /// Starts to read a backup of [`Repository::back_up_stream`]. Read it within [`Repository::while_answering`].
    pub async fn read_stream(&self, id: &str) -> Result<(Running, PipeReader), Error> {
        let (reader, writer) = std::io::pipe().map_err(Error::host("create a pipe for", &self.cache))?;
        let restic = self.restic()?.args(["dump", "--quiet", "--no-lock", "--", id, "/data"]);
        Ok((self.start(restic.stdout(writer)).await?, reader))
    }

    async fn list_with_drafts(&self) -> Result<Vec<Backup>, Error> {
        parse_list(&self.run(self.restic()?.args(["snapshots", "--no-lock", "--json"]), &[]).await?)
    }

    /// Its backups, oldest first.
    pub async fn list(&self) -> Result<Vec<Backup>, Error> {
        let mut all = self.list_with_drafts().await?;
        all.retain(|backup| !backup.has_tag(DRAFT));
        Ok(all)
    }

    /// Deletes the drafts of `owner` that `is_own` accepts, and returns all backups of `owner`, oldest first.
    pub async fn drop_drafts(
        &self,
        owner: &str,
        is_own: impl Fn(&Backup) -> bool,
    ) -> Result<Vec<Backup>, Error> {
        let mut all = self.list_with_drafts().await?;
        all.retain(|backup| backup.owner == owner);

        let drafts = all.extract_if(.., |backup| backup.has_tag(DRAFT));
        let own: Vec<String> = drafts.filter(|draft| is_own(draft)).map(|draft| draft.id).collect();
        self.forget(&own).await?;
        Ok(all)
    }

    /// Deletes backups for good. Their space is free after [`Repository::prune`].
    pub async fn delete(&self, permit: Permit, ids: &[String]) -> Result<(), Error> {
        check_permit(permit, Act::Delete)?;
        self.forget(ids).await
    }

    async fn forget(&self, ids: &[String]) -> Result<(), Error> {
        for some in ids.chunks(MAX_DELETED_AT_ONCE) {
            self.run(self.restic()?.args(["forget", "--quiet"]).args(some), &[]).await?;
        }
        Ok(())
    }

    /// Frees the space of data that is in no backup any more.
    pub async fn prune(&self) -> Result<(), Error> {
        self.run(self.restic()?.args(["prune", "--quiet"]), &[]).await.map(drop)
    }

    /// Reads and checks all its data.
    pub async fn verify(&self) -> Result<(), Error> {
        self.check("--read-data").await
    }

    /// Reads and checks one of so many parts of its data. It takes no lock, so a backup or retention that runs meanwhile
    /// may make it fail.
    pub async fn sample(&self, part: u32, parts: u32) -> Result<(), Error> {
        let subset = format!("--read-data-subset={part}/{parts}");
        self.run(self.restic()?.args(["check", "--quiet", "--no-lock", &subset]), &[]).await.map(drop)
    }

    /// As [`Repository::sample`], with the repository to itself.
    pub async fn verify_part(&self, part: u32, parts: u32) -> Result<(), Error> {
        self.check(&format!("--read-data-subset={part}/{parts}")).await
    }

    async fn check(&self, extent: &str) -> Result<(), Error> {
        let mut check = vec!["check", "--quiet", extent];
        if self.is_read_only {
            check.push("--no-lock");
        }

        match self.run(self.restic()?.args(&check), &[]).await {
            // A full store has no room for a lock, and so nothing else can start to write to it either.
            Err(error) if error.is_full() => {
                self.run(self.restic()?.args(check).args(["--no-lock", "--no-cache"]), &[]).await.map(drop)
            }
            outcome => outcome.map(drop),
        }
    }

    /// Restores a backup as the directory `data` in `parent`. An empty `id` means the latest.
    pub async fn restore(&self, id: &str, parent: &Path) -> Result<(), Error> {
        let all = self.list().await?;
        let location = &self.location;
        let mut matching = all.iter().rev().filter(|backup| id.is_empty() || id.starts_with(&backup.id));
        let backup = matching.next().ok_or_else(|| {
            Error::Refused(match all.last() {
                Some(newest) => {
                    format!("{location} has no backup {id}; its newest is {} of {}", newest.id, newest.time)
                }
                None => format!("{location} has no backups"),
            })
        })?;
        // A new, empty volume of the same name has the latest backup too.
        if let Some(other) = matching.find(|other| other.owner != backup.owner && !backup.is_restored()) {
            return Err(Error::Refused(format!(
                "{location} has backups of several volumes; name one, such as {} of {} or {} of {}",
                backup.id, backup.time, other.id, other.time
            )));
        }
        let restore = self.restic()?.args([
            "restore",
            "--quiet",
            "--no-lock",
            &backup.id,
            "--include=/data",
            "--target",
        ]);
        create_private(parent)?;
        let mut restore = restore.writable(parent, "/.volume").arg("/.volume");
        if keeps_holes().await {
            restore = restore.arg("--sparse");
        }

        self.run(restore, &[]).await?;
        crate::tool::sync(parent).await
    }
}

/// Whether this host's restic can restore holes, as it does since 0.15.
pub async fn keeps_holes() -> bool {
    let help = async { RESTIC.command()?.args(["restore", "--help"]).output().await };
    help.await.is_ok_and(|help| help.contains("--sparse"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_sorts_after_one_that_was_made_while_the_clock_was_ahead() {
        let ahead = r#"{"short_id": "ahead", "time": "2030-01-01T00:00:00Z", "hostname": "h"}"#;
        let follows_ms = parse_list(&format!("[{ahead}]")).unwrap()[0].order_ms();

        let tags = NewBackup { follows_ms, is_incomplete: true, ..NewBackup::default() }.tags(1000);
        let next = serde_json::json!({"short_id": "next", "time": "2027-01-01T00:00:00Z", "hostname": "h", "tags": tags});
        let all = parse_list(&format!("[{next}, {ahead}]")).unwrap();

        assert_eq!([&all[0].id, &all[1].id], ["ahead", "next"]);
        assert!(all[1].created_at_ms() < all[0].created_at_ms());
        assert!(all[0].is_complete() && !all[1].is_complete());
    }

    #[tokio::test]
    async fn the_permit_to_create_a_repository_deletes_no_backup() {
        let repository = Repository::new("/nowhere", b"RESTIC_PASSWORD=x", PathBuf::new()).unwrap();
        let permit = data_gate::backups::create_repository(false, &[]).unwrap();
        let error = repository.delete(permit, &["4f0c21ab".to_owned()]).await.unwrap_err();
        assert!(error.to_string().contains("does not allow Delete"), "{error}");
    }
}
