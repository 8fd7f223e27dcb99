//! Backups, as plain restic repositories. Each backup holds one directory, `data`, so that its owner and mode are kept.

mod open;
mod size;

use std::io::{PipeReader, PipeWriter};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use container_spec::mount::backup::{Keys, Retention};
use serde::Deserialize;

use crate::Error;
use crate::rsync::WRITER;
use crate::tool::{RESTIC, Run, Running};

/// Marks a backup of files that were being written. It only makes the next one quick.
const DRAFT: &str = "draft";
/// Marks the backups of a volume that went on from earlier data.
const RESTORED: &str = "restored";
/// Before the time, in milliseconds, that the backups of several volumes share.
const INSTANT: &str = "instant=";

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
        self.tags.iter().find_map(|tag| tag.strip_prefix(INSTANT)?.parse().ok())
    }

    /// Whether its volume went on from earlier data, and did not start empty.
    pub fn is_restored(&self) -> bool {
        self.tags.iter().any(|tag| tag == RESTORED)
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
    /// As [`Backup::instant_ms`].
    pub instant_ms: Option<u64>,
}

/// A repository, and the keys to it.
#[derive(Debug, Clone)]
pub struct Repository {
    location: String,
    keys: Keys,
    cache: PathBuf,
}

fn create_private(directory: &Path) -> Result<(), Error> {
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .map_err(Error::host("create", directory))
}

/// The ID of the backup that a program makes.
async fn backup_id(mut running: Running, tolerated: &[i32]) -> Result<String, Error> {
    let mut printed = String::new();
    let read = tokio::io::AsyncReadExt::read_to_string(&mut running.stdout(), &mut printed).await;
    read.map_err(Error::host("read the output of", Path::new("restic")))?;
    running.finish_with(tolerated).await?;
    let summary: serde_json::Value =
        serde_json::from_str(printed.lines().last().unwrap_or_default()).unwrap_or_default();
    Ok(summary["snapshot_id"].as_str().unwrap_or_default().chars().take(8).collect())
}

impl Repository {
    /// `secret` has the lines `RESTIC_PASSWORD=...` and, for S3, `AWS_ACCESS_KEY_ID=...` and so on.
    pub fn new(location: &str, secret: &[u8], cache: PathBuf) -> Result<Self, Error> {
        let keys = Keys::parse(secret)
            .map_err(|why| Error::Refused(format!("the backup's secret is invalid: {why}")))?;
        Ok(Self { location: location.to_owned(), keys, cache })
    }

    fn restic(&self) -> Result<Run, Error> {
        let mut run = sandbox()?.arg("--repo").arg(&self.location);
        // On a full disk there may be no room for it.
        run = match create_private(&self.cache) {
            Ok(()) => run.writable(&self.cache, "/.cache").arg("--cache-dir=/.cache"),
            Err(_) => run.arg("--no-cache"),
        };
        let folder = Path::new(&self.location);
        if folder.is_absolute() && folder.exists() {
            run = run.writable(folder, folder);
        }
        run.command.envs(&self.keys.store).env(container_spec::mount::backup::PASSWORD, &self.keys.password);
        Ok(run)
    }

    /// Backs up the directory `data` in `parent`, and answers the backup's ID.
    ///
    /// # Errors
    /// restic's.
    pub async fn back_up(&self, parent: &Path, new: &NewBackup) -> Result<String, Error> {
        let restic = self
            .restic()?
            .read_only(&parent.join("data"), "/.volume/data")
            .within("/.volume")
            .args(["backup", "--quiet", "--json", "--host", &new.owner]);

        // Left to itself, restic may build on the draft of an interrupted backup, which lacks changes that no ctime tells of.
        let restic =
            restic.arg(new.parent.as_ref().map_or("--force".to_owned(), |id| format!("--parent={id}")));
        let tags = [
            new.is_draft.then(|| DRAFT.to_owned()),
            new.is_restored.then(|| RESTORED.to_owned()),
            new.instant_ms.map(|at| format!("{INSTANT}{at}")),
        ];
        let running =
            restic.args(tags.iter().flatten().map(|tag| format!("--tag={tag}"))).arg("data").spawn()?;
        // 3: files vanished meanwhile.
        backup_id(running, if new.is_draft { &[3] } else { &[] }).await
    }

