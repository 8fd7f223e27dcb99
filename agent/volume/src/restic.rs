//! Backups, as plain restic repositories. Each backup holds one directory, `data`, so that its owner and mode are kept.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::FsWord;
use serde::Deserialize;

use crate::Error;
use crate::tool::{BWRAP, RESTIC, Run, SETPRIV};

const PASSWORD: &str = "RESTIC_PASSWORD";
/// What else a secret may set. Other variables of restic's would run programs or read files of the host.
const VARIABLES: [&str; 4] =
    ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_DEFAULT_REGION"];
/// restic itself tries an unreachable store for many minutes.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// Marks a backup of files that were being written. It only makes the next one quick.
const DRAFT: &str = "draft";
const TMPFS_MAGIC: FsWord = 0x0102_1994;
const OVERLAYFS_MAGIC: FsWord = 0x794c_7630;

/// Fails unless this host has the programs.
///
/// # Errors
/// What it lacks.
pub fn check_host() -> Result<(), Error> {
    [RESTIC, BWRAP, SETPRIV].iter().try_for_each(|tool| tool.find().map(drop))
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
}

impl Backup {
    /// When it was made, in milliseconds since 1970.
    pub fn created_at_ms(&self) -> u64 {
        let time = self.time.parse::<jiff::Timestamp>().ok();
        time.and_then(|time| u64::try_from(time.as_millisecond()).ok()).unwrap_or_default()
    }
}

/// Which backups stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// The newest so many.
    Last(u32),
    /// Those that are at most so many hours older than the newest.
    Hours(u32),
}

/// A repository, and the keys to it.
#[derive(Clone)]
pub struct Repository {
    location: String,
    variables: BTreeMap<String, String>,
    cache: PathBuf,
}

impl fmt::Debug for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Repository({})", self.location)
    }
}

/// Reads lines of `NAME=value`, as a shell or an env file has them. Errors never show a value.
fn variables(secret: &[u8]) -> Result<BTreeMap<String, String>, String> {
    let text = std::str::from_utf8(secret).map_err(|_| "it is not text".to_owned())?;
    let mut variables = BTreeMap::new();
    for (index, line) in text.trim_start_matches('\u{feff}').lines().map(str::trim).enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let known = line
            .trim_start_matches("export ")
            .split_once('=')
            .map(|(name, value)| (name.trim(), value.trim()));
        let Some((name, value)) = known.filter(|(name, _)| *name == PASSWORD || VARIABLES.contains(name))
        else {
            return Err(format!(
                "line {} does not set {PASSWORD} or one of {}",
                index + 1,
                VARIABLES.join(", ")
            ));
        };
        let unquoted = ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote));
        variables.insert(name.to_owned(), unquoted.unwrap_or(value).to_owned());
    }
    match variables.get(PASSWORD) {
        Some(password) if !password.is_empty() => Ok(variables),
        _ => Err(format!("it has no line {PASSWORD}=...")),
    }
}

/// Whether a path is, or would be created, on a tmpfs or in the writable layer of a container.
fn is_volatile(path: &Path) -> bool {
    let found = path.ancestors().find_map(|path| rustix::fs::statfs(path).ok());
    found.is_some_and(|found| [TMPFS_MAGIC, OVERLAYFS_MAGIC].contains(&found.f_type))
}

impl Repository {
    /// `secret` has the lines `RESTIC_PASSWORD=...` and, for S3, `AWS_ACCESS_KEY_ID=...` and so on.
    ///
    /// # Errors
    /// When it has other lines.
    pub fn new(location: &str, secret: &[u8], cache: PathBuf) -> Result<Self, Error> {
        let variables = variables(secret)
            .map_err(|why| Error::Refused(format!("the backup's secret is invalid: {why}")))?;
        Ok(Self { location: location.to_owned(), variables, cache })
    }

    fn restic(&self) -> Result<Run, Error> {
        let mut run =
            RESTIC.supervised()?.arg("--repo").arg(&self.location).arg("--cache-dir").arg(&self.cache);
        run.command.envs(&self.variables);
        for name in ["HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"] {
            run.command.envs(std::env::var_os(name).map(|value| (name, value)));
        }
        Ok(run)
    }

    fn check_folder(&self, is_for_writing: bool) -> Result<(), Error> {
        let location = &self.location;
        let folder = Path::new(location);
        // The cache is beside the volumes.
        if is_for_writing && is_volatile(folder) && !is_volatile(&self.cache) {
            return Err(Error::Refused(format!(
                "backups in {location} would be lost at a restart: it is in memory, or in the agent's own container; \
                 choose a folder on a disk, or S3"
            )));
        }
        if !is_for_writing && !folder.exists() {
            return Err(Error::Refused(format!(
                "this node has no folder {location}; backups to a folder stay on the node that made them"
            )));
        }
        Ok(())
    }

