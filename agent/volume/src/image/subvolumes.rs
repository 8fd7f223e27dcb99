//! The snapshots of an image with btrfs, which are subvolumes. The image is mounted for all of it. Other crates reach them through
//! [`crate::snapshots::Snapshots`].

use std::ffi::OsString;
use std::fs::{self, File};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt, BufReader};

use super::Image;
use crate::tool::{self, BTRFS, Running};
use crate::tree::{Root, stream};
use crate::{Error, reflink};

/// About what one command of a stream takes, without its data.
const COMMAND_BYTES: u64 = 64;

impl Image {
    pub(super) fn snapshots_dir(&self) -> PathBuf {
        self.root().join("snapshots")
    }

    /// Where a snapshot is.
    fn snapshot_path(&self, name: &str) -> PathBuf {
        self.snapshots_dir().join(name)
    }

    /// Exists until a received snapshot is synced. `btrfs receive` commits the read-only flag before the files' data, so
    /// after a power cut a damaged snapshot would look complete. That commit includes this file.
    fn unsynced_marker(&self, name: &str) -> PathBuf {
        self.root().join(format!("unsynced-{name}"))
    }

    /// The names of its complete snapshots, in the order of their names. One whose stream was cut off is still writable.
    pub(crate) async fn subvolumes(&self) -> Result<Vec<String>, Error> {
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
    async fn check_nested(&self) -> Result<(), Error> {
        let listed = BTRFS.command()?.args(["subvolume", "list", "-o"]).arg(self.live()).output().await?;
        match listed.lines().next().and_then(|line| line.split_once(" path data/")) {
            None => Ok(()),
            Some((_, path)) => Err(Error::Refused(format!(
                "{path:?} in the volume is a btrfs subvolume, which snapshots leave out; replace it by a directory"
            ))),
        }
    }

    /// Takes a snapshot of the live data, at any path of the image.
    ///
    /// # Errors
    /// If the live data has a subvolume inside it, or when btrfs fails.
    pub(crate) async fn snapshot_to(&self, path: &Path) -> Result<(), Error> {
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

    /// Creates the live data, which does not exist, as a writable clone of a snapshot. The call commits its transaction.
    pub(crate) async fn create_live_from(&self, name: &str) -> Result<(), Error> {
        self.clone_subvolume(&[], &self.snapshot_path(name), &self.live()).await
    }

    /// Deletes those of these subvolumes that exist.
    pub(crate) async fn delete_subvolumes(&self, paths: &[PathBuf]) -> Result<(), Error> {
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

    /// Deletes those of these snapshots that exist.
    pub(crate) async fn delete_snapshots(&self, names: &[String]) -> Result<(), Error> {
        let paths: Vec<PathBuf> = names.iter().map(|name| self.snapshot_path(name)).collect();
        // To its reader, a subvolume that is deleted would look as if it had fewer files.
        let _locks =
            paths.iter().map(|path| reflink::lock_for_deletion(path)).collect::<Result<Vec<_>, _>>()?;

        self.delete_subvolumes(&paths).await?;
        for name in names {
            // Most have none.
            let _ = fs::remove_file(self.unsynced_marker(name));
        }
        Ok(())
    }

    /// Waits until the space of deleted subvolumes is free again.
    pub(crate) async fn reclaim(&self) -> Result<(), Error> {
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
    pub(crate) fn send(&self, name: &str, parent: Option<&str>) -> Result<Running, Error> {
        BTRFS.command()?.args(["--quiet", "send"]).args(self.send_arguments(name, parent)).spawn()
    }

    /// About how long that stream would be, in bytes; 0 if nothing has changed.
    pub(crate) async fn difference(&self, name: &str, parent: Option<&str>) -> Result<u64, Error> {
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

    /// Creates the snapshot `name` from the output of `btrfs send`, durably.
    pub(crate) async fn receive(&self, name: &str, input: OwnedFd) -> Result<(), Error> {
        let receive = async {
            // The stream names paths, and comes from another node.
            let receive =
                BTRFS.supervised()?.args(["--quiet", "receive", "--chroot"]).arg(self.snapshots_dir());
            receive.stdin(input).stdout(Stdio::null()).spawn()?.finish().await
        };
        self.create_snapshot(name, receive).await
    }

    /// As [`Image::receive`], from a stream of changes.
    pub(crate) async fn receive_changes(
        &self,
        name: &str,
        parent: Option<&str>,
        input: OwnedFd,
    ) -> Result<(), Error> {
        let path = self.snapshot_path(name);
        let receive = async {
            match parent {
                Some(parent) => self.clone_subvolume(&[], &self.snapshot_path(parent), &path).await?,
                None => drop(BTRFS.command()?.args(["subvolume", "create"]).arg(&path).output().await?),
            }

            let tree = Root::open(&path).map_err(Error::host("open", &path))?;
            tool::blocking("receive", &path, move |_| stream::apply(File::from(input), &tree)).await?;
            tool::sync(&path).await?;
            BTRFS
                .command()?
                .args(["property", "set", "-ts"])
                .arg(&path)
                .args(["ro", "true"])
                .output()
                .await
                .map(drop)
        };
        self.create_snapshot(name, receive).await
    }

    /// `receive` leaves a read-only subvolume if it has got the whole snapshot.
    async fn create_snapshot(
        &self,
        name: &str,
        receive: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        let partial = [name.to_owned()];
        self.delete_snapshots(&partial).await?;
        let marker = self.unsynced_marker(name);
        fs::write(&marker, "").map_err(Error::host("create", &marker))?;

        if let Err(error) = Box::pin(receive).await {
            self.delete_snapshots(&partial).await?;
            return Err(error);
        }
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