    /// Backs up what `write` writes, as the file `data`. If that fails, there is no backup.
    ///
    /// # Errors
    /// restic's, or that of `write`.
    pub async fn back_up_stream<F: Future<Output = Result<(), Error>>>(
        &self,
        owner: &str,
        write: impl FnOnce(PipeWriter) -> F,
    ) -> Result<String, Error> {
        let ends = std::io::pipe().and_then(|(reader, writer)| Ok((reader, writer.try_clone()?, writer)));
        // While this end is open, restic does not take a part for the whole.
        let (reader, held_open, writer) = ends.map_err(Error::host("create a pipe for", &self.cache))?;
        let restic = self.restic()?.args([
            "backup",
            "--quiet",
            "--json",
            "--stdin",
            "--stdin-filename=data",
            "--host",
            owner,
        ]);
        let mut saved = std::pin::pin!(backup_id(restic.stdin(reader).spawn()?, &[]));
        tokio::select! {
            biased;
            failed = &mut saved => return failed,
            written = write(writer) => written?,
        }
        drop(held_open);
        saved.await
    }

    /// Starts to read a backup of [`Repository::back_up_stream`].
    pub fn read_stream(&self, id: &str) -> Result<(Running, PipeReader), Error> {
        let (reader, writer) = std::io::pipe().map_err(Error::host("create a pipe for", &self.cache))?;
        Ok((
            self.restic()?
                .args(["dump", "--quiet", "--no-lock", "--", id, "/data"])
                .stdout(writer)
                .spawn()?,
            reader,
        ))
    }

    async fn all(&self) -> Result<Vec<Backup>, Error> {
        let printed = self.restic()?.args(["snapshots", "--no-lock", "--json"]).output().await?;
        let listed = serde_json::from_str::<Option<Vec<Backup>>>(&printed);
        let mut all = listed
            .map_err(|error| Error::Tool { program: "restic", said: error.to_string() })?
            .unwrap_or_default();
        all.sort_by_key(Backup::created_at_ms);
        Ok(all)
    }

    /// Its backups, oldest first.
    ///
    /// # Errors
    /// restic's.
    pub async fn list(&self) -> Result<Vec<Backup>, Error> {
        Ok(self
            .all()
            .await?
            .into_iter()
            .filter(|backup| !backup.tags.iter().any(|tag| tag == DRAFT))
            .collect())
    }

    /// Deletes the drafts of `owner`, and those of its backups that are not to be kept. Others' backups always stay.
    ///
    /// # Errors
    /// restic's.
    pub async fn forget(&self, owner: &str, keep: Option<Retention>) -> Result<(), Error> {
        let is_draft = |backup: &Backup| backup.owner == owner && backup.tags.iter().any(|tag| tag == DRAFT);
        let drafts: Vec<String> =
            self.all().await?.into_iter().filter(is_draft).map(|backup| backup.id).collect();
        if !drafts.is_empty() {
            self.restic()?.args(["forget", "--quiet"]).args(drafts).output().await?;
        }
        let policy = match keep {
            Some(Retention::Last(count)) => format!("--keep-last={count}"),
            Some(Retention::Hours(hours)) => format!("--keep-within={hours}h"),
            None => return Ok(()),
        };
        let forget =
            self.restic()?.args(["forget", "--quiet", "--prune", "--group-by=host", "--host", owner]);
        forget.arg(policy).output().await.map(drop)
    }

    /// Reads and checks all its data.
    pub async fn verify(&self) -> Result<(), Error> {
        self.restic()?.args(["check", "--quiet", "--read-data"]).output().await.map(drop)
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
        restore
            .writable(parent, "/.volume")
            .arg("/.volume")
            .args(keeps_holes().await.then_some("--sparse"))
            .output()
            .await?;
        crate::tool::sync(parent).await
    }
}

/// Whether this host's restic can restore holes, as it does since 0.15.
pub async fn keeps_holes() -> bool {
    let help = async { RESTIC.command()?.args(["restore", "--help"]).output().await };
    help.await.is_ok_and(|help| help.contains("--sparse"))
}
