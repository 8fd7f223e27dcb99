//! `POST /containers/create`: what a client asks for, turned into what the engine takes. One file per part: `host` is
//! the `HostConfig`, `confinement` what of it confines, `mounts` what is mounted, `ports` what is published, `endpoints`
//! the networks. What is asked for and cannot be had is refused by its name, never left out.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_engine::container::health::Healthcheck;
use agent_engine::image::Platform;
use agent_engine::isolation::NetworkMode;
use agent_engine::network::spec::is_foreign_option;
use agent_engine::{ContainerConfig, Engine};
use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use self::host::HostConfig;
pub(crate) use self::host::{RestartPolicy, window};
use crate::body;
use crate::error::ApiError;
use crate::query::{Params, text};
use crate::server::Settings;

mod confinement;
pub(crate) mod endpoints;
mod host;
mod mounts;
mod ports;
mod resources;

/// The seconds that mean "wait for ever".
const FOR_EVER: i64 = -1;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Asked {
    hostname: String,
    domainname: String,
    user: String,
    exposed_ports: BTreeMap<String, IgnoredAny>,
    tty: bool,
    open_stdin: bool,
    env: Vec<String>,
    cmd: Words,
    entrypoint: Words,
    healthcheck: Option<Check>,
    image: String,
    volumes: BTreeMap<String, IgnoredAny>,
    working_dir: String,
    network_disabled: bool,
    mac_address: String,
    labels: BTreeMap<String, String>,
    stop_signal: String,
    stop_timeout: Option<i64>,
    host_config: Value,
    networking_config: endpoints::NetworkingConfig,
}

/// A command is a list of words, or one.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum Words {
    List(Vec<String>),
    One(String),
}

impl Default for Words {
    fn default() -> Self {
        Self::List(Vec::new())
    }
}

impl Words {
    pub(crate) fn into_list(self) -> Vec<String> {
        match self {
            Self::List(words) => words,
            Self::One(word) => vec![word],
        }
    }
}

/// Times in nanoseconds; 0 is the image's.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Check {
    test: Vec<String>,
    interval: u64,
    timeout: u64,
    retries: u32,
    start_period: u64,
    start_interval: u64,
}

impl From<Check> for Healthcheck {
    fn from(check: Check) -> Self {
        let time = |nanoseconds: u64| (nanoseconds > 0).then(|| Duration::from_nanos(nanoseconds));
        Self {
            test: check.test,
            interval: time(check.interval),
            timeout: time(check.timeout),
            retries: (check.retries > 0).then_some(check.retries),
            start_period: time(check.start_period),
            start_interval: time(check.start_interval),
            restart_unhealthy: false,
        }
    }
}

/// `POST /containers/create`.
pub(crate) async fn create(
    State(engine): State<Engine>,
    State(settings): State<Settings>,
    params: Params,
    bytes: Bytes,
) -> Result<(StatusCode, Json<Value>), ApiError> {
    let (mut config, mut warnings) = config(body::read(&bytes)?, &settings.log_driver)?;
    config.platform = crate::image::one::platform(&params)?;
    let names_platform = config.platform.is_some();
    if let Some(name) = text(&params, "name").filter(|name| !name.is_empty()) {
        let name = name.strip_prefix('/').unwrap_or(name);
        if name.is_empty() {
            let rule = "Invalid container name (/), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed";
            return Err(ApiError::BadRequest(rule.to_owned()));
        }
        config.name = Some(name.to_owned());
    }
    mounts::check_sources(&config.mounts).await?;
    let confinement = &mut config.isolation.confinement;
    if !confinement.privileged {
        confinement.no_new_privileges.get_or_insert(settings.no_new_privileges);
    }
    warnings.extend(config.isolation.warnings());
    if config.isolation.namespaces.network == NetworkMode::Host && !config.ports.is_empty() {
        config.ports.clear();
        warnings.push("Published ports are discarded when using host network mode".to_owned());
    }
    let id = engine.create(config).await.map_err(|error| match ApiError::from(error) {
        // For clients "not found" is the image, which they would pull.
        error @ (ApiError::NoSuchNetwork(_) | ApiError::NoSuchContainer(_)) => {
            ApiError::BadRequest(error.message())
        }
        error => error,
    })?;
    if !names_platform && let Some(own) = engine.inspect(&id).ok().and_then(|made| made.config.platform) {
        warnings.push(format!(
            "The requested image's platform ({own}) does not match the detected host platform ({}) and no specific \
             platform was requested",
            Platform::host()
        ));
    }
    warnings.extend(engine.advice(&id).await);
    Ok((StatusCode::CREATED, Json(json!({ "Id": id, "Warnings": warnings }))))
}

