//! Opens or creates a repository, tells why it cannot be opened, and changes its password.

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use container_spec::mount::backup::PASSWORD;
use data_gate::{Act, Permit};
use rustix::fs::FsWord;
use tokio::io::AsyncReadExt as _;

use super::{Repository, check_permit, create_private, folder};
use crate::Error;

/// restic itself tries an unreachable store for many minutes.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
const READ_CONFIG: [&str; 4] = ["cat", "config", "--no-lock", "--quiet"];
const TMPFS_MAGIC: FsWord = 0x0102_1994;
const OVERLAYFS_MAGIC: FsWord = 0x794c_7630;

/// An answer that does not change when restic asks again, as it does since 0.17.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    WrongPassword,
    Denied,
    Missing,
}

fn verdict(said: &str) -> Option<Verdict> {
    let said = said.to_ascii_lowercase();
    let table = [
        ("wrong password", Verdict::WrongPassword),
        ("signature", Verdict::Denied),
        ("access key", Verdict::Denied),
        ("access denied", Verdict::Denied),
        ("forbidden", Verdict::Denied),
        ("does not exist", Verdict::Missing),
        ("no such file", Verdict::Missing),
    ];
    table.into_iter().find_map(|(words, verdict)| said.contains(words).then_some(verdict))
}

/// Whether a path is, or would be created, on a tmpfs or in the writable layer of a container.
fn is_volatile(path: &Path) -> bool {
    let found = path.ancestors().find_map(|path| rustix::fs::statfs(path).ok());
    found.is_some_and(|found| [TMPFS_MAGIC, OVERLAYFS_MAGIC].contains(&found.f_type))
}

/// The ID in what `restic cat config` printed.
fn parse_id(printed: &str) -> Result<String, Error> {
    let config: serde_json::Value = serde_json::from_str(printed).unwrap_or_default();
    match config["id"].as_str() {
        Some(id) => Ok(id.to_owned()),
        None => Err(Error::Tool { program: "restic", said: "the repository's config has no ID".to_owned() }),
    }
}

/// What is in the place of a repository that may have another password or other keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sighting {
    /// A repository with this ID.
    Opened(String),
    /// A repository with another password.
    Locked,
    /// The store does not tell with these keys.
    Denied,
    /// No repository.
    Missing,
}

impl Repository {
    /// Runs a short command, and returns what it printed. The inner error is what restic said.
    async fn probe(&self, arguments: &[&str]) -> Result<Result<String, String>, Error> {
        let mut running = self.start(self.restic()?.args(arguments)).await?;
        let mut said = running.said();
        let is_final = |said: &String| said.contains("retrying") && verdict(said).is_some();
        let succeeded = async move {
            let mut printed = String::new();
            running.stdout().read_to_string(&mut printed).await.ok()?;
            running.finish().await.ok()?;
            Some(printed)
        };

        let printed = tokio::select! {
            printed = succeeded => printed,
            Ok(()) = async { said.wait_for(is_final).await.map(drop) } => None,
            () = tokio::time::sleep(OPEN_TIMEOUT) => None,
        };
        Ok(printed.ok_or_else(|| said.borrow().clone()))
    }

    /// As [`Repository::probe`], with each reading of the secret's password until one opens the repository.
    async fn probe_passwords(&mut self, arguments: &[&str]) -> Result<Result<String, String>, Error> {
        let others = self.keys.password_with_comment.take().into_iter().chain([self.keys.derived_password()]);

        let mut outcome = self.probe(arguments).await?;
        for other in others {
            if !outcome.as_ref().is_err_and(|said| verdict(said) == Some(Verdict::WrongPassword)) {
                break;
            }
            self.keys.password = other;
            outcome = self.probe(arguments).await?;
        }
        Ok(outcome)
    }

    async fn lacks_folder(&self) -> Result<bool, Error> {
        let Some(folder) = self.folder() else { return Ok(false) };
        let exists = folder::call(folder, Path::try_exists).await?;
        Ok(!exists.map_err(Error::host("examine", folder))?)
    }

    fn failure(&self, said: &str) -> Error {
        let location = &self.location;
        match verdict(said) {
            Some(Verdict::WrongPassword) => Error::Refused(format!(
                "wrong password for {location}: check {PASSWORD} in the backup's secret"
            )),
            Some(_) => Error::Refused(format!("{location} refuses the keys in the backup's secret: {said}")),
            None if said.is_empty() => Error::Interrupted(format!(
                "{location} does not answer; check its address and the node's network"
            )),
            None => Error::Interrupted(format!("cannot reach {location}: {said}")),
        }
    }

    /// Checks store and password, removes the locks of programs that have died, and answers whether it exists.
    ///
    /// # Errors
    /// [`Error::Interrupted`] when the store cannot be reached; [`Error::Refused`] when a key or the password is wrong.
    pub async fn find(&mut self) -> Result<bool, Error> {
        if self.lacks_folder().await? {
            return Ok(false);
        }
        let arguments: &[&str] = if self.is_read_only { &READ_CONFIG } else { &["unlock"] };
        match self.probe_passwords(arguments).await? {
            Ok(_) => Ok(true),
            Err(said) if verdict(&said) == Some(Verdict::Missing) => Ok(false),
            Err(said) => Err(self.failure(&said)),
        }
    }