    /// Checks store and password, and removes the locks of programs that have died. With `create`, a missing repository is
    /// created.
    ///
    /// # Errors
    /// When the store cannot be reached, or the password is wrong.
    pub async fn open(&self, create: bool) -> Result<(), Error> {
        let location = &self.location;
        if location.starts_with('/') {
            self.check_folder(create)?;
        }
        let opened = tokio::time::timeout(OPEN_TIMEOUT, async {
            match self.restic()?.arg("unlock").output().await {
                Err(Error::Tool { said, .. }) if said.contains("wrong password") => Err(Error::Refused(
                    format!("wrong password for {location}: check {PASSWORD} in the backup's secret"),
                )),
                // Creating one never overwrites one.
                Err(Error::Tool { .. }) if create => self.restic()?.arg("init").output().await,
                other => other,
            }
        });
        let silent = || {
            Error::Refused(format!("{location} does not answer; check its address and the node's network"))
        };
        opened.await.map_err(|_| silent())?.map(drop)
    }

    /// Backs up the directory `data` in `parent`, and answers the backup's ID. A draft is never listed or restored.
    ///
    /// # Errors
    /// restic's.
    pub async fn back_up(&self, owner: &str, parent: &Path, is_draft: bool) -> Result<String, Error> {
        let mut restic = self.restic()?.args(["backup", "--quiet", "--json", "--host", owner]);
        restic.command.current_dir(parent);
        let mut running =
            restic.args(is_draft.then_some(["--tag", DRAFT]).into_iter().flatten()).arg("data").spawn()?;
        let mut printed = String::new();
        let read = tokio::io::AsyncReadExt::read_to_string(&mut running.stdout(), &mut printed).await;
        read.map_err(Error::host("back up", parent))?;
        // 3: files vanished meanwhile.
        running.finish_with(if is_draft { &[3] } else { &[] }).await?;
        let summary: serde_json::Value =
            serde_json::from_str(printed.lines().last().unwrap_or_default()).unwrap_or_default();
        Ok(summary["snapshot_id"].as_str().unwrap_or_default().chars().take(8).collect())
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
    pub async fn forget(&self, owner: &str, keep: Option<Keep>) -> Result<(), Error> {
        let is_draft = |backup: &Backup| backup.owner == owner && backup.tags.iter().any(|tag| tag == DRAFT);
        let drafts: Vec<String> =
            self.all().await?.into_iter().filter(is_draft).map(|backup| backup.id).collect();
        if !drafts.is_empty() {
            self.restic()?.args(["forget", "--quiet"]).args(drafts).output().await?;
        }
        let policy = match keep {
            Some(Keep::Last(count)) => format!("--keep-last={count}"),
            Some(Keep::Hours(hours)) => format!("--keep-within={hours}h"),
            None => return Ok(()),
        };
        let forget =
            self.restic()?.args(["forget", "--quiet", "--prune", "--group-by=host", "--host", owner]);
        forget.arg(policy).output().await.map(drop)
    }

    /// Reads and checks all its data.
    ///
    /// # Errors
    /// What is damaged.
    pub async fn verify(&self) -> Result<(), Error> {
        self.restic()?.args(["check", "--quiet", "--read-data"]).output().await.map(drop)
    }

    /// Restores a backup as the directory `data` in `parent`. An empty `id` means the latest.
    ///
    /// # Errors
    /// When there is no such backup, or it is unclear which one is meant.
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
        if let Some(other) = matching.find(|other| other.owner != backup.owner) {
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
        restore.arg(parent).output().await?;
        crate::tool::sync(parent).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_sets_only_the_password_and_the_keys_of_the_store() {
        let read = variables(
            b"\xef\xbb\xbf# keys\r\nexport RESTIC_PASSWORD=\"a=b\"\r\n\r\nAWS_ACCESS_KEY_ID = id\r\n",
        )
        .unwrap();
        assert_eq!((read[PASSWORD].as_str(), read["AWS_ACCESS_KEY_ID"].as_str()), ("a=b", "id"));
        for bad in ["sesame", "AWS_ACCESS_KEY_ID=sesame", "RESTIC_PASSWORD=x\nRESTIC_PASSWORD_COMMAND=sesame"]
        {
            assert!(variables(bad.as_bytes()).is_err_and(|said| !said.contains("sesame")), "{bad}");
        }
    }
}
