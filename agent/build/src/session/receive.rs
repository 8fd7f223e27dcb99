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
use crate::error::{Error, Result};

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

fn broken() -> Error {
    Error::failed("the transfer of the client's files was interrupted")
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
                return Err(Error::invalid(format!(
                    "a context has at most {MAX_FILES} files; leave some out with .dockerignore"
                )));
            }
            files.push(stat);
        }
        Ok((files, transfer))
    }
}

impl Transfer {
    async fn expect(&mut self, kind: PacketType) -> Result<Packet> {
        match self.packets.message().await?.ok_or_else(broken)? {
            packet if packet.r#type() == kind => Ok(packet),
            other => Err(Error::failed(String::from_utf8_lossy(&other.data))),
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
                    self.requests.send(packet(PacketType::PacketReq, next)).await.map_err(|_| broken())?;
                    self.pending.insert(next, (size(stat), VecDeque::new()));
                }
                (requested, ahead) = (requested + 1, ahead + size(stat));
            }
            header(stat, &mut buffer).map_err(|error| Error::invalid(error).context(&stat.path))?;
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
        // All has arrived: what remains is courtesy to both sides.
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
                    return Err(Error::failed(format!("{path} is unreadable, or shrank while it was sent")));
                }
                Some(_) => drop(self.pending.remove(&id)),
                None => {
                    let Packet { id, mut data, .. } = self.expect(PacketType::PacketData).await?;
                    let (expected, chunks) = self.pending.get_mut(&id).ok_or_else(broken)?;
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
