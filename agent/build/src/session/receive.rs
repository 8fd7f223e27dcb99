//! Files from the client. They become a tar archive, so that they pass the same checks as every layer.

use std::collections::{HashMap, VecDeque};

use buildkit::filesync::packet::file_sync_client::FileSyncClient;
use buildkit::fsutil::packet::PacketType;
use buildkit::fsutil::{Packet, Stat};
use buildkit::mode;
use buildkit::transfer::{Filter, packet};
use bytes::Bytes;
use tar::{Builder, EntryType, Header};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming};

use super::Session;
use crate::error::{Failure, Invalid, Result};

/// Files and bytes that are requested ahead. They arrive in any order, and wait in memory for their turn.
const FILES_AHEAD: usize = 256;
const BYTES_AHEAD: u64 = 16 << 20;
const MAX_FILES: usize = 4_000_000;

/// A transfer after its list of files.
pub(crate) struct Transfer {
    packets: Streaming<Packet>,
    requests: mpsc::Sender<Packet>,
    /// Of each requested file: the bytes still expected, and those that have arrived. An empty chunk is its end.
    pending: HashMap<u32, (u64, VecDeque<Vec<u8>>)>,
}

impl Session {
    /// Directories come before their content.
    pub(crate) async fn list(&self, filter: &Filter) -> Result<(Vec<Stat>, Transfer)> {
        let (requests, stream) = mpsc::channel(FILES_AHEAD + 1);
        let request =
            Request::from_parts(filter.to_headers(), Default::default(), ReceiverStream::new(stream));
        let packets = FileSyncClient::new(self.channel.clone()).diff_copy(request).await?.into_inner();
        let mut files = Vec::new();
        let mut transfer = Transfer { packets, requests, pending: HashMap::new() };
        while let Some(stat) = transfer.expect(PacketType::PacketStat).await?.stat {
            if files.len() == MAX_FILES {
                return Err(Invalid::TooManyFiles(MAX_FILES).into());
            }
            files.push(stat);
        }
        Ok((files, transfer))
    }
}

impl Transfer {
    async fn expect(&mut self, kind: PacketType) -> Result<Packet> {
        match self.packets.message().await?.ok_or(Failure::TransferInterrupted)? {
            packet if packet.r#type() == kind => Ok(packet),
            other => Err(Failure::TransferRefused(String::from_utf8_lossy(&other.data).into_owned()).into()),
        }
    }

    /// Writes an archive of these files, each given with its position in the list. Ends early if nobody reads it.
    pub(crate) async fn receive(
        mut self,
        files: &[(u32, &Stat)],
        archive: mpsc::Sender<Option<Bytes>>,
    ) -> Result<()> {
        let mut buffer = Vec::new();
        let mut requested = 0;
        let mut ahead = 0;
        for &(id, stat) in files {
            while let Some(&(next, stat)) = files.get(requested)
                && (self.pending.is_empty()
                    || self.pending.len() < FILES_AHEAD && ahead + size(stat) <= BYTES_AHEAD)
            {
                if size(stat) > 0 {
                    self.requests
                        .send(packet(PacketType::PacketReq, next))
                        .await
                        .map_err(|_| Failure::TransferInterrupted)?;
                    self.pending.insert(next, (size(stat), VecDeque::new()));
                }
                requested += 1;
                ahead += size(stat);
            }
            header(stat, &mut buffer)
                .map_err(|error| Invalid::ContextEntry { path: stat.path.clone(), source: error.into() })?;
            while let Some(chunk) = self.chunk(id, &stat.path).await? {
                buffer.extend_from_slice(&chunk);
                if buffer.len() >= buildkit::CHUNK
                    && archive.send(Some(std::mem::take(&mut buffer).into())).await.is_err()
                {
                    return Ok(());
                }
            }
            buffer.resize(buffer.len() + (size(stat).wrapping_neg() % 512) as usize, 0);
            ahead -= size(stat);
        }
        buffer.extend([0; 1024]);
        // Every file has arrived, so a failure to close either stream does not fail the build.
        let _ = archive.send(Some(buffer.into())).await;
        let _ = self.requests.send(packet(PacketType::PacketFin, 0)).await;
        let _ = self.packets.message().await;
        Ok(())
    }

