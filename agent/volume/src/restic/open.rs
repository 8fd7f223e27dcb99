//! Opens a repository, tells why it cannot be opened, and changes its password.

use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use container_spec::mount::backup::PASSWORD;
use rustix::fs::FsWord;

use super::Repository;
use crate::Error;

/// restic itself tries an unreachable store for many minutes.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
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

impl Repository {
    /// Runs a short command. The inner error is what restic said.
    async fn probe(&self, command: &str) -> Result<Result<(), String>, Error> {
        let running = self.restic()?.arg(command).spawn()?;
        let mut said = running.said();
        let is_final = |said: &String| said.contains("retrying") && verdict(said).is_some();
        tokio::select! {
            ended = running.finish() => if ended.is_ok() { return Ok(Ok(())) },
            Ok(()) = async { said.wait_for(is_final).await.map(drop) } => {}
            () = tokio::time::sleep(OPEN_TIMEOUT) => {}
        }
        Ok(Err(said.borrow().clone()))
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
        if self.location.starts_with('/') && !Path::new(&self.location).exists() {
            return Ok(false);
        }
        let mut others =
            self.keys.password_with_comment.take().into_iter().chain([self.keys.derived_password()]);
        while let Err(said) = self.probe("unlock").await? {
            match verdict(&said) {
                Some(Verdict::Missing) => return Ok(false),
                Some(Verdict::WrongPassword) if let Some(other) = others.next() => self.keys.password = other,
                _ => return Err(self.failure(&said)),
            }
        }
        Ok(true)
    }

    /// As [`Repository::find`], for one that must exist. With `create`, a missing one is created.
    ///
    /// # Errors
    /// Also when it is missing, or would not outlive a restart.
    pub async fn open(mut self, create: bool) -> Result<Self, Error> {
        let location = self.location.clone();
        let is_folder = location.starts_with('/');
        // The cache is beside the volumes.
        if create && is_folder && is_volatile(Path::new(&location)) && !is_volatile(&self.cache) {
            return Err(Error::Refused(format!(
                "backups in {location} would be lost at a restart: it is in memory, or in the agent's own container; \
                 choose a folder on a disk, or S3"
            )));
        }
        match self.find().await? {
            true => {}
            false if create => {
                if is_folder {
                    super::create_private(Path::new(&location))?;
                }
                self.probe("init").await?.map_err(|said| self.failure(&said))?;
            }
            false if is_folder => {
                return Err(Error::Refused(format!(
                    "this node has no folder {location}; backups to a folder stay on the node that made them"
                )));
            }
            false => return Err(Error::Refused(format!("{location} has no backups"))),
        }
        Ok(self)
    }

    /// Lets the password of `new` open it too.
    ///
    /// # Errors
    /// restic's.
    pub async fn add_key(&self, new: &Self) -> Result<(), Error> {
        if new.probe("unlock").await?.is_ok() {
            return Ok(());
        }
        let filled = std::io::pipe()
            .and_then(|(reader, mut writer)| writer.write_all(new.keys.password.as_bytes()).map(|()| reader));
        let password = filled.map_err(Error::host("create a pipe for", &self.cache))?;
        self.restic()?
            .args(["key", "add", "--new-password-file=/dev/stdin"])
            .stdin(password)
            .output()
            .await
            .map(drop)
    }

    /// Removes the key of its password, by means of `new`.
    ///
    /// # Errors
    /// restic's.
    pub async fn remove_key(&self, new: &Self) -> Result<(), Error> {
        let listed = self.restic()?.args(["key", "list", "--json"]).output().await?;
        let keys: Vec<serde_json::Value> = serde_json::from_str(&listed).unwrap_or_default();
        let own = keys.iter().find(|key| key["current"] == true).and_then(|key| key["id"].as_str());
        new.restic()?.args(["key", "remove"]).args(own).output().await.map(drop)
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
