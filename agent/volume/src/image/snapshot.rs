//! The snapshots of an image: taking, sending, receiving and promoting them. The image is mounted for all of it.

use std::ffi::OsString;
use std::fs::{self, File};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt, BufReader};

use super::Image;
use crate::Error;
use crate::tool::{self, BTRFS, Running};

/// About what one command of a stream takes, without its data.
const COMMAND_BYTES: u64 = 64;

impl Image {
    pub(super) fn snapshots_dir(&self) -> PathBuf {
        self.root().join("snapshots")
    }

    /// Where a snapshot is.
    pub fn snapshot_path(&self, name: &str) -> PathBuf {
        self.snapshots_dir().join(name)
    }

    /// Exists until a received snapshot is synced. `btrfs receive` commits the read-only flag before the files' data, so
    /// after a power cut a damaged snapshot would look complete. That commit includes this file.
    fn unsynced_marker(&self, name: &str) -> PathBuf {
        self.root().join(format!("unsynced-{name}"))
    }

    /// The names of its complete snapshots, in the order of their names. One whose stream was cut off is still writable.
    pub async fn snapshots(&self) -> Result<Vec<String>, Error> {
        let mut names = self.read_only_snapshots().await?;
        names.retain(|name| matches!(self.unsynced_marker(name).try_exists(), Ok(false)));
        Ok(names)
    }