/// What the engine is asked for, and warnings about options that have no effect.
fn config(asked: Asked, log_driver: &str) -> Result<(ContainerConfig, Vec<String>), ApiError> {
    if asked.image.is_empty() {
        return Err(ApiError::BadRequest("no image is named".to_owned()));
    }
    let mut config = ContainerConfig {
        image: asked.image,
        entrypoint: asked.entrypoint.into_list(),
        command: asked.cmd.into_list(),
        env: asked.env,
        user: asked.user,
        working_dir: asked.working_dir,
        hostname: asked.hostname,
        labels: asked.labels,
        terminal: asked.tty,
        open_stdin: asked.open_stdin,
        health: asked.healthcheck.map(Healthcheck::from),
        stop_grace: asked.stop_timeout.map(grace),
        ..ContainerConfig::default()
    };
    config.isolation.names.domainname = asked.domainname;
    config.isolation.stop_signal = asked.stop_signal;
    let exposed = asked.exposed_ports.keys().map(|text| ports::target(text));
    config.isolation.expose = exposed.collect::<Result<_, _>>()?;
    config.mounts = asked.volumes.into_keys().map(mounts::anonymous).collect();
    let host = HostConfig::read(&asked.host_config)?;
    let network = if asked.network_disabled { "none" } else { host.network_mode.as_str() };
    let (network, networks) = endpoints::of(network, asked.networking_config, &asked.mac_address)?;
    config.isolation.namespaces.network = network;
    config.networks = networks;
    let mut warnings = host.confinement.warnings();
    let unused = config
        .networks
        .iter()
        .flat_map(|endpoint| endpoint.options.keys())
        .filter(|name| is_foreign_option(name));
    warnings.extend(unused.map(|name| format!("Endpoint option {name:?} has no effect")));
    host.fill(&mut config, log_driver)?;
    // What is published is exposed anyway, and may be thousands.
    let ContainerConfig { ports, isolation, .. } = &mut config;
    isolation.expose.retain(|exposed| !ports.iter().any(|row| row.serves(*exposed)));
    Ok((config, warnings))
}

/// Seconds between the stop signal and the end.
pub(crate) fn grace(seconds: i64) -> Duration {
    match seconds {
        FOR_EVER => Duration::MAX,
        seconds => Duration::from_secs(u64::try_from(seconds).unwrap_or(0)),
    }
}

#[cfg(test)]
mod tests {
    use agent_engine::Protocol;

    use super::*;

    fn read(text: &str) -> ContainerConfig {
        config(body::read(text.as_bytes()).unwrap(), "json-file").unwrap().0
    }

    #[test]
    fn what_docker_run_sends_is_understood() {
        let config = read(
            r#"{"Hostname":"","Domainname":"","User":"","AttachStdin":false,"AttachStdout":true,"Tty":false,
                "ExposedPorts":{"80/tcp":{}},"Env":null,"Cmd":["sh","-c","true"],"Image":"busybox:1",
                "Volumes":{"/data":{}},"WorkingDir":"","Entrypoint":null,"OnBuild":null,"Labels":{},"StopTimeout":3,
                "Healthcheck":{"Test":["CMD","true"],"Interval":2000000000},
                "HostConfig":{"Binds":null,"NetworkMode":"default","PortBindings":{},"AutoRemove":true,
                "RestartPolicy":{"Name":"no","MaximumRetryCount":0},"ConsoleSize":[24,80],"CapAdd":null,"Memory":0,
                "OomKillDisable":false,"PidsLimit":0,"Ulimits":[],"MaskedPaths":null,"ReadonlyPaths":null},
                "NetworkingConfig":{"EndpointsConfig":{"default":{"IPAMConfig":null,"Links":null,"GwPriority":0}}}}"#,
        );
        assert_eq!((config.image.as_str(), config.command.len(), config.auto_remove), ("busybox:1", 3, true));
        assert_eq!(config.isolation.expose, [(80, Protocol::Tcp)]);
        assert_eq!((config.mounts.len(), config.stop_grace), (1, Some(Duration::from_secs(3))));
        assert_eq!(config.health.unwrap().interval, Some(Duration::from_secs(2)));
        assert!(config.networks.is_empty() && config.isolation.resources.memory_swap.is_none());
    }

    #[test]
    fn a_command_may_be_one_word_and_an_image_must_be_named() {
        assert_eq!(read(r#"{"Image":"a","Cmd":"true"}"#).command, ["true"]);
        assert!(config(Asked::default(), "").is_err());
        assert_eq!((grace(-1), grace(-7), grace(5)), (Duration::MAX, Duration::ZERO, Duration::from_secs(5)));
    }
}
