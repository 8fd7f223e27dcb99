//! `POST /containers/create`: converts Docker's request into the engine's `ContainerConfig`, with one file for each
//! part. An option that is not supported is refused by name, never dropped.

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
use crate::body;
use crate::error::ApiError;
use crate::model::{StringOrList, stop_timeout};
use crate::query::{Params, platform, text};
use crate::state::Settings;
use crate::verbatim;

mod confinement;
pub(crate) mod endpoints;
mod host;
mod mounts;
mod ports;
mod resources;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct CreateRequest {
    hostname: String,
    domainname: String,
    user: String,
    exposed_ports: BTreeMap<String, IgnoredAny>,
    tty: bool,
    open_stdin: bool,
    env: Vec<String>,
    cmd: StringOrList,
    entrypoint: StringOrList,
    healthcheck: Option<HealthConfig>,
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

/// Durations are nanoseconds; 0 means the image's value.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct HealthConfig {
    test: Vec<String>,
    interval: u64,
    timeout: u64,
    retries: u32,
    start_period: u64,
    start_interval: u64,
}

impl From<HealthConfig> for Healthcheck {
    fn from(check: HealthConfig) -> Self {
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
    config.platform = platform(&params)?;
    config.raw_sockets = true;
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
        // Clients take a 404 for a missing image, and would pull it.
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

/// The engine's configuration, and warnings about options that have no effect.
pub(crate) fn config(
    request: CreateRequest,
    log_driver: &str,
) -> Result<(ContainerConfig, Vec<String>), ApiError> {
    if request.image.is_empty() {
        return Err(ApiError::BadRequest("no image is named".to_owned()));
    }
    let mut config = ContainerConfig {
        image: request.image,
        entrypoint: request.entrypoint.into_list(),
        command: request.cmd.into_list(),
        env: request.env,
        user: request.user,
        working_dir: request.working_dir,
        hostname: request.hostname,
        labels: request.labels,
        terminal: request.tty,
        open_stdin: request.open_stdin,
        health: request.healthcheck.map(Healthcheck::from),
        stop_grace: request.stop_timeout.map(stop_timeout),
        ..ContainerConfig::default()
    };
    config.isolation.names.domainname = request.domainname;
    config.isolation.stop_signal = request.stop_signal;
    let exposed = request.exposed_ports.keys().map(|text| ports::target(text));
    config.isolation.expose = exposed.collect::<Result<_, _>>()?;
    config.mounts = request.volumes.into_keys().map(mounts::anonymous).collect();
    let host = HostConfig::read(&request.host_config)?;
    if request.network_disabled {
        config.verbatim.insert(verbatim::NETWORK_DISABLED.to_owned(), String::new());
    }
    let network = if request.network_disabled { "none" } else { host.network_mode.as_str() };
    let (network, networks) = endpoints::of(network, request.networking_config, &request.mac_address)?;
    config.isolation.namespaces.network = network;
    config.networks = networks;
    let mut warnings = host.confinement.warnings();
    if let Some(health) = &mut config.health
        && let Some(kind) =
            health.test.first().filter(|kind| !["NONE", "CMD", "CMD-SHELL"].contains(&kind.as_str()))
    {
        warnings
            .push(format!("No health check runs: its test begins with {kind:?}, not with CMD or CMD-SHELL"));
        health.test = vec!["NONE".to_owned()];
    }
    let unused = config
        .networks
        .iter()
        .flat_map(|endpoint| endpoint.options.keys())
        .filter(|name| is_foreign_option(name));
    warnings.extend(unused.map(|name| format!("Endpoint option {name:?} has no effect")));
    host.fill(&mut config, log_driver)?;
    // Published ports are exposed anyway, and a range may have thousands.
    let ContainerConfig { ports, isolation, .. } = &mut config;
    isolation.expose.retain(|&(port, protocol)| !ports.iter().any(|row| row.serves(port, protocol)));
    Ok((config, warnings))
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
        assert!(config(CreateRequest::default(), "").is_err());
    }

    #[test]
    fn what_the_python_sdk_sends_is_understood() {
        let config = read(
            r#"{"Hostname":null,"ExposedPorts":{"80/tcp":{},"9090/udp":{}},"User":"1000:1000","Tty":true,"OpenStdin":true,
            "Env":["A=1"],"Cmd":null,"Image":"app","Volumes":{"/data":{},"/cache":{}},"NetworkDisabled":false,
            "Entrypoint":"/init","Labels":{"Image":"kept"},"StopSignal":"SIGINT","StopTimeout":-1,"Runtime":null,
            "HostConfig":{"NetworkMode":"back","Binds":["/srv:/data:rw"],
            "PortBindings":{"80/tcp":[{"HostIp":"","HostPort":""}]}},"NetworkingConfig":{"back":null}}"#,
        );
        assert_eq!(config.entrypoint, ["/init"]);
        assert_eq!(config.labels["Image"], "kept");
        assert_eq!(config.stop_grace, Some(Duration::MAX));
        assert!(config.terminal && config.open_stdin);
        assert_eq!(config.networks[0].network, "back");
        assert_eq!(config.isolation.expose, [(9090, Protocol::Udp)], "published ports are not listed twice");
        let mounts: Vec<_> =
            config.mounts.iter().map(|mount| format!("{}:{}", mount.source, mount.target)).collect();
        assert_eq!(mounts, [":/cache", "/srv:/data"], "a bind replaces the anonymous volume at its path");
    }

    #[test]
    fn a_request_that_cannot_be_honoured_names_the_reason() {
        for (fields, reason) in [
            (r#""ExposedPorts":{"http":{}}"#, "invalid port \"http\""),
            (r#""MacAddress":"02:42""#, "invalid MAC address"),
            (
                r#""NetworkDisabled":true,"NetworkingConfig":{"EndpointsConfig":{"back":{}}}"#,
                "cannot be combined",
            ),
            (r#""HostConfig":{"Memory":"1g"}"#, "invalid JSON"),
            (r#""HostConfig":{"PortBindings":{"80/tcp":[{"HostPort":"65536"}]}}"#, "\"65536\" is not a port"),
            (r#""HostConfig":{"PortBindings":{"80/tcp":[{"HostIp":"localhost"}]}}"#, "is not an IP address"),
            (r#""HostConfig":{"ExtraHosts":["db"]}"#, "add-host"),
            (r#""HostConfig":{"StorageOpt":{"size":"1g","zfs.compression":"on"}}"#, "zfs.compression"),
        ] {
            let request = body::read(format!(r#"{{"Image":"app",{fields}}}"#).as_bytes()).unwrap();
            let message = config(request, "json-file").err().map(|error| error.message()).unwrap_or_default();
            assert!(message.contains(reason), "{fields}: {message}");
        }
    }
}
