//! Files of containers: `/containers/{name}/archive`, `/export` and `/changes`. Archives are plain tar.

use agent_engine::files::{ChangeKind, CopyStep, FileInfo, FileKind};
use agent_engine::{CopySteps, Engine, EngineError};
use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::stream;
use serde_json::{Value, json};

use crate::body::upload;
use crate::error::ApiError;
use crate::query::{Params, text};

/// A path's `stat`, as JSON in base64.
const STAT_HEADER: HeaderName = HeaderName::from_static("x-docker-container-path-stat");
/// The longest chain of symbolic links that is followed.
const MAX_SYMLINKS: usize = 40;

fn path(params: &Params) -> Result<Vec<u8>, ApiError> {
    match text(params, "path").filter(|path| !path.is_empty()) {
        Some(path) => Ok(path.as_bytes().to_vec()),
        None => Err(ApiError::BadRequest("bad parameter: path must be specified".to_owned())),
    }
}

/// `HEAD /containers/{name}/archive`.
pub(crate) async fn stat(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let name = name.trim_start_matches('/');
    let path = path(&params)?;
    let found = engine.stat_file(name, path.clone(), false).await?;
    Ok(headers(&engine, name, &path, &found).await.into_response())
}

/// `GET /containers/{name}/archive`.
pub(crate) async fn read(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let name = name.trim_start_matches('/');
    let path = path(&params)?;
    // With a trailing "/.", the entries are named relative to the directory.
    let inside = if path.ends_with(b"/.") { b".".to_vec() } else { Vec::new() };
    let mut steps = engine.read_files(name, path.clone(), false, inside, false)?;
    let found = match steps.recv().await {
        Some(Ok(CopyStep::Info(found))) => found,
        Some(Err(error)) => return Err(error.into()),
        _ => return Err(EngineError::Closed.into()),
    };
    let headers = headers(&engine, name, &path, &found).await;
    Ok((headers, [(CONTENT_TYPE, "application/x-tar")], body(steps)).into_response())
}

/// `GET /containers/{name}/export`: a container's file system without its mounts.
pub(crate) async fn export(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    let steps = engine.export(name.trim_start_matches('/'), false)?;
    Ok(([(CONTENT_TYPE, "application/octet-stream")], body(steps)).into_response())
}

/// Streams an archive. An error after the first byte aborts the response.
fn body(steps: CopySteps) -> Body {
    let pieces = stream::unfold(steps, |mut steps| async {
        loop {
            match steps.recv().await? {
                Ok(CopyStep::Info(_)) => {}
                Ok(CopyStep::Data(data)) => return Some((Ok(data), steps)),
                Ok(CopyStep::Done(_)) => return None,
                Err(error) => {
                    tracing::warn!(%error, "the transfer of a docker client's archive was interrupted");
                    return Some((Err(error), steps));
                }
            }
        }
    });
    Body::from_stream(pieces)
}

/// `PUT /containers/{name}/archive`. Files get the owners that the archive names.
pub(crate) async fn write(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
    archive: Body,
) -> Result<StatusCode, ApiError> {
    let name = name.trim_start_matches('/');
    let path = path(&params)?;
    let container = engine.inspect(name)?;
    if container.config.read_only_root && !is_writable_mount(&container, &path) {
        return Err(ApiError::Forbidden("container rootfs is marked read-only".to_owned()));
    }
    upload(archive, async |archive| engine.write_files(name, path, true, archive).await).await?;
    Ok(StatusCode::OK)
}

/// Whether `path` is on a writable mount.
fn is_writable_mount(container: &agent_engine::Container, path: &[u8]) -> bool {
    let path = String::from_utf8_lossy(path);
    let holds =
        |target: &str| path.strip_prefix(target).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    container.config.mounts.iter().any(|mount| !mount.read_only && holds(mount.target.trim_end_matches('/')))
}

/// `GET /containers/{name}/changes`.
pub(crate) async fn changes(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let changes = engine.changes(name.trim_start_matches('/')).await?;
    if changes.is_empty() {
        return Ok(Json(Value::Null));
    }
    let row = |change: &agent_engine::files::Change| {
        let kind = match change.kind {
            ChangeKind::Changed => 0,
            ChangeKind::Added => 1,
            ChangeKind::Deleted => 2,
        };
        json!({ "Path": String::from_utf8_lossy(&change.path), "Kind": kind })
    };
    Ok(Json(changes.iter().map(row).collect()))
}

async fn headers(engine: &Engine, container: &str, path: &[u8], found: &FileInfo) -> HeaderMap {
    let target = if found.kind == FileKind::Symlink {
        resolve_link(engine, container, path, found).await
    } else {
        String::new()
    };
    let seconds = found.mtime.0;
    let nanoseconds = i32::try_from(found.mtime.1).unwrap_or(0);
    let time = jiff::Timestamp::new(seconds, nanoseconds).unwrap_or_default();
    let stat = json!({
        "name": String::from_utf8_lossy(&found.name),
        "size": found.size,
        "mode": mode(found.mode),
        "mtime": time.to_string(),
        "linkTarget": target,
    });
    let value = HeaderValue::from_str(&STANDARD.encode(stat.to_string()));
    value.map(|value| (STAT_HEADER, value)).into_iter().collect()
}

/// The absolute path at the end of a chain of symbolic links.
async fn resolve_link(engine: &Engine, container: &str, path: &[u8], found: &FileInfo) -> String {
    let mut at = String::from_utf8_lossy(path).into_owned();
    let mut link = found.link.clone();
    for _ in 0..MAX_SYMLINKS {
        at = link_target(&at, &String::from_utf8_lossy(&link));
        match engine.stat_file(container, at.clone().into_bytes(), false).await {
            Ok(next) if next.kind == FileKind::Symlink => link = next.link,
            _ => break,
        }
    }
    at
}

/// The target of a link at `path`, without "." and "..".
fn link_target(path: &str, link: &str) -> String {
    let folder = path.trim_end_matches('/').rsplit_once('/').map_or("", |(folder, _)| folder);
    let whole = if link.starts_with('/') { link.to_owned() } else { format!("{folder}/{link}") };
    let mut parts: Vec<&str> = Vec::new();
    for part in whole.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop(),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// A Unix mode as Go's `os.FileMode`.
fn mode(unix: u32) -> u32 {
    let kind = match unix & 0o170_000 {
        0o040_000 => 1 << 31,
        0o120_000 => 1 << 27,
        0o060_000 => 1 << 26,
        0o020_000 => 1 << 26 | 1 << 21,
        0o010_000 => 1 << 25,
        0o140_000 => 1 << 24,
        _ => 0,
    };
    let bits = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];
    let special = bits.iter().filter(|(bit, _)| unix & bit != 0).fold(0, |all, (_, go)| all | go);
    kind | special | unix & 0o777
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_those_of_go() {
        assert_eq!(mode(0o100_644), 0o644);
        assert_eq!(mode(0o040_755), 0x8000_0000 | 0o755);
        assert_eq!(mode(0o041_777), 0x8010_0000 | 0o777);
        assert_eq!(mode(0o120_777), 0x0800_0000 | 0o777);
        assert_eq!(mode(0o104_755), 0x0080_0000 | 0o755);
    }

    #[test]
    fn links_lead_from_where_they_are() {
        for (path, link, target) in [
            ("/etc/os-release", "../usr/lib/os-release", "/usr/lib/os-release"),
            ("/a/b/", "c", "/a/c"),
            ("/a", "/x/./y", "/x/y"),
            ("a", "../../..", "/"),
        ] {
            assert_eq!(link_target(path, link), target, "{path} -> {link}");
        }
    }
}
