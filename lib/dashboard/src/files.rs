//! Reads and downloads the file of a volume that an address names: `/SECTION/VOLUME?node=NODE&path=PATH`.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures::TryStreamExt as _;
use http::header;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use proto::Streaming;
use proto::v1::volume_files_client::VolumeFilesClient;
use proto::v1::{self, ReadVolumeFileResponse};
use tonic::Status;

use crate::Result;
use crate::url::Url;
use crate::view::View;

/// A file's name need not be UTF-8, as a parameter must.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Directory,
    Regular,
    Link,
    Special,
}

pub(crate) fn kind(file: &v1::FileInfo) -> Kind {
    match file.mode & 0o170_000 {
        0o040_000 => Kind::Directory,
        0o100_000 => Kind::Regular,
        0o120_000 => Kind::Link,
        _ => Kind::Special,
    }
}

/// The names in an address's path.
pub(crate) fn path(url: &Url) -> Vec<Vec<u8>> {
    let names = url.get("path").split('/').filter(|name| !name.is_empty());
    names.map(|name| percent_decode_str(name).collect()).collect()
}

pub(crate) fn with_path(url: &Url, names: &[Vec<u8>]) -> Url {
    url.without(&["q", "page"]).with("path", percent_encode(&names.join(&b'/'), ESCAPED))
}

/// What is under the path, and its content. `max_bytes` of 0 means all.
pub(crate) async fn read(
    view: &View,
    max_bytes: u64,
) -> Result<(ReadVolumeFileResponse, Streaming<ReadVolumeFileResponse>)> {
    let url = &view.url;
    let request =
        v1::ReadVolumeFileRequest { volume: url.object.clone(), path: path(url).join(&b'/'), max_bytes };
    let mut client = VolumeFilesClient::new(view.agent(url.get("node")));
    let mut stream = client.read_volume_file(request).await?.into_inner();
    Ok((stream.message().await?.unwrap_or_default(), stream))
}

/// A container wrote the file, so no browser may take it for a page or a script of this site.
pub(crate) async fn download(view: &View) -> Result<Response> {
    let (first, content) = read(view, 0).await?;
    let file = first.file.filter(|file| kind(file) == Kind::Regular);
    let file = file.ok_or_else(|| Status::invalid_argument("only a regular file can be downloaded"))?;
    let name = percent_encode(&file.name, NON_ALPHANUMERIC);
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, file.size.to_string()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename*=UTF-8''{name}")),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'; sandbox".to_owned()),
    ];
    Ok((headers, Body::from_stream(content.map_ok(|message| message.data))).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_of_a_file_survives_an_address() {
        let names = [b"50%2F &#?".to_vec(), b"\xff\n".to_vec(), "größe".into()];
        let address = with_path(&Url::object("files", "data"), &names).to_string();
        assert_eq!(path(&Url::from(&address.parse::<http::Uri>().unwrap())), names);
    }
}
