//! Sends snapshots as streams, and receives them.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::Path;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::io::AsyncRead;
use tokio::net::unix::pipe;

use super::{Snapshots, Store};
use crate::Error;
use crate::tool::blocking;
use crate::tree::stream;

/// The format of a snapshot's stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// That of `btrfs send`. Both sides need btrfs.
    Btrfs,
    /// A list of changes, for any two file systems.
    Changes,
}

/// A stream that is being written. Dropping it ends that.
pub struct Sending {
    pub stream: Box<dyn AsyncRead + Send + Unpin>,
    /// Tells whether the stream was whole, once it has been read.
    pub outcome: BoxFuture<'static, Result<(), Error>>,
}

impl std::fmt::Debug for Sending {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sending").finish_non_exhaustive()
    }
}

fn no_btrfs() -> Error {
    Error::Refused(
        "the volume is on XFS, and the other node's agent is too old for that; upgrade it".to_owned(),
    )
}

impl Snapshots {
    /// Starts to write a snapshot as a stream, or its difference from `parent`.
    pub fn send(&self, name: &str, parent: Option<&str>, encoding: Encoding) -> Result<Sending, Error> {
        if encoding == Encoding::Btrfs {
            let Store::Btrfs(image) = &self.store else { return Err(no_btrfs()) };
            let mut running = image.send(name, parent)?;
            return Ok(Sending { stream: running.stdout(), outcome: running.finish().boxed() });
        }

        let path = self.path(name);
        let ends = pipe::pipe().and_then(|(writer, reader)| Ok((writer.into_blocking_fd()?, reader)));
        let (writer, reader) = ends.map_err(Error::host("create a pipe for", &path))?;
        let written = self.write_changes(name, parent, writer)?;
        Ok(Sending { stream: Box::new(reader), outcome: written })
    }

    /// The work begins at once, and ends when the reader of the pipe is gone.
    fn write_changes(
        &self,
        name: &str,
        parent: Option<&str>,
        pipe: OwnedFd,
    ) -> Result<BoxFuture<'static, Result<(), Error>>, Error> {
        let snapshot = self.read(name)?;
        let parent = parent.map(|parent| self.read(parent)).transpose()?;
        let path = self.path(name);

        let writing = tokio::task::spawn_blocking(move || {
            stream::write(parent.as_ref().map(|parent| &parent.0), &snapshot.0, File::from(pipe))
        });
        let outcome = async move {
            let written = writing.await.unwrap_or_else(|error| Err(std::io::Error::from(error)));
            written.map_err(Error::host("send", &path))
        };
        Ok(outcome.boxed())
    }

    /// About how long that stream would be, in bytes; 0 if nothing has changed.
    pub async fn difference(&self, name: &str, parent: Option<&str>) -> Result<u64, Error> {
        if let Store::Btrfs(image) = &self.store {
            return image.difference(name, parent).await;
        }

        let snapshot = self.read(name)?;
        let parent = parent.map(|parent| self.read(parent)).transpose()?;
        let measure = move |_: &Path| stream::length(parent.as_ref().map(|parent| &parent.0), &snapshot.0);
        blocking("compare", &self.path(name), measure).await
    }

    /// Creates the snapshot `name` from a file with its stream, durably.
    pub async fn receive(
        &self,
        name: &str,
        parent: Option<&str>,
        encoding: Encoding,
        stream: &Path,
    ) -> Result<(), Error> {
        let open = || File::open(stream).map_err(Error::host("open", stream));
        match self.receive_from(name, parent, encoding, open()?.into()).await {
            Err(error) if error.is_full() => {
                self.use_reserve(error).await?;
                self.reclaim().await?;
                self.receive_from(name, parent, encoding, open()?.into()).await
            }
            received => received,
        }
    }

    /// As [`Snapshots::receive`], from a stream that can be read only once. It does not make room in a full image.
    pub async fn receive_from(
        &self,
        name: &str,
        parent: Option<&str>,
        encoding: Encoding,
        stream: OwnedFd,
    ) -> Result<(), Error> {
        match (&self.store, encoding) {
            (Store::Btrfs(image), Encoding::Btrfs) => image.receive(name, stream).await,
            (Store::Btrfs(image), Encoding::Changes) => image.receive_changes(name, parent, stream).await,
            (_, Encoding::Changes) => self.trees().receive(name, parent, File::from(stream)).await,
            (_, Encoding::Btrfs) => Err(no_btrfs()),
        }
    }

    /// Copies a snapshot to another volume of this host, which has `parent` too.
    pub async fn copy_to(&self, target: &Self, name: &str, parent: Option<&str>) -> Result<(), Error> {
        if matches!(self.store, Store::Directory) && matches!(target.store, Store::Directory) {
            return target.trees().adopt(name, self.read(name)?).await;
        }

        let (reader, writer) = std::io::pipe().map_err(Error::host("create a pipe for", &self.root))?;
        let written = self.write_changes(name, parent, writer.into())?;
        let received = target.receive_from(name, parent, Encoding::Changes, reader.into()).await;

        // Each side fails when the other has, and the first failure says more.
        match written.await {
            Err(Error::Host { source, .. }) if source.kind() == std::io::ErrorKind::BrokenPipe => received,
            written => written.and(received),
        }
    }
}
