//! `/_ping`, `/version`, `/info` and `/plugins`.

use agent_engine::image::ImageFilter;
use agent_engine::{ContainerState, Engine};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::Method;
use axum::response::IntoResponse;
use serde_json::{Map, Value, json};

use crate::error::ApiError;
use crate::product::{DEFAULT_RUNTIME, DOCKER_VERSION, RELEASE, RUNTIME, STORAGE_DRIVER};
use crate::state::Settings;
use crate::swarm;
use crate::version::{MAXIMUM, MINIMUM};

mod host;
pub(crate) mod usage;

/// `HEAD` and `GET /_ping`: the headers are what clients negotiate by.
pub(crate) async fn ping(State(settings): State<Settings>, method: Method) -> impl IntoResponse {
    let headers = [
        ("builder-version", "1"),
        ("swarm", swarm::status::header(&settings.cluster)),
        ("cache-control", "no-cache, no-store, must-revalidate"),
        ("pragma", "no-cache"),
    ];
    (headers, if method == Method::HEAD { "" } else { "OK" })
}

/// `GET /plugins`: the volume plugins that run on this host. None is installed or started by the engine.
pub(crate) async fn plugins(State(engine): State<Engine>) -> Json<Value> {
    Json(engine.volume_store().plugins().await.iter().map(|name| shown_plugin(name)).collect())
}

/// `GET /plugins/{name}/json`.
pub(crate) async fn plugin(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<Json<Value>, ApiError> {
    match engine.volume_store().plugins().await.contains(&name) {
        true => Ok(Json(shown_plugin(&name))),
        false => Err(ApiError::NoSuchPlugin(name)),
    }
}

fn shown_plugin(name: &str) -> Value {
    json!({
        "Id": name,
        "Name": name,
        "Enabled": true,
        "Settings": { "Mounts": [], "Env": [], "Args": [], "Devices": [] },
        "Config": {
            "Description": "Volume plugin that runs on the host",
            "Interface": { "Types": ["docker.volumedriver/1.0"], "Socket": format!("{name}.sock") },
        },
    })
}

/// `GET /version`. Docker's has a Go version, a commit and a time; this has none.
pub(crate) async fn version() -> Json<Value> {
    let kernel = host::kernel();
    let architecture = container_spec::architecture::host();
    Json(json!({
        "Platform": { "Name": "Roadstead" },
        "Components": [{
            "Name": "Engine",
            "Version": DOCKER_VERSION,
            "Details": {
                "ApiVersion": MAXIMUM.to_string(),
                "MinAPIVersion": MINIMUM.to_string(),
                "GitCommit": "",
                "GoVersion": "",
                "Os": "linux",
                "Arch": architecture,
                "KernelVersion": kernel,
                "Experimental": "false",
                "BuildTime": "",
            },
        }, {
            "Name": "Roadstead",
            "Version": RELEASE,
        }],
        "Version": DOCKER_VERSION,
        "ApiVersion": MAXIMUM.to_string(),
        "MinAPIVersion": MINIMUM.to_string(),
        "GitCommit": "",
        "GoVersion": "",
        "Os": "linux",
        "Arch": architecture,
        "KernelVersion": kernel,
        "Experimental": false,
        "BuildTime": "",
    }))
}

/// `GET /info`.
pub(crate) async fn info(
    State(engine): State<Engine>,
    State(settings): State<Settings>,
) -> Result<Json<Value>, ApiError> {
    let images = engine.images().summaries(&ImageFilter::default(), false).await?;
    let mut all = json!({ "Images": images.len(), "LoggingDriver": settings.log_driver });
    if let Value::Object(object) = &mut all {
        for part in [containers(&engine), identity(&engine), abilities(&engine, &settings), host::facts()] {
            if let Value::Object(part) = part {
                object.extend(part);
            }
        }
    }
    all["Plugins"]["Volume"] =
        ["local".to_owned()].into_iter().chain(engine.volume_store().plugins().await).collect();
    if let Some(swarm) = swarm::status::info(&settings.cluster).await {
        all["Swarm"] = swarm;
    }
    Ok(Json(all))
}

fn containers(engine: &Engine) -> Value {
    let containers = engine.list();
    let count = |state| containers.iter().filter(|container| container.state == state).count();
    let running = count(ContainerState::Running);
    let paused = count(ContainerState::Paused);
    json!({
        "Containers": containers.len(),
        "ContainersRunning": running,
        "ContainersPaused": paused,
        "ContainersStopped": containers.len() - running - paused,
    })
}

fn identity(engine: &Engine) -> Value {
    json!({
        "ID": engine.config().instance(),
        "ServerVersion": DOCKER_VERSION,
        "DockerRootDir": engine.config().data_dir,
        "SystemTime": jiff::Timestamp::now().to_string(),
        "Labels": [format!("roadstead.version={RELEASE}")],
        "Debug": false,
        "NFd": 0,
        "NGoroutines": 0,
        "NEventsListener": 0,
        "ExperimentalBuild": false,
        "ProductLicense": "",
        "Warnings": [],
        "HttpProxy": "",
        "HttpsProxy": "",
        "NoProxy": "",
        "Swarm": {
            "NodeID": "",
            "NodeAddr": "",
            "LocalNodeState": "inactive",
            "ControlAvailable": false,
            "Error": "",
            "RemoteManagers": null,
        },
    })
}

fn abilities(engine: &Engine, socket: &Settings) -> Value {
    let settings = &engine.config().registries;
    let registry = |name: &str, secure: bool| {
        let official = name == "docker.io";
        let mirrors = settings.mirrors(name);
        (name.to_owned(), json!({ "Name": name, "Mirrors": mirrors, "Secure": secure, "Official": official }))
    };
    let insecure = settings.insecure().map(|name| registry(name, false));
    let registries: Map<String, Value> =
        std::iter::once(registry("docker.io", true)).chain(insecure).collect();
    let users = if agent_engine::is_rootless() { "name=rootless" } else { "name=userns" };
    let mut security = vec!["name=seccomp,profile=builtin", users, "name=cgroupns"];
    if socket.no_new_privileges {
        security.push("name=no-new-privileges");
    }
    json!({
        "Driver": STORAGE_DRIVER,
        // By this, buildx and Compose know that an image may have several platforms and attestations.
        "DriverStatus": [["driver-type", "io.containerd.snapshotter.v1"]],
        "Plugins": {
            "Network": ["bridge", "host", "macvlan", "null", "overlay"],
            "Authorization": null,
            "Log": ["awslogs", "fluentd", "gcplogs", "gelf", "journald", "json-file", "local", "none", "splunk", "syslog"],
        },
        "Runtimes": {
            DEFAULT_RUNTIME: { "path": engine.config().keeper_program },
            RUNTIME: { "path": engine.config().keeper_program },
        },
        "DefaultRuntime": DEFAULT_RUNTIME,
        // Containers keep running while the agent is down.
        "LiveRestoreEnabled": true,
        "Isolation": "",
        "InitBinary": "",
        "ContainerdCommit": { "ID": "" },
        "RuncCommit": { "ID": "" },
        "InitCommit": { "ID": "" },
        "SecurityOptions": security,
        "DefaultAddressPools": null,
        "GenericResources": null,
        "IndexServerAddress": "https://index.docker.io/v1/",
        "RegistryConfig": {
            "InsecureRegistryCIDRs": ["::1/128", "127.0.0.0/8"],
            "IndexConfigs": registries,
            "Mirrors": [],
        },
    })
}
