//! Directories over a session. The sender lists all files; the receiver asks, by position in that list, for the content of
//! those that it lacks.

use std::io::{self, Read};

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use tokio::sync::mpsc;
use tonic::metadata::MetadataMap;
use tonic::{Status, Streaming};

use crate::fsutil::packet::PacketType;
use crate::fsutil::{Packet, Stat};

/// An entry of a listed file's `xattrs` that differs after every change of the file, even one that keeps its size and
/// time. It is only compared, and never becomes an attribute. Docker's clients do not send it.
pub const CHANGE_STAMP: &str = "roadstead.change-stamp";

/// Which files of which of a client's directories.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// The client's name for the directory.
    pub directory: String,
    /// Only these paths, and what their symbolic links point to.
    pub follow: Vec<String>,
    /// Only what matches these patterns.
    pub include: Vec<String>,
    /// Nothing that matches these patterns.
    pub exclude: Vec<String>,
}

/// The header of each field, and the one that marks its values as percent-encoded.
const HEADERS: [(&str, &str); 4] = [
    ("dir-name", "dir-name-encoded"),
    ("followpaths", "followpaths-encoded"),
    ("include-patterns", "include-patterns-encoded"),
    ("exclude-patterns", "exclude-patterns-encoded"),
];

impl Filter {
    /// As headers of a request.
    #[must_use]
    pub fn to_headers(&self) -> MetadataMap {
        let mut headers = MetadataMap::new();
        let fields = [std::slice::from_ref(&self.directory), &self.follow, &self.include, &self.exclude];
        for ((name, mark), values) in HEADERS.into_iter().zip(fields) {
            // Older clients know no encoding, so it is used only where it is needed.
            let is_plain =
                values.iter().flat_map(|value| value.bytes()).all(|byte| (0x20..0x7f).contains(&byte));
            if !is_plain {
                headers.insert(mark, 1.into());
            }
            for value in values {
                let text = if is_plain {
                    value.clone()
                } else {
                    utf8_percent_encode(value, NON_ALPHANUMERIC).to_string()
                };
                if let Ok(text) = text.parse() {
                    headers.append(name, text);
                }
            }
        }
        headers
    }

    /// From the headers of a request.
    #[must_use]
    pub fn from_headers(headers: &MetadataMap) -> Self {
        let [directory, follow, include, exclude] = HEADERS.map(|(name, mark)| -> Vec<String> {
            let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
            match headers.contains_key(mark) {
                true => {
                    values.map(|text| percent_decode_str(text).decode_utf8_lossy().into_owned()).collect()
                }
                false => values.map(str::to_owned).collect(),
            }
        });
        Self { directory: directory.concat(), follow, include, exclude }
    }
}

/// A packet without payload.
#[must_use]
pub fn packet(kind: PacketType, id: u32) -> Packet {
    Packet { r#type: kind.into(), id, ..Packet::default() }
}

/// Opens a listed file by its path. Blocking.
pub type Open = Box<dyn Fn(&str) -> io::Result<std::fs::File> + Send>;

/// The sender's side of a transfer. `files` is sorted, each directory before its content. `requests` is a future because
/// a receiver that is a gRPC server sends its headers only after it has seen the list.
pub async fn send(
    files: Vec<Stat>,
    open: Open,
    packets: mpsc::Sender<Packet>,
    requests: impl Future<Output = Result<Streaming<Packet>, Status>>,
) -> Result<(), Status> {
    // Room for every request, so that the receiver never waits for us while we wait for it.
    let (wanted, mut ids) = mpsc::channel::<u32>(files.len() + 1);
    let sending = tokio::task::spawn_blocking(move || {
        let send =
            |packet| packets.blocking_send(packet).map_err(|_| Status::aborted("the receiver disconnected"));
        for stat in files.iter().cloned().map(Some).chain([None]) {
            send(Packet { stat, ..packet(PacketType::PacketStat, 0) })?;
        }
        let mut buffer = vec![0; crate::CHUNK];
        while let Some(id) = ids.blocking_recv() {
            let stat = files
                .get(id as usize)
                .filter(|stat| crate::mode::from_wire(stat.mode) & crate::mode::TYPE == crate::mode::FILE);
            let path =
                &stat.ok_or_else(|| Status::invalid_argument("request for a file that was not listed"))?.path;
            let failed = |error| Status::failed_precondition(format!("cannot read {path}: {error}"));
            let mut file = open(path).map_err(failed)?;
            while let length @ 1.. = file.read(&mut buffer).map_err(failed)? {
                send(Packet { data: buffer[..length].to_vec(), ..packet(PacketType::PacketData, id) })?;
            }
            send(packet(PacketType::PacketData, id))?;
        }
        // The receiver has all it wants and need not wait for this.
        let _ = send(packet(PacketType::PacketFin, 0));
        Ok(())
    });
    let listening = async move {
        let mut requests = requests.await?;
        while let Some(request) = requests.message().await? {
            match request.r#type() {
                PacketType::PacketReq => drop(wanted.send(request.id).await),
                PacketType::PacketFin => break,
                _ => return Err(Status::unknown(String::from_utf8_lossy(&request.data))),
            }
        }
        Ok(requests)
    };
    let sending = async { sending.await.map_err(|error| Status::internal(error.to_string()))? };
    tokio::try_join!(sending, listening).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_survives_the_headers() {
        let filter = Filter {
            directory: "context".into(),
            follow: vec!["grüße.txt".into(), "100%41+".into()],
            include: Vec::new(),
            exclude: vec!["**/%41".into()],
        };
        assert_eq!(Filter::from_headers(&filter.to_headers()), filter);
        assert_eq!(crate::text(&filter.to_headers(), "exclude-patterns"), "**/%41");
    }
}
