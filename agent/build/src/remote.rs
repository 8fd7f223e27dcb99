//! Contexts that are somewhere else: a repository, an archive or a Dockerfile of the web.

use agent_engine::content::Digest;
use agent_engine::{Building, Engine, EngineError, web};
use bytes::Bytes;
use tokio::sync::mpsc;

use crate::repository::Repository;

/// Longest Dockerfile, in bytes.
const MOST: u64 = 4 << 20;

/// What an address brought.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Remote {
    /// Files, as [`Building::take_in`] names them.
    Files(Digest),
    /// The text of a Dockerfile, without any files.
    Dockerfile(String),
}

/// Brings a context from its address. A token opens repositories that are not for everybody.
///
/// # Errors
/// When there is nothing, or it is neither of these.
pub async fn fetch_context(
    engine: &Engine,
    building: &Building,
    address: &str,
    token: Option<&[u8]>,
) -> Result<Remote, EngineError> {
    let refuse =
        |reason: String| EngineError::Invalid { field: "context", rule: format!("{address}: {reason}") };
    if let Some(repository) = Repository::parse(address) {
        let (tree, _) = repository.fetch(engine, building, token, false).await?;
        return Ok(Remote::Files(tree));
    }
    if !address.starts_with("http://") && !address.starts_with("https://") {
        return Err(refuse("it is the address of no repository and of no archive".to_owned()));
    }
    let mut pieces = web::download(address).await?.pieces;
    // What is short and no archive is a Dockerfile.
    let mut first = Vec::new();
    while first.len() < 512 {
        match pieces.recv().await {
            Some(Some(piece)) => first.extend_from_slice(&piece),
            Some(None) => return Err(refuse("the download broke off".to_owned())),
            None => break,
        }
    }
    let (sender, archive) = mpsc::channel(4);
    if std::str::from_utf8(&first).is_ok() && first.get(257..262) != Some(b"ustar") {
        while let Some(Some(piece)) = pieces.recv().await {
            first.extend_from_slice(&piece);
            if first.len() as u64 > MOST {
                return Err(refuse(format!("a Dockerfile has at most {MOST} bytes")));
            }
        }
        return Ok(Remote::Dockerfile(String::from_utf8_lossy(&first).into_owned()));
    }
    tokio::spawn(async move {
        let mut next = Some(Some(Bytes::from(first)));
        while let Some(piece) = next {
            if sender.send(piece).await.is_err() {
                return;
            }
            next = pieces.recv().await;
        }
    });
    Ok(Remote::Files(building.take_in(archive).await?))
}
