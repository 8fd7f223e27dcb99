//! Request bodies. JSON is read as Go reads it: `null` is the same as a missing field, and field names match in any
//! case.

use std::time::Duration;

use agent_engine::EngineError;
use axum::body::{Body, BodyDataStream, Bytes};
use axum::extract::Request;
use futures::StreamExt as _;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::error::ApiError;

mod names;

/// The limit of [`whole`].
const MAX_BODY_BYTES: usize = 1 << 20;
/// Chunks of an uploaded archive that may wait for the disk.
const MAX_QUEUED_CHUNKS: usize = 4;
/// For the rest of an upload, once the engine has accepted or refused the archive.
const UPLOAD_END_TIMEOUT: Duration = Duration::from_secs(60);
/// For a body that is not needed.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

/// The body of a request whose connection is then upgraded.
pub(crate) async fn whole(request: Request) -> Result<Bytes, ApiError> {
    let bytes = axum::body::to_bytes(request.into_body(), MAX_BODY_BYTES).await;
    bytes.map_err(|error| ApiError::BadRequest(format!("the body cannot be read: {error}")))
}

/// Parses a JSON body. An empty body, or `null`, has the default of every field.
pub(crate) fn read<T: DeserializeOwned + Default>(bytes: &[u8]) -> Result<T, ApiError> {
    if matches!(bytes.trim_ascii(), b"" | b"null") {
        return Ok(T::default());
    }
    // Docker takes a stray closing bracket for the end of the body.
    let mut values = serde_json::Deserializer::from_slice(bytes).into_iter();
    let first = values.next().and_then(Result::ok);
    let rest = bytes.get(values.byte_offset()..).unwrap_or_default().trim_ascii_start();
    match (first, rest.first()) {
        (Some(value), None | Some(b'}' | b']')) => value_of(value),
        _ => value_of(serde_json::from_slice(bytes).map_err(|error| invalid(&error))?),
    }
}

/// Converts JSON that is already parsed, by the rules of [`read`].
pub(crate) fn value_of<T: DeserializeOwned>(value: Value) -> Result<T, ApiError> {
    T::deserialize(names::AnyCase(without_nulls(value))).map_err(|error| invalid(&error))
}

fn invalid(error: &serde_json::Error) -> ApiError {
    ApiError::BadRequest(format!("invalid JSON: {error}"))
}

fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let given = fields.into_iter().filter(|(_, value)| !value.is_null());
            Value::Object(given.map(|(name, value)| (name, without_nulls(value))).collect())
        }
        Value::Array(items) => Value::Array(items.into_iter().map(without_nulls).collect()),
        plain => plain,
    }
}

/// Reads a body to its end. If the connection closed while the client is still sending, the client would see a broken
/// pipe and never the response.
pub(crate) async fn discard(mut chunks: BodyDataStream) {
    let read = async { while let Some(Ok(_)) = chunks.next().await {} };
    if tokio::time::timeout(DISCARD_TIMEOUT, read).await.is_err() {
        tracing::debug!("the body of a refused request did not end in time");
    }
}

/// Streams a body to `consume` as an archive. A chunk that is `None` says that the upload broke off. What `consume` leaves
/// unread is discarded, so that the client gets to read the response.
pub(crate) async fn upload<T>(
    body: Body,
    consume: impl AsyncFnOnce(mpsc::Receiver<Option<Bytes>>) -> Result<T, EngineError>,
) -> Result<T, EngineError> {
    let (sender, archive) = mpsc::channel(MAX_QUEUED_CHUNKS);
    let forwarding = forward(body, sender);
    let outcome = consume(archive).await;
    // A client that stalls gets its response all the same.
    let _ = tokio::time::timeout(UPLOAD_END_TIMEOUT, forwarding).await;
    outcome
}

fn forward(body: Body, sender: mpsc::Sender<Option<Bytes>>) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut chunks = body.into_data_stream();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.ok();
            let is_broken = chunk.is_none();
            if sender.send(chunk).await.is_err() {
                break;
            }
            if is_broken {
                return;
            }
        }
        drop(sender);
        discard(chunks).await;
    })
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Thing {
        names: Vec<String>,
        inner: Option<Box<Thing>>,
    }

    #[test]
    fn null_is_what_is_not_given() {
        let thing: Thing = read(br#"{"Names": null, "Inner": {"Names": null}, "Other": 1}"#).unwrap();
        assert_eq!(thing, Thing { names: Vec::new(), inner: Some(Box::default()) });
        assert_eq!(read::<Thing>(b" \n").unwrap(), Thing::default());
        assert_eq!(read::<Thing>(b"null\n").unwrap(), Thing::default(), "older clients commit with this");
        assert!(read::<Thing>(b"{} }").is_ok() && read::<Thing>(b"{} {}").is_err());
        assert!(read::<Thing>(b"{").is_err() && read::<Thing>(br#"{"Names": 1}"#).is_err());
    }

    #[test]
    fn an_empty_array_counts_as_an_object_and_other_types_do_not() {
        assert_eq!(read::<Thing>(br#"{"Inner":[]}"#).unwrap().inner, Some(Box::default()));
        for (text, expected) in [
            (r#"{"Inner":"x"}"#, "invalid type: string, expected struct Thing"),
            (r#"{"Inner":[["a"]]}"#, "invalid type: array, expected struct Thing"),
            (r#"{"Names":{}}"#, "invalid type: object, expected a sequence"),
            (r#"{"Names":[1]}"#, "invalid type: integer `1`, expected a string"),
        ] {
            assert_eq!(
                read::<Thing>(text.as_bytes()).unwrap_err().message(),
                format!("invalid JSON: {expected}")
            );
        }
    }

    #[tokio::test]
    async fn an_upload_that_breaks_off_is_not_taken_for_a_whole_archive() {
        let chunks = futures::stream::iter([Ok("tar"), Err(std::io::Error::other("reset"))]);
        let received = upload(Body::from_stream(chunks), async |mut archive| {
            Ok([archive.recv().await, archive.recv().await, archive.recv().await])
        });
        assert_eq!(received.await.unwrap(), [Some(Some("tar".into())), Some(None), None]);
    }
}
