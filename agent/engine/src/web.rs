//! Files of the web that images are made of. They are anybody's: what is checked of them is up to whoever asks.

use std::time::Duration;

use bytes::Bytes;
use reqwest::header::{AUTHORIZATION, CONTENT_DISPOSITION, ETAG, HeaderName, LAST_MODIFIED};
use reqwest::{Client, Response, Url};
use tokio::sync::mpsc;

use crate::EngineError;

/// Time for connecting, and without a single byte.
const CONNECT: Duration = Duration::from_secs(20);
const STALLED: Duration = Duration::from_secs(60);
/// Pieces that wait to be taken.
const PIECES: usize = 8;

/// A file that begins to arrive.
#[derive(Debug)]
pub struct Download {
    /// What it is called: as its server says, or by its address.
    pub name: Option<String>,
    /// When it was changed, as its server says.
    pub modified: Option<String>,
    /// Its server's mark of this version.
    pub version: Option<String>,
    /// All of it; `None` in it says that it broke off.
    pub pieces: mpsc::Receiver<Option<Bytes>>,
}

/// Asks for a file, by http or https.
pub async fn download(address: &str) -> Result<Download, EngineError> {
    download_with(address, None).await
}

/// As [`download`], with a value for the `Authorization` header. A redirect to another host does not get it.
///
/// # Errors
/// As [`download`], and when the value cannot be a header.
pub async fn download_with(address: &str, authorization: Option<&str>) -> Result<Download, EngineError> {
    let failed = |why: String| EngineError::invalid("address", format!("{address}: {why}"));
    let url = Url::parse(address).map_err(|fault| failed(fault.to_string()))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(failed("only http:// and https:// are supported".to_owned()));
    }
    let mut get = client(url.scheme() == "http").map_err(|fault| failed(innermost(&fault)))?.get(url);
    if let Some(value) = authorization {
        get = get.header(AUTHORIZATION, value);
    }
    let response = get.send().await.map_err(|fault| failed(innermost(&fault)))?;
    if !response.status().is_success() {
        return Err(failed(format!("the server answered {}", response.status())));
    }
    let header = |name: HeaderName| response.headers().get(name)?.to_str().ok().map(str::to_owned);
    let said = header(CONTENT_DISPOSITION).and_then(|value| named(&value));
    let (sender, pieces) = mpsc::channel(PIECES);
    let download = Download {
        name: said
            .or_else(|| response.url().path_segments()?.next_back().map(str::to_owned))
            .filter(|name| !name.is_empty()),
        modified: header(LAST_MODIFIED),
        version: header(ETAG),
        pieces,
    };
    tokio::spawn(pass_on(response, sender));
    Ok(download)
}

/// The host that a download from this address asks, without its port.
#[must_use]
pub fn host(address: &str) -> Option<String> {
    Some(Url::parse(address).ok()?.host_str()?.trim_matches(['[', ']']).to_owned())
}

fn client(plain: bool) -> reqwest::Result<Client> {
    tls_provider::install();
    let builder = Client::builder()
        .user_agent(concat!("roadstead/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT)
        .read_timeout(STALLED);
    // Without certificates it builds on hosts that have none; a redirect to https then fails.
    builder.build().or_else(|fault| match plain {
        true => Client::builder().connect_timeout(CONNECT).read_timeout(STALLED).tls_certs_only([]).build(),
        false => Err(fault),
    })
}

async fn pass_on(mut response: Response, pieces: mpsc::Sender<Option<Bytes>>) {
    loop {
        let piece = match response.chunk().await {
            Ok(Some(piece)) => Some(piece),
            Ok(None) => return,
            Err(error) => {
                tracing::warn!(%error, "a download was interrupted");
                None
            }
        };
        let is_broken = piece.is_none();
        if pieces.send(piece).await.is_err() || is_broken {
            return;
        }
    }
}

/// The file's name in `attachment; filename="a.tar"`.
fn named(disposition: &str) -> Option<String> {
    let name = disposition.split(';').find_map(|part| part.trim().strip_prefix("filename="))?;
    let name = name.trim_matches('"').rsplit('/').next()?;
    (!name.is_empty() && !matches!(name, "." | "..")).then(|| name.to_owned())
}

/// The innermost cause says what happened; the outer ones only where in the library.
fn innermost(fault: &dyn std::error::Error) -> String {
    fault.source().map_or_else(|| fault.to_string(), innermost)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_no_path() {
        assert_eq!(named("attachment; filename=\"a b.tar\""), Some("a b.tar".to_owned()));
        assert_eq!(named("attachment; filename=../../etc/x"), Some("x".to_owned()));
        assert_eq!(named("inline"), None);
        assert_eq!(named("attachment; filename=\"..\""), None);
    }

    #[tokio::test]
    async fn what_is_no_address_of_the_web_is_refused() {
        for address in ["file:///etc/passwd", "harbour", "ftp://a/b"] {
            assert!(download(address).await.unwrap_err().to_string().contains(address), "{address}");
        }
    }
}
