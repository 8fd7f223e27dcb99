//! Google Cloud Logging. Credentials are the agent's application default credentials: a key file, or the instance's account.

use std::collections::BTreeMap;

use jiff::Timestamp;
use reqsign_core::{Context, Signer};
use reqsign_google::{Credential, DefaultCredentialProvider, RequestSigner};
use reqwest::Client;
use serde_json::{Value, json};

use crate::{Error, Line, Options, Source, Wrong, check, signing, unavailable};

/// The options of the driver.
pub const OPTIONS: &[&str] = &["gcp-project", "gcp-log-cmd", "gcp-meta-id", "gcp-meta-name", "gcp-meta-zone"];

/// A project, and what entries say of the instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    project: Option<String>,
    with_command: bool,
    instance: BTreeMap<&'static str, String>,
}

impl Target {
    /// Reads the options.
    pub fn new(options: &BTreeMap<String, String>) -> Result<Self, Wrong> {
        let options = Options(options);
        let meta = |field| Some((field, options.text(&format!("gcp-meta-{field}"))?));
        Ok(Self {
            project: options.text("gcp-project"),
            with_command: options.flag("gcp-log-cmd", false)?,
            instance: ["id", "name", "zone"].into_iter().filter_map(meta).collect(),
        })
    }
}

#[derive(Debug)]
pub(crate) struct Sink {
    target: Target,
    log: String,
    url: String,
    client: Client,
    signer: Signer<Credential>,
}

impl Sink {
    pub(crate) async fn open(target: Target) -> Result<Self, Error> {
        let client = crate::client().build().map_err(unavailable)?;
        let context = signing::context(&client);
        let project = match target.project.clone() {
            None => project_of_instance(&context).await,
            given => given,
        };
        let project = project.ok_or_else(|| Error::Unavailable("no project: set gcp-project".to_owned()))?;
        let endpoint = std::env::var("CLOUDSDK_API_ENDPOINT_OVERRIDES_LOGGING");
        let endpoint = endpoint.as_deref().unwrap_or("https://logging.googleapis.com").trim_end_matches('/');
        Ok(Self {
            target,
            log: format!("projects/{project}/logs/gcplogs-docker-driver"),
            url: format!("{endpoint}/v2/entries:write"),
            client,
            signer: Signer::new(context, DefaultCredentialProvider::new(), RequestSigner::new("logging")),
        })
    }

    pub(crate) async fn send(&self, source: &Source, lines: &[Line<'_>]) -> Result<(), Error> {
        let time = |ns: u64| Timestamp::from_nanosecond(ns.into()).unwrap_or_default().to_string();
        let mut container = json!({
            "id": source.id,
            "name": format!("/{}", source.name),
            "imageId": source.image_id,
            "imageName": source.image,
            "created": time(source.created_ms.saturating_mul(1_000_000)),
            "metadata": source.extra,
        });
        if self.target.with_command {
            container["command"] = json!(source.command);
        }
        let instance = &self.target.instance;
        let resource = match (instance.get("id"), instance.get("zone")) {
            (Some(id), Some(zone)) => {
                json!({ "type": "gce_instance", "labels": { "instance_id": id, "zone": zone } })
            }
            _ => json!({ "type": "global" }),
        };
        let entry = |line: &Line<'_>| {
            json!({
                // Makes a retry harmless.
                "insertId": format!("{:.12}-{}", source.id, line.time_ns),
                "timestamp": time(line.time_ns),
                "jsonPayload": { "instance": instance, "container": container, "message": line.text },
            })
        };
        let entries: Vec<_> = lines.iter().map(entry).collect();
        let body =
            json!({ "logName": self.log, "resource": resource, "entries": entries, "partialSuccess": true });
        let request =
            http::Request::post(&self.url).header("content-type", "application/json").body(body.to_string());
        check(signing::send(&self.client, &self.signer, request).await?, classify).await.map(drop)
    }
}

async fn project_of_instance(context: &Context) -> Option<String> {
    let host = std::env::var("GCE_METADATA_HOST").unwrap_or_else(|_| "metadata.google.internal".to_owned());
    let request = http::Request::get(format!("http://{host}/computeMetadata/v1/project/project-id"));
    let request = request.header("metadata-flavor", "Google").body(bytes::Bytes::new()).ok()?;
    let response = context.http_send(request).await.ok().filter(|response| response.status().is_success())?;
    String::from_utf8(response.into_body().into()).ok()
}

fn classify(body: &Value, message: String) -> Error {
    match body["error"]["status"].as_str() {
        Some("INVALID_ARGUMENT") => Error::Rejected(message),
        _ => Error::Unavailable(message),
    }
}
