//! Files that a client sends: first a list of all, then the content of those that are asked for. Here they become an archive, which
//! the engine takes in as it takes in every tree.

use std::collections::BTreeMap;

use bollard_buildkit_proto::fsutil::types::packet::PacketType;
use bollard_buildkit_proto::fsutil::types::{Packet, Stat};
use bollard_buildkit_proto::moby::filesync::packet::file_sync_client::FileSyncClient;
use bytes::Bytes;
use tar::{Builder, EntryType, Header};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::{AsciiMetadataKey, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

/// Bytes of files that are asked for at once.
const AHEAD: u64 = 16 << 20;
/// Files that are asked for at once.
const MOST: usize = 64;
/// Files of one context.
const FILES: usize = 4_000_000;

/// Bits of Go's file modes.
pub(super) const DIRECTORY: u32 = 1 << 31;
pub(super) const SYMLINK: u32 = 1 << 27;
const DEVICE: u32 = 1 << 26;
const PIPE: u32 = 1 << 25;
const SOCKET: u32 = 1 << 24;
pub(super) const SETUID: u32 = 1 << 23;
pub(super) const SETGID: u32 = 1 << 22;
const CHARACTERS: u32 = 1 << 21;
pub(super) const STICKY: u32 = 1 << 20;

/// Which files of a client's directory.
#[derive(Debug, Default)]
pub(super) struct Wanted<'a> {
    /// What the client calls the directory.
    pub(super) directory: &'a str,
    /// Only these, and what their links lead to.
    pub(super) only: &'a [String],
    /// Not those that fit these patterns.
    pub(super) exclude: &'a [String],
}

/// What a client has, before any content.
pub(super) struct Listing {
    packets: Streaming<Packet>,
    asking: mpsc::Sender<Packet>,
    /// All of it, directories before what is in them.
    pub(super) files: Vec<Stat>,
}

/// Has a client list files.
///
/// # Errors
/// When it has no such directory.
pub(super) async fn list(session: Channel, wanted: &Wanted<'_>) -> Result<Listing, Status> {
    let (asking, asked) = mpsc::channel(MOST * 2);
    let mut request = Request::new(ReceiverStream::new(asked));
    let mut say = |name: &'static str, value: &str| {
        // What is not plain is written as in an address, and marked so.
        let is_plain = value.bytes().all(|byte| (0x20..0x7f).contains(&byte));
        let text = if is_plain { value.to_owned() } else { escaped(value) };
        if let Ok(value) = MetadataValue::try_from(text) {
            request.metadata_mut().append(AsciiMetadataKey::from_static(name), value);
        }
    };
    say("dir-name", wanted.directory);
    wanted.only.iter().for_each(|path| say("followpaths", path));
    wanted.exclude.iter().for_each(|pattern| say("exclude-patterns", pattern));
    let mut client = FileSyncClient::new(session).max_decoding_message_size(super::MESSAGE);
    let mut packets = client.diff_copy(request).await?.into_inner();
    let mut files = Vec::new();
    loop {
        let packet = packets.message().await?.ok_or_else(|| Status::aborted("it left"))?;
        match (PacketType::try_from(packet.r#type), packet.stat) {
            (Ok(PacketType::PacketStat), Some(stat)) if files.len() < FILES => files.push(stat),
            (Ok(PacketType::PacketStat), None) => return Ok(Listing { packets, asking, files }),
            (Ok(PacketType::PacketStat), Some(_)) => {
                return Err(Status::resource_exhausted(format!("there are more than {FILES} files")));
            }
            _ => return Err(Status::unknown(String::from_utf8_lossy(&packet.data).into_owned())),
        }
    }
}

impl Listing {
    /// Has the client send those files that are `wanted`, as an archive that breaks off when the client does.
    pub(super) fn receive(self, wanted: Vec<bool>) -> mpsc::Receiver<Option<Bytes>> {
        let (archive, pieces) = mpsc::channel(8);
        tokio::spawn(async move {
            if let Err(error) = take(self, &wanted, &archive).await {
                tracing::debug!(%error, "the files of a build broke off");
                // Nobody may be reading any more.
                let _ = archive.send(None).await;
            }
        });
        pieces
    }
}

