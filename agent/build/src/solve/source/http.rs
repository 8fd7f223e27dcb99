//! A download, or a client's standard input, as a directory of one file.

use std::os::unix::fs::PermissionsExt as _;

use agent_engine::content::{Algorithm, Digest, Hasher};
use agent_engine::files::{Tree, archive};
use agent_engine::web;
use buildkit::upload::upload_client::UploadClient;
use futures::{StreamExt as _, stream};
use tokio::io::AsyncWriteExt as _;
use tokio_stream::wrappers::ReceiverStream;

use crate::error::{Failure, Result};
use crate::options::Options;
use crate::plan::source::{file_name, redacted};
use crate::scratch::Scratch;
use crate::session::request;
use crate::snapshot::Files;
use crate::solve::Build;

pub(super) async fn download(build: &Build, url: &str, options: &Options) -> Result<Files> {
    let expected = options.parse::<Digest>("http.checksum")?;
    let shown = redacted(url);
    let (mut chunks, modified) =
        match url.strip_prefix(buildkit::UPLOADS).filter(|path| path.starts_with('/')) {
            Some(path) => {
                let upload = UploadClient::new(build.client.session()?.channel.clone())
                    .pull(request(stream::empty(), "urlpath", path))
                    .await?;
                (upload.into_inner().map(|message| Some(message.ok()?.data.into())).boxed(), None)
            }
            None => web::download_with(url, authorization(build, url, options).await?.as_deref())
                .await
                .map(|found| (ReceiverStream::new(found.pieces).boxed(), found.modified))?,
        };
    let scratch = Scratch::new(build.engine())?;
    let mut file = tokio::fs::File::create(scratch.path().join("file")).await?;
    let mut hasher = Hasher::new(expected.as_ref().map_or(Algorithm::Sha256, Digest::algorithm));
    while let Some(chunk) = chunks.next().await {
        let chunk: bytes::Bytes = chunk.ok_or_else(|| Failure::DownloadInterrupted(shown.clone()))?;
        hasher.update(&chunk);
        file.write_all(&chunk).await?;
    }
    file.flush().await?;
    let digest = hasher.finish();
    let file = file.into_std().await;
    if let Some(expected) = expected.filter(|expected| *expected != digest) {
        return Err(
            Failure::DigestMismatch { url: shown, actual: digest.into(), expected: expected.into() }.into()
        );
    }
    build.materials.lock().insert(shown, digest.to_string());
    let mode = options.get("http.perm").and_then(|mode| u32::from_str_radix(mode, 8).ok());
    file.set_permissions(std::fs::Permissions::from_mode(mode.unwrap_or(0o600) & 0o777))?;
    let modified = modified.and_then(|text| jiff::fmt::rfc2822::parse(&text).ok());
    let modified = modified.map(|time| time.timestamp().as_second().max(0));
    let seconds = modified.unwrap_or_default().unsigned_abs();
    file.set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_secs(seconds))?;
    let name = options.get("http.filename").unwrap_or(file_name(url));
    let packed = archive(Tree::open(scratch.path())?, "file".into(), name.into(), |_| true);
    Ok(Files { modified, ..Files::unpack(build.engine(), packed).await? })
}

/// The `Authorization` header, from the secret that the source names or from one for the URL's host.
async fn authorization(build: &Build, url: &str, options: &Options) -> Result<Option<String>> {
    let host = web::host(url).unwrap_or_default();
    let secrets = match options.get("http.authheadersecret") {
        Some(name) => vec![(name.to_owned(), "")],
        None => {
            vec![(format!("HTTP_AUTH_HEADER_{host}"), ""), (format!("HTTP_AUTH_TOKEN_{host}"), "Bearer ")]
        }
    };
    for (name, scheme) in secrets {
        if let Some(secret) = build.client.secret(&name).await? {
            return Ok(Some(format!("{scheme}{}", String::from_utf8_lossy(secret.trim_ascii()))));
        }
    }
    options
        .get("http.authheadersecret")
        .map_or(Ok(None), |name| Err(Failure::SecretNotFound(name.to_owned()).into()))
}
