//! Files that are sent to a client: a directory, of which it asks for what it wants, or one archive.

use agent_engine::files::{FileKind, FilesError, Tree};
use bollard_buildkit_proto::fsutil::types::packet::PacketType;
use bollard_buildkit_proto::fsutil::types::{Packet, Stat};
use bollard_buildkit_proto::moby::filesync::packet::file_send_client::FileSendClient as DirectoryClient;
use bollard_buildkit_proto::moby::filesync::v1::BytesMessage;
use bollard_buildkit_proto::moby::filesync::v1::file_send_client::FileSendClient;
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::files::{DIRECTORY, SETGID, SETUID, STICKY, SYMLINK};

/// The most bytes of one message.
const PIECE: usize = 64 << 10;
/// Messages that wait for the client.
const WAITING: usize = 32;

/// Which of the places that the client has for results.
fn to<T>(message: T, number: usize) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("buildkit-attachable-exporter-id", number.into());
    request
}

/// Sends an archive.
pub(super) async fn archive(
    session: Channel,
    number: usize,
    pieces: impl Stream<Item = Result<Bytes, String>> + Send + 'static,
) -> Result<(), Status> {
    let (broken, is_broken) = mpsc::channel(1);
    let messages = tokio_stream::StreamExt::map_while(pieces, move |piece| match piece {
        Ok(data) => Some(data),
        Err(error) => {
            // There is room for one, and nobody sends another.
            let _ = broken.try_send(error);
            None
        }
    });
    let messages = messages.flat_map(|data| {
        let pieces: Vec<_> = data.chunks(PIECE).map(|data| BytesMessage { data: data.to_vec() }).collect();
        futures::stream::iter(pieces)
    });
    let mut client = FileSendClient::new(session);
    let mut answers = client.diff_copy(to(messages, number)).await?.into_inner();
    // It has written everything when it ends.
    while answers.message().await?.is_some() {}
    let mut is_broken = is_broken;
    match is_broken.try_recv() {
        Ok(error) => Err(Status::unknown(error)),
        Err(_) => Ok(()),
    }
}

/// Sends a directory.
pub(super) async fn directory(session: Channel, number: usize, tree: Tree) -> Result<(), Status> {
    let listed = tree.clone();
    let files = tokio::task::spawn_blocking(move || list(&listed)).await;
    let files = files.map_err(|error| Status::internal(error.to_string()))?;
    let files = files.map_err(|error| Status::unknown(error.to_string()))?;
    let (packets, outgoing) = mpsc::channel(WAITING);
    let listing = (packets.clone(), files.clone());
    tokio::spawn(async move {
        let (packets, files) = listing;
        let stats = files.into_iter().map(Some).chain([None]);
        for stat in stats {
            let packet = Packet { r#type: PacketType::PacketStat.into(), stat, ..Packet::default() };
            if packets.send(packet).await.is_err() {
                return;
            }
        }
    });
    let mut client = DirectoryClient::new(session);
    let mut asked = client.diff_copy(to(ReceiverStream::new(outgoing), number)).await?.into_inner();
    // Asking does not wait for what was asked for before.
    let (wanted, mut waiting) = mpsc::unbounded_channel();
    let hear = async {
        while let Some(packet) = asked.message().await? {
            match PacketType::try_from(packet.r#type) {
                Ok(PacketType::PacketReq) => drop(wanted.send(packet.id)),
                Ok(PacketType::PacketFin) => {
                    let last = Packet { r#type: PacketType::PacketFin.into(), ..Packet::default() };
                    // It has everything.
                    let _ = packets.send(last).await;
                    break;
                }
                Ok(PacketType::PacketErr) => {
                    return Err(Status::unknown(String::from_utf8_lossy(&packet.data).into_owned()));
                }
                _ => {}
            }
        }
        Ok(())
    };
    let answer = async {
        while let Some(id) = waiting.recv().await {
            let stat = usize::try_from(id).ok().and_then(|id| files.get(id));
            let stat =
                stat.ok_or_else(|| Status::invalid_argument("it asked for a file that is not there"))?;
            let data = |data| Packet { r#type: PacketType::PacketData.into(), id, data, ..Packet::default() };
            let pieces = tree.pieces(stat.path.as_bytes());
            let mut pieces = pieces.map_err(|error| Status::unknown(error.to_string()))?;
            while let Some(piece) = pieces.recv().await {
                let piece = piece.ok_or_else(|| Status::unknown(format!("{} cannot be read", stat.path)))?;
                for part in piece.chunks(PIECE) {
                    packets.send(data(part.to_vec())).await.map_err(|_| Status::aborted("it left"))?;
                }
            }
            packets.send(data(Vec::new())).await.map_err(|_| Status::aborted("it left"))?;
        }
        Ok(())
    };
    tokio::select! {
        heard = hear => heard,
        answered = answer => answered,
    }
}

/// All that is in a tree, directories before what is in them, as clients want it. Devices and sockets are nobody's to send.
fn list(tree: &Tree) -> Result<Vec<Stat>, FilesError> {
    let mut files = Vec::new();
    let mut waiting = vec![Vec::new()];
    while let Some(path) = waiting.pop() {
        let Some(found) = tree.look(&path, false)? else { continue };
        let kind = match found.info.kind {
            FileKind::Directory => DIRECTORY,
            FileKind::Symlink => SYMLINK,
            FileKind::File => 0,
            FileKind::Special => continue,
        };
        if kind == DIRECTORY {
            let names = tree.names(&path)?;
            let join =
                |name: Vec<u8>| if path.is_empty() { name } else { [path.as_slice(), b"/", &name].concat() };
            // The last one is taken first.
            waiting.extend(names.into_iter().rev().map(join));
        }
        if path.is_empty() {
            continue;
        }
        let special = [(SETUID, 0o4000), (SETGID, 0o2000), (STICKY, 0o1000)];
        let special = special.iter().filter(|(_, mode)| found.info.mode & mode != 0).map(|(bit, _)| bit);
        files.push(Stat {
            path: String::from_utf8_lossy(&path).into_owned(),
            mode: kind | found.info.mode & 0o777 | special.sum::<u32>(),
            uid: found.uid,
            gid: found.gid,
            size: if kind == 0 { i64::try_from(found.info.size).unwrap_or(i64::MAX) } else { 0 },
            mod_time: found.info.mtime.0 * 1_000_000_000 + i64::from(found.info.mtime.1),
            linkname: String::from_utf8_lossy(&found.info.link).into_owned(),
            ..Stat::default()
        });
    }
    Ok(files)
}