    /// As [`Repository::find`], for one that must exist.
    pub async fn open(mut self) -> Result<Self, Error> {
        if self.find().await? {
            return Ok(self);
        }

        let location = &self.location;
        if self.folder().is_some() {
            return Err(Error::Refused(format!(
                "this node has no backups in {location}; mount that folder if it is a share, or use the node that made them"
            )));
        }
        Err(Error::Refused(format!("{location} has no backups")))
    }

    /// restic's ID of a repository that was found. A copy of its files has the same one.
    pub async fn id(&self) -> Result<String, Error> {
        parse_id(&self.probe(&READ_CONFIG).await?.map_err(|said| self.failure(&said))?)
    }

    /// Looks for another repository with the keys of this one, and changes nothing there.
    pub async fn look_at(&self, location: &str) -> Result<Sighting, Error> {
        let mut other = Self { location: location.to_owned(), ..self.clone() };
        if other.lacks_folder().await? {
            return Ok(Sighting::Missing);
        }

        match other.probe_passwords(&READ_CONFIG).await? {
            Ok(printed) => Ok(Sighting::Opened(parse_id(&printed)?)),
            Err(said) => match verdict(&said) {
                Some(Verdict::WrongPassword) => Ok(Sighting::Locked),
                Some(Verdict::Denied) => Ok(Sighting::Denied),
                Some(Verdict::Missing) => Ok(Sighting::Missing),
                None => Err(self.failure(&said)),
            },
        }
    }

    /// Fails if backups in it would not outlive a restart.
    pub async fn check_durable(&self) -> Result<(), Error> {
        let Some(folder) = self.folder() else { return Ok(()) };

        // The cache is beside the volumes.
        if folder::call(folder, is_volatile).await? && !is_volatile(&self.cache) {
            return Err(Error::Refused(format!(
                "backups in {} would be lost at a restart: it is in memory, or in the agent's own container; \
                 choose a folder on a disk, or S3",
                self.location
            )));
        }
        Ok(())
    }

    /// Whether the repository is a folder on the same file system as `dir`.
    pub async fn is_on_disk_of(&self, dir: &Path) -> Result<bool, Error> {
        let Some(folder) = self.folder() else { return Ok(false) };

        let device_of = |path: &Path| path.metadata().ok().map(|found| found.dev());
        let device = folder::call(folder, device_of).await?;
        Ok(device.is_some() && device == device_of(dir))
    }

    /// Creates the repository, empty.
    pub async fn create(&self, permit: Permit) -> Result<(), Error> {
        check_permit(permit, Act::StartEmpty)?;

        if let Some(folder) = self.folder() {
            folder::call(folder, create_private).await??;
        }
        self.probe(&["init"]).await?.map(drop).map_err(|said| self.failure(&said))
    }

    /// Whether it refuses its own password, and takes that of `new`.
    pub async fn opens_only_with(&self, new: &Self) -> bool {
        matches!(self.look_at(&self.location).await, Ok(Sighting::Locked))
            && matches!(new.look_at(&self.location).await, Ok(Sighting::Opened(_)))
    }

    /// Lets the password of `new` open it too.
    ///
    /// # Errors
    /// restic's.
    pub async fn add_key(&self, new: &Self) -> Result<(), Error> {
        if new.probe(&["unlock"]).await?.is_ok() {
            return Ok(());
        }
        let filled = std::io::pipe()
            .and_then(|(reader, mut writer)| writer.write_all(new.keys.password.as_bytes()).map(|()| reader));
        let password = filled.map_err(Error::host("create a pipe for", &self.cache))?;
        let add = self.restic()?.args(["key", "add", "--new-password-file=/dev/stdin"]);
        self.run(add.stdin(password), &[]).await.map(drop)
    }

    /// Removes the key of its password, by means of `new`.
    ///
    /// # Errors
    /// restic's.
    pub async fn remove_key(&self, new: &Self) -> Result<(), Error> {
        let listed = self.run(self.restic()?.args(["key", "list", "--json"]), &[]).await?;
        let keys: Vec<serde_json::Value> = serde_json::from_str(&listed).unwrap_or_default();
        let own = keys.iter().find(|key| key["current"] == true).and_then(|key| key["id"].as_str());
        new.run(new.restic()?.args(["key", "remove"]).args(own), &[]).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_key_and_a_missing_bucket_are_no_faults_of_the_network() {
        for (said, expected) in [
            ("returned error, retrying after 2s: the signature does not match", Some(Verdict::Denied)),
            ("The Access Key Id you provided does not exist", Some(Verdict::Denied)),
            (
                "returned error, retrying after 1s: The specified bucket does not exist",
                Some(Verdict::Missing),
            ),
            ("dial tcp 192.0.2.1:443: connect: connection refused", None),
        ] {
            assert_eq!(verdict(said), expected, "{said}");
        }
    }
}
