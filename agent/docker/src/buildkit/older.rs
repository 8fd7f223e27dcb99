//! `POST /build?version=2`: BuildKit as Docker's client spoke it before there was `buildx` (Docker 18.09 to 22, Debian 12's among them).
//! What the client has comes over its session, and what happens is sent in lines, each with the message that others get by gRPC.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;

use agent_engine::content::Digest;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bollard_buildkit_proto::moby::buildkit::v1::{Exporter, SolveRequest};
use futures::stream;
use prost::Message as _;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tonic::Status;

use super::BuildKit;
use crate::error::ApiError;
use crate::query::{Params, flag, text};

/// Lines that wait for a slow client.
const WAITING: usize = 64;

/// What `--output` says.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    r#type: String,
    attrs: Option<HashMap<String, String>>,
}

impl Output {
    /// With the names of `--tag`, unless it has its own.
    fn exporter(self, (key, names): &(String, String)) -> Exporter {
        let mut attrs = self.attrs.unwrap_or_default();
        attrs.entry(key.clone()).or_insert_with(|| names.clone());
        Exporter { r#type: self.r#type, attrs }
    }
}

/// Builds what the client's session has.
pub(crate) async fn build(State(kit): State<BuildKit>, params: &Params) -> Result<Response, ApiError> {
    let wanted = |name: &str| text(params, name).unwrap_or_default().to_owned();
    let outputs = match wanted("outputs").as_str() {
        "" => None,
        text => serde_json::from_str::<Option<Vec<Output>>>(text)
            .map_err(|error| ApiError::BadRequest(format!("outputs: {error}")))?,
    };
    let names: Vec<&str> =
        params.iter().filter(|(key, _)| key == "t").map(|(_, name)| name.as_str()).collect();
    let name = ("name".to_owned(), names.join(","));
    let exporters = match outputs.unwrap_or_default() {
        none if none.is_empty() => vec![Exporter { r#type: "moby".to_owned(), attrs: [name].into() }],
        outputs => outputs.into_iter().map(|output| output.exporter(&name)).collect(),
    };
    let id = if wanted("buildid").is_empty() { wanted("session") } else { wanted("buildid") };
    let request =
        SolveRequest { r#ref: id, session: wanted("session"), exporters, ..SolveRequest::default() };
    let (mut attributes, quiet) = (attributes(params)?, flag(params, "q"));
    // Another context than the client's own.
    let remote = Some(wanted("remote")).filter(|remote| remote.contains([':', '/']));
    attributes.extend(remote.map(|address| ("context".to_owned(), address)));
    let (lines, received) = mpsc::channel::<Value>(WAITING);
    tokio::spawn(async move {
        let (job, _) = kit.jobs.begin(&request);
        let work = async {
            let built = async {
                let (name, _) = kit.build(&job, &attributes).await?;
                let image = job.kept(&name).ok_or_else(|| Status::internal("the image is lost"))?;
                kit.export(&job, &image).await.map(|_| image)
            };
            let built = built.await;
            job.end();
            built
        };
        let tell = async {
            let mut known = 0;
            while let Some(news) = job.after(known).await {
                known += news.len();
                for one in news {
                    let line =
                        json!({ "id": "moby.buildkit.trace", "aux": STANDARD.encode(one.encode_to_vec()) });
                    if lines.send(line).await.is_err() {
                        return;
                    }
                }
            }
        };
        let (mut work, mut tell) = (Box::pin(work), Box::pin(tell));
        let built = tokio::select! {
            biased;
            built = &mut work => built,
            // The client has gone, and the build with it.
            () = &mut tell => return,
        };
        tell.await;
        let last = last(built);
        if quiet && let Some(id) = last["aux"]["ID"].as_str() {
            let _ = lines.send(json!({ "stream": format!("{id}\n") })).await;
        }
        let _ = lines.send(last).await;
    });
    let lines = stream::unfold(received, |mut received| async {
        let line = received.recv().await?;
        Some((Ok::<_, Infallible>(format!("{line}\r\n")), received))
    });
    Ok(([(CONTENT_TYPE, "application/json")], Body::from_stream(lines)).into_response())
}

/// The last line: the image's id, or why there is none.
fn last(built: Result<Digest, Status>) -> Value {
    match built {
        Ok(image) => json!({ "id": "moby.image.id", "aux": { "ID": image.to_string() } }),
        Err(status) => {
            let message = status.message();
            json!({ "errorDetail": { "message": message }, "error": message })
        }
    }
}

/// The parameters of the address as BuildKit has them.
fn attributes(params: &Params) -> Result<HashMap<String, String>, ApiError> {
    let mut attributes = HashMap::new();
    for (key, prefix) in [("buildargs", "build-arg"), ("labels", "label")] {
        let Some(text) = text(params, key).filter(|text| !text.is_empty()) else { continue };
        let read: Option<BTreeMap<String, Option<String>>> =
            serde_json::from_str(text).map_err(|error| ApiError::BadRequest(format!("{key}: {error}")))?;
        let read = read.unwrap_or_default().into_iter();
        attributes.extend(read.filter_map(|(name, value)| Some((format!("{prefix}:{name}"), value?))));
    }
    for (key, name) in [
        ("dockerfile", "filename"),
        ("target", "target"),
        ("networkmode", "force-network-mode"),
        ("platform", "platform"),
        ("shmsize", "shm-size"),
    ] {
        let value = text(params, key).filter(|value| !matches!(*value, "" | "0"));
        attributes.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    }
    if flag(params, "nocache") {
        attributes.insert("no-cache".to_owned(), String::new());
    }
    if flag(params, "pull") {
        attributes.insert("image-resolve-mode".to_owned(), "pull".to_owned());
    }
    let hosts = params.iter().filter(|(key, _)| key == "extrahosts");
    let hosts: Vec<String> = hosts.map(|(_, host)| host.replacen(':', "=", 1)).collect();
    if !hosts.is_empty() {
        attributes.insert("add-hosts".to_owned(), hosts.join(","));
    }
    Ok(attributes)
}