    async fn chunk(&mut self, id: u32, path: &str) -> Result<Option<Vec<u8>>> {
        while let Some((expected, chunks)) = self.pending.get_mut(&id) {
            match chunks.pop_front() {
                Some(chunk) if !chunk.is_empty() => return Ok(Some(chunk)),
                Some(_) if *expected > 0 => {
                    return Err(Failure::FileTruncated(path.to_owned()).into());
                }
                Some(_) => drop(self.pending.remove(&id)),
                None => {
                    let Packet { id, mut data, .. } = self.expect(PacketType::PacketData).await?;
                    let (expected, chunks) = self.pending.get_mut(&id).ok_or(Failure::TransferInterrupted)?;
                    // Of a file that has grown, such as a log, the listed part is taken.
                    if data.is_empty() || *expected > 0 {
                        data.truncate(usize::try_from(*expected).unwrap_or(usize::MAX));
                        *expected -= data.len() as u64;
                        chunks.push_back(data);
                    }
                }
            }
        }
        Ok(None)
    }
}

fn kind(stat: &Stat) -> Option<EntryType> {
    match mode::from_wire(stat.mode) & mode::TYPE {
        mode::DIRECTORY => Some(EntryType::Directory),
        mode::SYMLINK => Some(EntryType::Symlink),
        mode::FIFO => Some(EntryType::Fifo),
        mode::FILE if stat.linkname.is_empty() => Some(EntryType::Regular),
        mode::FILE => Some(EntryType::Link),
        _ => None,
    }
}

/// Bytes of a file's content.
pub(crate) fn size(stat: &Stat) -> u64 {
    u64::try_from(stat.size).ok().filter(|_| kind(stat) == Some(EntryType::Regular)).unwrap_or_default()
}

/// Appends the header of an entry. Sockets and devices are left out.
fn header(stat: &Stat, buffer: &mut Vec<u8>) -> std::io::Result<()> {
    let Some(kind) = kind(stat) else { return Ok(()) };
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode::from_wire(stat.mode) & 0o7777);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(u64::try_from(stat.mod_time / 1_000_000_000).unwrap_or_default());
    header.set_size(size(stat));
    let mut builder = Builder::new(buffer);
    let path = stat.path.trim_start_matches('/');
    match kind {
        EntryType::Symlink | EntryType::Link => builder.append_link(&mut header, path, &stat.linkname)?,
        _ => builder.append_data(&mut header, path, std::io::empty())?,
    }
    // The builder ends the archive with two blocks.
    builder.into_inner().map(|buffer| buffer.truncate(buffer.len() - 1024))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stat(path: &str, unix_mode: u32, linkname: &str) -> Stat {
        let mode = mode::to_wire(unix_mode);
        Stat { path: path.into(), mode, linkname: linkname.into(), uid: 1000, gid: 1000, ..Stat::default() }
    }

    #[test]
    fn context_files_keep_type_mode_and_long_names_but_belong_to_root() {
        let long = "d/".repeat(100) + "file";
        let mut archive = Vec::new();
        for stat in [
            stat("d", mode::DIRECTORY | 0o750, ""),
            stat(&long, mode::FILE | 0o4755, ""),
            stat("soft", mode::SYMLINK | 0o777, "/etc/hosts"),
            stat("hard", mode::FILE | 0o644, "other"),
        ] {
            header(&stat, &mut archive).unwrap();
        }
        let mut entries = Vec::new();
        for entry in tar::Archive::new(archive.as_slice()).entries().unwrap().map(Result::unwrap) {
            let header = entry.header();
            assert_eq!((header.uid().unwrap(), header.gid().unwrap()), (0, 0));
            entries.push(format!(
                "{} {:?} {:o}",
                entry.path().unwrap().display(),
                header.entry_type(),
                header.mode().unwrap()
            ));
        }
        assert_eq!(
            entries,
            ["d Directory 750", &format!("{long} Regular 4755"), "soft Symlink 777", "hard Link 644"]
        );
    }

    #[test]
    fn a_path_outside_the_context_is_refused() {
        assert!(header(&stat("a/../../b", mode::FILE, ""), &mut Vec::new()).is_err());
    }

    #[test]
    fn only_regular_files_have_content_to_request() {
        let sized = |stat, bytes| size(&Stat { size: bytes, ..stat });
        assert_eq!(sized(stat("a", mode::FILE, ""), 5), 5);
        assert_eq!(sized(stat("a", mode::FILE, ""), -5), 0);
        assert_eq!(sized(stat("a", mode::FILE, "hard link target"), 5), 0);
        assert_eq!(sized(stat("a", mode::DIRECTORY, ""), 4096), 0);
    }
}