    async fn read_only_snapshots(&self) -> Result<Vec<String>, Error> {
        let listed = BTRFS.command()?.args(["subvolume", "list", "-r"]).arg(self.root()).output().await?;
        let names = listed.lines().filter_map(|line| line.split_once(" top level 5 path snapshots/"));
        let mut names: Vec<String> = names.map(|(_, name)| name.to_owned()).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Fails if the live data has a subvolume inside it: a snapshot would leave that out, and `btrfs send` not say so.
    ///
    /// # Errors
    /// Names it.
    pub async fn check_nested(&self) -> Result<(), Error> {
        let listed = BTRFS.command()?.args(["subvolume", "list", "-o"]).arg(self.live()).output().await?;
        match listed.lines().next().and_then(|line| line.split_once(" path data/")) {
            None => Ok(()),
            Some((_, path)) => Err(Error::Refused(format!(
                "{path:?} in the volume is a btrfs subvolume, which snapshots leave out; replace it by a directory"
            ))),
        }
    }

    /// Takes a snapshot of the live data.
    ///
    /// # Errors
    /// As [`Image::check_nested`], or when btrfs fails.
    pub async fn snapshot(&self, name: &str) -> Result<(), Error> {
        self.snapshot_to(&self.snapshot_path(name)).await
    }

    /// As [`Image::snapshot`], at any path of the image.
    ///
    /// # Errors
    /// As [`Image::snapshot`].
    pub async fn snapshot_to(&self, path: &Path) -> Result<(), Error> {
        self.check_nested().await?;
        self.clone_subvolume(&["-r"], &self.live(), path).await
    }

    async fn clone_subvolume(&self, flags: &[&str], from: &Path, to: &Path) -> Result<(), Error> {
        let run = async || {
            BTRFS.command()?.args(["subvolume", "snapshot"]).args(flags).arg(from).arg(to).output().await
        };
        match run().await {
            Err(error) if error.is_full() => {
                self.use_reserve().await?;
                run().await.map(drop)
            }
            other => other.map(drop),
        }
    }

    /// Replaces the live data by a writable clone of a snapshot, durably.
    #[expect(clippy::disallowed_methods, reason = "it is itself disallowed")]
    pub async fn promote(&self, name: &str) -> Result<(), Error> {
        if !self.snapshots().await?.iter().any(|known| known == name) {
            return Err(Error::Refused(format!("this node's copy has no complete snapshot {name}")));
        }
        self.delete_live().await?;
        // The call commits its transaction.
        self.clone_subvolume(&[], &self.snapshot_path(name), &self.live()).await
    }

    /// Deletes the live data, if there is any.
    pub async fn delete_live(&self) -> Result<(), Error> {
        self.delete_existing(&[self.live()]).await
    }

    /// Deletes temporary subvolumes that [`Image::snapshot_to`] has made. It refuses the live data and real snapshots.
    pub async fn delete_subvolumes(&self, paths: &[PathBuf]) -> Result<(), Error> {
        for path in paths {
            if path.starts_with(self.live()) || path.starts_with(self.snapshots_dir()) {
                return Err(Error::Refused(format!("{} is not a temporary snapshot", path.display())));
            }
        }
        self.delete_existing(paths).await
    }

    async fn delete_existing(&self, paths: &[PathBuf]) -> Result<(), Error> {
        let found: Vec<&PathBuf> = paths.iter().filter(|path| path.exists()).collect();
        if found.is_empty() {
            return Ok(());
        }

        match BTRFS.command()?.args(["subvolume", "delete"]).args(found).output().await {
            Err(Error::Tool { said, .. }) if said.contains("send may be in progress") => {
                Err(Error::Interrupted(
                    "another node is fetching that snapshot; try again when it is done".to_owned(),
                ))
            }
            outcome => outcome.map(drop),
        }
    }

    /// Deletes all snapshots but those to be kept, and all that are not complete.
    #[expect(clippy::disallowed_methods, reason = "it is itself disallowed")]
    pub async fn prune(&self, keep: impl Fn(&str) -> bool) -> Result<(), Error> {
        let mut kept = self.snapshots().await?;
        kept.retain(|name| keep(name));
        let dir = self.snapshots_dir();
        let entries = fs::read_dir(&dir).map_err(Error::host("list", &dir))?.flatten();
        let surplus = entries.filter(|entry| !kept.iter().any(|name| entry.file_name() == name.as_str()));
        let names: Vec<String> = surplus.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        self.delete_snapshots(&names).await
    }

    /// Deletes those of these snapshots that exist.
    pub async fn delete_snapshots(&self, names: &[String]) -> Result<(), Error> {
        self.delete_existing(&names.iter().map(|name| self.snapshot_path(name)).collect::<Vec<_>>()).await?;
        for name in names {
            // Most have none.
            let _ = fs::remove_file(self.unsynced_marker(name));
        }
        Ok(())
    }

    /// Waits until the space of deleted subvolumes is free again.
    pub async fn reclaim(&self) -> Result<(), Error> {
        // The first wakes the thread that frees it.
        BTRFS.command()?.args(["filesystem", "sync"]).arg(self.root()).output().await?;
        BTRFS.command()?.args(["subvolume", "sync"]).arg(self.root()).output().await?;
        tool::sync(&self.root()).await
    }

    fn send_arguments(&self, name: &str, parent: Option<&str>) -> Vec<OsString> {
        let parent = parent.into_iter().flat_map(|parent| ["-p".into(), self.snapshot_path(parent).into()]);
        parent.chain([self.snapshot_path(name).into()]).collect()
    }

    /// Starts to write a snapshot as a stream, or its difference from `parent`.
    pub fn send(&self, name: &str, parent: Option<&str>) -> Result<Running, Error> {
        BTRFS.command()?.args(["--quiet", "send"]).args(self.send_arguments(name, parent)).spawn()
    }

    /// About how long that stream would be, in bytes; 0 if nothing has changed.
    pub async fn difference(&self, name: &str, parent: Option<&str>) -> Result<u64, Error> {
        let (reader, writer) = std::io::pipe().map_err(Error::host("create a pipe for", &self.dir))?;
        // `send` dies of SIGPIPE if the reader has left right after the last command.
        let _open = reader.try_clone().map_err(Error::host("create a pipe for", &self.dir))?;
        let send = BTRFS.command()?.args(["--quiet", "send", "--no-data"]);
        let send = send.args(self.send_arguments(name, parent)).stdout(writer).spawn()?;
        let mut dump = BTRFS.command()?.args(["receive", "--dump"]).stdin(reader).spawn()?;
        let mut lines = BufReader::new(dump.stdout()).split(b'\n');
        let mut bytes = 0_u64;
        while let Some(line) =
            lines.next_segment().await.map_err(Error::host("compare snapshots in", &self.dir))?
        {
            bytes = bytes.saturating_add(command_bytes(&String::from_utf8_lossy(&line)));
        }
        tokio::try_join!(biased; send.finish(), dump.finish())?;
        Ok(bytes)
    }

    /// Creates the snapshot `name` from a file with its stream, durably.
    pub async fn receive(&self, name: &str, stream: &Path) -> Result<(), Error> {
        let open = || File::open(stream).map_err(Error::host("open", stream));
        match self.receive_from(name, open()?.into()).await {
            Err(error) if error.is_full() => {
                self.use_reserve().await?;
                self.reclaim().await?;
                self.receive_from(name, open()?.into()).await
            }
            other => other,
        }
    }

    /// As [`Image::receive`], from a stream that can be read only once. It does not make room in a full image.
    ///
    /// # Errors
    /// As [`Image::receive`].
    #[expect(
        clippy::disallowed_methods,
        reason = "it deletes only what has arrived of the snapshot that it receives"
    )]
    pub async fn receive_from(&self, name: &str, stream: OwnedFd) -> Result<(), Error> {
        let partial = [name.to_owned()];
        self.delete_snapshots(&partial).await?;
        let marker = self.unsynced_marker(name);
        fs::write(&marker, "").map_err(Error::host("create", &marker))?;
        // The stream names paths, and comes from another node.
        let receive = BTRFS.supervised()?.args(["--quiet", "receive", "--chroot"]).arg(self.snapshots_dir());
        let received = receive.stdin(stream).stdout(Stdio::null()).spawn()?.finish().await;
        if received.is_err() {
            self.delete_snapshots(&partial).await?;
        }
        received?;
        if !self.read_only_snapshots().await?.iter().any(|known| known == name) {
            return Err(Error::Refused(format!("the stream did not hold all of snapshot {name}")));
        }
        tool::sync(&self.root()).await?;
        fs::remove_file(&marker).map_err(Error::host("delete", &marker))?;
        tool::sync(&self.root()).await
    }
}

/// What a line of `btrfs receive --dump` stands for.
fn command_bytes(line: &str) -> u64 {
    match line.split_once(' ').map(|(command, _)| command) {
        Some("snapshot") => 0,
        Some("update_extent") => {
            let length = line.rsplit_once(" len=").and_then(|(_, length)| length.trim().parse::<u64>().ok());
            length.unwrap_or_default().saturating_add(COMMAND_BYTES)
        }
        _ => COMMAND_BYTES,
    }
}