fn escaped(text: &str) -> String {
    text.bytes()
        .map(|byte| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                char::from(byte).to_string()
            }
            other => format!("%{other:02X}"),
        })
        .collect()
}

type Archive = mpsc::Sender<Option<Bytes>>;

async fn take(listing: Listing, wanted: &[bool], archive: &Archive) -> Result<(), Status> {
    let gone = |_| Status::cancelled("nobody wants them any more");
    let Listing { packets, asking, files } = listing;
    let mut content =
        Content { packets, asking: &asking, wanted, next: 0, ahead: 0, waiting: 0, early: BTreeMap::new() };
    for (number, stat) in files.iter().enumerate().filter(|(number, _)| wanted[*number]) {
        let head = head(stat).map_err(|error| Status::invalid_argument(format!("{}: {error}", stat.path)))?;
        let Some(head) = head else { continue };
        archive.send(Some(head.into())).await.map_err(gone)?;
        if !has_content(stat) {
            continue;
        }
        let size = u64::try_from(stat.size).unwrap_or_default();
        let mut left = size;
        while let Some(piece) = content.piece(&files, number).await? {
            // It may have grown since it was listed.
            let length = usize::try_from(left).unwrap_or(usize::MAX).min(piece.len());
            left -= length as u64;
            archive.send(Some(Bytes::from(piece).slice(..length))).await.map_err(gone)?;
        }
        // Or shrunk; and files fill blocks.
        let mut zeros = left + size.next_multiple_of(512) - size;
        while zeros > 0 {
            let length = zeros.min(64 << 10);
            zeros -= length;
            let piece = vec![0; usize::try_from(length).unwrap_or_default()];
            archive.send(Some(piece.into())).await.map_err(gone)?;
        }
    }
    archive.send(Some(vec![0; 1024].into())).await.map_err(gone)?;
    let last = Packet { r#type: PacketType::PacketFin.into(), ..Packet::default() };
    asking.send(last).await.map_err(|_| Status::aborted("it left"))?;
    // It says the same; whether it does changes nothing.
    let _ = content.packets.message().await;
    Ok(())
}

fn has_content(stat: &Stat) -> bool {
    stat.mode & (DIRECTORY | SYMLINK | DEVICE | PIPE | SOCKET) == 0
        && stat.linkname.is_empty()
        && stat.size > 0
}

/// Content of files, asked for some way ahead: it arrives in whatever order the client reads it.
struct Content<'a> {
    packets: Streaming<Packet>,
    asking: &'a mpsc::Sender<Packet>,
    wanted: &'a [bool],
    /// The first file that was not asked for.
    next: usize,
    /// Bytes and files on their way.
    ahead: u64,
    waiting: usize,
    /// What came before its turn, and whether that is all.
    early: BTreeMap<usize, (Vec<Vec<u8>>, bool)>,
}

impl Content<'_> {
    /// The next piece of a file, whose turn it is; `None` at its end.
    async fn piece(&mut self, files: &[Stat], number: usize) -> Result<Option<Vec<u8>>, Status> {
        self.ask(files, number).await?;
        loop {
            if let Some((pieces, is_whole)) = self.early.get_mut(&number) {
                if !pieces.is_empty() {
                    return Ok(Some(pieces.remove(0)));
                }
                if *is_whole {
                    self.early.remove(&number);
                    self.waiting -= 1;
                    self.ahead -= u64::try_from(files[number].size).unwrap_or_default();
                    return Ok(None);
                }
            }
            let packet = self.packets.message().await?.ok_or_else(|| Status::aborted("it left"))?;
            match PacketType::try_from(packet.r#type) {
                Ok(PacketType::PacketData) => {
                    let id = usize::try_from(packet.id).unwrap_or(usize::MAX);
                    let entry = self.early.entry(id).or_default();
                    match packet.data.is_empty() {
                        true => entry.1 = true,
                        false => entry.0.push(packet.data),
                    }
                }
                _ => return Err(Status::unknown(String::from_utf8_lossy(&packet.data).into_owned())),
            }
        }
    }

    /// Asks for this file and some behind it.
    async fn ask(&mut self, files: &[Stat], number: usize) -> Result<(), Status> {
        self.next = self.next.max(number);
        while let Some(stat) = files.get(self.next) {
            let size = u64::try_from(stat.size).unwrap_or_default();
            if self.wanted[self.next] && has_content(stat) {
                if self.waiting > 0 && (self.waiting >= MOST || self.ahead + size > AHEAD) {
                    return Ok(());
                }
                let id = u32::try_from(self.next).unwrap_or(u32::MAX);
                let request = Packet { r#type: PacketType::PacketReq.into(), id, ..Packet::default() };
                self.asking.send(request).await.map_err(|_| Status::aborted("it left"))?;
                self.waiting += 1;
                self.ahead += size;
            }
            self.next += 1;
        }
        Ok(())
    }
}

