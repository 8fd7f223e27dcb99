//! Reads a volume of a Docker host. Docker's API gives out only the files of containers, so one is created, and never started.

use http::Method;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};

use super::Upload;
use crate::cmd::import::docker::{Connection, MAX_RESPONSE_BYTES, Why, converse};
use crate::error::{CommandError, Kind};
use crate::output;

/// No image has a volume of its own below it, and its archive is named `data`.
const TARGET: &str = "/.roadstead-import/data";

struct Api(http1::SendRequest<Full<Bytes>>);

impl Api {
    async fn over(connection: Connection) -> Result<Self, Why> {
        let (requests, driver) = http1::handshake(TokioIo::new(connection)).await?;
        // Its failure is that of the next request.
        tokio::spawn(driver);
        Ok(Self(requests))
    }

    async fn send(&mut self, method: Method, path: &str, body: Option<Value>) -> Result<Incoming, Why> {
        let request = http::Request::builder()
            .method(method)
            .uri(path)
            .header("host", "docker")
            .header("content-type", "application/json");
        self.0.ready().await?;
        let response = self
            .0
            .send_request(request.body(body.map(|body| body.to_string()).unwrap_or_default().into())?)
            .await?;
        match response.status() {
            status if status.is_success() => Ok(response.into_body()),
            status => Err(read_json(response.into_body()).await?["message"]
                .as_str()
                .unwrap_or(status.as_str())
                .into()),
        }
    }

    async fn call(&mut self, method: Method, path: &str, body: Option<Value>) -> Result<Value, Why> {
        read_json(self.send(method, path, body).await?).await
    }
}

async fn read_json(body: Incoming) -> Result<Value, Why> {
    Ok(serde_json::from_slice(&Limited::new(body, MAX_RESPONSE_BYTES).collect().await?.to_bytes())
        .unwrap_or_default())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Requests that leave the host as it was.
type Undo = Vec<(Method, String)>;

pub(super) async fn copy(
    host: &str,
    volume: &str,
    pause: bool,
    upload: &mut Upload,
) -> Result<(), CommandError> {
    if !container_spec::mount::is_volume_name(volume) {
        return Err(CommandError::new(Kind::Usage, format!("{volume:?} is not the name of a volume")));
    }
    let mut undo = Undo::new();
    let reading = converse(host, async |connection| {
        read(Api::over(connection).await?, volume, pause, upload, &mut undo).await
    });
    let copied = tokio::select! {
        copied = Box::pin(reading) => copied,
        _ = tokio::signal::ctrl_c() => Err(CommandError::internal("cancelled; nothing was imported")),
    };
    // On connections of their own: the first one may be broken, or in the middle of the archive.
    for (method, path) in undo.into_iter().rev() {
        let undone = converse(host, async |connection| {
            Api::over(connection).await?.call(method.clone(), &path, None).await
        });
        if !matches!(Box::pin(undone).await, Ok(Ok(_))) {
            output::warnings(&[format!(
                "{host} is not as it was, because {method} {path} failed; see `docker ps --all` there"
            )]);
        }
    }
    copied?.map_err(|why| {
        CommandError::new(Kind::Unavailable, format!("cannot copy volume {volume} from {host}: {why}"))
    })
}

async fn read(
    mut api: Api,
    volume: &str,
    pause: bool,
    upload: &mut Upload,
    undo: &mut Undo,
) -> Result<(), Why> {
    // A container would create a missing one.
    api.call(Method::GET, &format!("/volumes/{volume}"), None).await?;
    let containers = api.call(Method::GET, "/containers/json", None).await?;
    let writes = |container: &&Value| {
        container["State"] == "running"
            && items(&container["Mounts"]).any(|mount| mount["Name"] == volume && mount["RW"] == true)
    };
    let writers: Vec<&Value> = items(&containers).filter(writes).collect();
    if let Some(writer) = writers.first().filter(|_| !pause) {
        let name = writer["Names"][0].as_str().unwrap_or_default().trim_start_matches('/');
        return Err(format!("container {name} is writing to it; stop it, or add --pause").into());
    }
    let usage = api.call(Method::GET, "/system/df?type=volume", None).await.unwrap_or_default();
    let size = items(&usage["Volumes"])
        .find(|known| known["Name"] == volume)
        .and_then(|known| known["UsageData"]["Size"].as_u64());
    upload.expected_bytes = size.unwrap_or_default();

    let helper = create_helper(&mut api, volume).await?;
    undo.push((Method::DELETE, format!("/containers/{helper}?v=true")));
    for id in writers.iter().filter_map(|writer| writer["Id"].as_str()) {
        undo.push((Method::POST, format!("/containers/{id}/unpause")));
        api.call(Method::POST, &format!("/containers/{id}/pause"), None).await?;
    }
    let mut archive =
        api.send(Method::GET, &format!("/containers/{helper}/archive?path={TARGET}"), None).await?;
    while let Some(frame) = archive.frame().await
        && upload.send(frame?.into_data().unwrap_or_default().into()).await
    {}
    Ok(())
}

async fn create_helper(api: &mut Api, volume: &str) -> Result<String, Why> {
    let images = api.call(Method::GET, "/images/json", None).await?;
    let image = images[0]["Id"].as_str().ok_or("the host has no image to create a container of; pull any")?;
    let mount = json!({ "Type": "volume", "Source": volume, "Target": TARGET, "ReadOnly": true, "VolumeOptions": { "NoCopy": true } });
    let config = json!({ "Image": image, "Cmd": ["true"], "HostConfig": { "NetworkMode": "none", "Mounts": [mount] } });
    Ok(api.call(Method::POST, "/containers/create", Some(config)).await?["Id"]
        .as_str()
        .unwrap_or_default()
        .to_owned())
}
