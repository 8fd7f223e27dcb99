//! A volume as a tar archive, with owners, links, holes, ACLs and extended attributes. tar sees nothing but that volume.

use std::path::Path;
use std::process::Stdio;

use futures::{Stream, StreamExt as _};
use tokio::io::AsyncWriteExt as _;

use crate::Error;
use crate::rsync::WRITER;
use crate::tool::{Running, TAR};

const END_MARKER_BYTES: usize = 1024;
const METADATA: [&str; 6] = [
    "--numeric-owner",
    "--acls",
    "--xattrs",
    "--xattrs-include=user.*",
    "--xattrs-include=security.capability",
    "--file=-",
];

/// Starts to write the archive of a directory to the program's output.
pub fn pack(directory: &Path) -> Result<Running, Error> {
    let sandbox = TAR.confined(&["CAP_DAC_OVERRIDE"])?.read_only(directory, "/volume");
    sandbox.args(["--create", "--sparse", "--directory=/volume"]).args(METADATA).arg(".").spawn()
}

/// Unpacks an archive into a directory. One that `is_wrapped` has that directory itself, under the name `data`.
pub async fn unpack(
    archive: impl Stream<Item = Result<Vec<u8>, Error>>,
    directory: &Path,
    is_wrapped: bool,
) -> Result<(), Error> {
    let sandbox = TAR.confined(&WRITER)?.writable(directory, "/volume/data");
    let tar = sandbox.args(["--extract", "--same-owner", "--same-permissions", "--directory"]);
    let tar = tar.arg(if is_wrapped { "/volume" } else { "/volume/data" }).args(METADATA);
    let mut running = tar.stdin(Stdio::piped()).spawn()?;
    let mut archive = std::pin::pin!(archive);
    let mut input = running.stdin();
    let mut zeros = 0;
    while let Some(piece) = archive.next().await.transpose()? {
        let trailing = piece.iter().rev().take_while(|byte| **byte == 0).count();
        zeros = trailing + if trailing == piece.len() { zeros } else { 0 };
        if let Some(open) = &mut input
            && open.write_all(&piece).await.is_err()
        {
            // It has seen the end of the archive, or says why not.
            return running.finish().await;
        }
    }
    drop(input);
    running.finish().await?;
    // tar accepts an archive that was cut between two files.
    if zeros < END_MARKER_BYTES {
        return Err(Error::Refused("the archive is incomplete: it has no end marker".to_owned()));
    }
    Ok(())
}