/// The head of an entry; `None` for what has no place in an archive.
fn head(stat: &Stat) -> std::io::Result<Option<Vec<u8>>> {
    let kind = match stat.mode {
        mode if mode & DIRECTORY != 0 => EntryType::Directory,
        mode if mode & SYMLINK != 0 => EntryType::Symlink,
        mode if mode & SOCKET != 0 => return Ok(None),
        mode if mode & PIPE != 0 => EntryType::Fifo,
        mode if mode & (DEVICE | CHARACTERS) == DEVICE | CHARACTERS => EntryType::Char,
        mode if mode & DEVICE != 0 => EntryType::Block,
        _ if !stat.linkname.is_empty() => EntryType::Link,
        _ => EntryType::Regular,
    };
    let special = [(SETUID, 0o4000), (SETGID, 0o2000), (STICKY, 0o1000)];
    let special: u32 = special.iter().filter(|(bit, _)| stat.mode & bit != 0).map(|(_, mode)| mode).sum();
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(stat.mode & 0o777 | special);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(u64::try_from(stat.mod_time / 1_000_000_000).unwrap_or_default());
    header.set_size(if has_content(stat) { u64::try_from(stat.size).unwrap_or_default() } else { 0 });
    let mut builder = Builder::new(Vec::new());
    let path = stat.path.trim_start_matches('/');
    match kind {
        EntryType::Symlink | EntryType::Link => builder.append_link(&mut header, path, &stat.linkname)?,
        // What is in it follows by itself.
        _ => builder.append_data(&mut header, path, std::io::empty())?,
    }
    let mut bytes = builder.into_inner()?;
    // Without the end of the archive.
    bytes.truncate(bytes.len().saturating_sub(1024));
    Ok(Some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_is_whole_and_says_what_go_says() {
        let long = format!("{}x", "deep/".repeat(40));
        let stat = Stat {
            path: long.clone(),
            mode: 0o755 | SETUID,
            size: 5,
            mod_time: 7_000_000_001,
            ..Stat::default()
        };
        let mut bytes = head(&stat).unwrap().unwrap();
        assert_eq!(bytes.len() % 512, 0);
        bytes.extend_from_slice(b"hello");
        bytes.resize(bytes.len().next_multiple_of(512) + 1024, 0);
        let mut archive = tar::Archive::new(bytes.as_slice());
        let entry = archive.entries().unwrap().next().unwrap().unwrap();
        assert_eq!(entry.path().unwrap().to_str(), Some(long.as_str()));
        let header = entry.header();
        assert_eq!((header.mode().unwrap(), header.size().unwrap(), header.mtime().unwrap()), (0o4755, 5, 7));
        let link = Stat { path: "a".into(), mode: 0o777 | SYMLINK, linkname: "b".into(), ..Stat::default() };
        assert!(head(&link).unwrap().is_some() && !has_content(&link));
        assert!(head(&Stat { path: "s".into(), mode: SOCKET, ..Stat::default() }).unwrap().is_none());
    }
}
