//! `HostConfig`: how a new container is on its host.

use std::collections::BTreeMap;

use agent_engine::{ContainerConfig, Logging, WindowSize};
use container_spec::isolation::{Modes, Names, NamespaceModes};
use serde::Deserialize;
use serde_json::Value;

use super::mounts::{self, Asked};
use super::ports::{self, Binding};
use super::resources::Resources;
use super::{confinement, endpoints};
use crate::body;
use crate::error::ApiError;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct HostConfig {
    binds: Vec<String>,
    log_config: LogConfig,
    pub(super) network_mode: String,
    port_bindings: BTreeMap<String, Vec<Binding>>,
    restart_policy: RestartPolicy,
    auto_remove: bool,
    volume_driver: String,
    volumes_from: Vec<String>,
    mounts: Vec<Asked>,
    tmpfs: BTreeMap<String, String>,
    console_size: Option<[u16; 2]>,
    annotations: BTreeMap<String, String>,
    cgroupns_mode: String,
    dns: Vec<String>,
    dns_options: Vec<String>,
    dns_search: Vec<String>,
    extra_hosts: Vec<String>,
    group_add: Vec<String>,
    ipc_mode: String,
    links: Vec<String>,
    pid_mode: String,
    publish_all_ports: bool,
    readonly_rootfs: bool,
    runtime: String,
    isolation: String,
    #[serde(rename = "UTSMode")]
    uts_mode: String,
    userns_mode: String,
    sysctls: BTreeMap<String, String>,
    init: Option<bool>,
    #[serde(skip)]
    pub(super) confinement: confinement::Asked,
    #[serde(skip)]
    resources: Resources,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct LogConfig {
    r#type: String,
    config: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct RestartPolicy {
    name: String,
    maximum_retry_count: u32,
}

impl RestartPolicy {
    /// Whether it says anything.
    pub(crate) fn is_given(&self) -> bool {
        !self.name.is_empty()
    }

    pub(crate) fn read(&self) -> Result<agent_engine::container::restart::RestartPolicy, ApiError> {
        let text = match self.maximum_retry_count {
            0 => self.name.clone(),
            most => format!("{}:{most}", self.name),
        };
        text.parse().map_err(|error| ApiError::BadRequest(format!("restart policy: {error}")))
    }
}

fn wrong(text: String) -> ApiError {
    ApiError::BadRequest(text)
}

impl HostConfig {
    /// Reads it in its three parts, which stand side by side.
    pub(super) fn read(value: &Value) -> Result<Self, ApiError> {
        if value.is_null() {
            return Ok(Self::default());
        }
        Ok(Self {
            confinement: body::value_of(value.clone())?,
            resources: body::value_of(value.clone())?,
            ..body::value_of(value.clone())?
        })
    }

    /// What `inspect` shows as it was written.
    fn verbatim(&self) -> Result<BTreeMap<String, String>, ApiError> {
        if !matches!(self.runtime.as_str(), "" | "runc" | crate::system::RUNTIME) {
            return Err(wrong(format!("unknown or invalid runtime name: {}", self.runtime)));
        }
        if !matches!(self.isolation.to_ascii_lowercase().as_str(), "" | "default") {
            return Err(wrong(format!("invalid isolation {:?}: Linux has only \"default\"", self.isolation)));
        }
        let all = [
            ("Runtime", &self.runtime),
            ("Isolation", &self.isolation),
            ("VolumeDriver", &self.volume_driver),
        ];
        let given = all.into_iter().filter(|(_, value)| !value.is_empty());
        Ok(given.map(|(name, value)| (name.into(), value.clone())).collect())
    }

    /// Adds all of it but the network. `log_driver` is the socket's default.
    pub(super) fn fill(self, config: &mut ContainerConfig, log_driver: &str) -> Result<(), ApiError> {
        config.isolation.names.links.extend(self.links.iter().map(|text| endpoints::link(text)));
        config.verbatim = self.verbatim()?;
        config.auto_remove = self.auto_remove;
        config.read_only_root = self.readonly_rootfs;
        config.restart = self.restart_policy.read()?;
        let LogConfig { r#type: named, config: options } = self.log_config;
        config.log = Some(Logging::new(if named.is_empty() { log_driver } else { &named }, options)?);
        config.window = self.console_size.and_then(window);
        config.volumes_from = self.volumes_from;
        let modes = Modes {
            network: "",
            pid: &self.pid_mode,
            ipc: &self.ipc_mode,
            uts: &self.uts_mode,
            cgroup: &self.cgroupns_mode,
            user: &self.userns_mode,
        };
        config.isolation.namespaces = NamespaceModes {
            network: std::mem::take(&mut config.isolation.namespaces.network),
            ..modes.parse().map_err(|error| {
                wrong(format!("invalid {} mode: {}", error.field.to_uppercase(), error.rule))
            })?
        };
        ports::fill(self.port_bindings, config)?;
        let binds = self.binds.iter().map(|text| mounts::bind(text)).collect::<Result<Vec<_>, _>>()?;
        // One of the volumes of the configuration may be given a source here.
        config.mounts.retain(|volume| !binds.iter().any(|bind| bind.target == volume.target));
        config.mounts.extend(binds);
        for asked in self.mounts {
            config.mounts.push(asked.mount()?);
        }
        config.mounts.extend(self.tmpfs.into_iter().map(mounts::tmpfs));
        if !self.volume_driver.is_empty() {
            for mount in &mut config.mounts {
                mount.volume.driver.clone_from(&self.volume_driver);
            }
        }
        let isolation = &mut config.isolation;
        isolation.groups = self.group_add;
        isolation.annotations = self.annotations;
        isolation.init = self.init.unwrap_or(false);
        isolation.publish_all = self.publish_all_ports;
        isolation.sysctls = self.sysctls;
        let server = |text: &String| Names::parse_server(text).map_err(|error| wrong(error.to_string()));
        isolation.names.dns = self.dns.iter().map(server).collect::<Result<_, _>>()?;
        isolation.names.dns_search = self.dns_search;
        isolation.names.dns_options = self.dns_options;
        isolation.names.hosts = self.extra_hosts.iter().map(|text| host(text)).collect::<Result<_, _>>()?;
        isolation.confinement = self.confinement.read()?;
        self.resources.fill(config)
    }
}

/// Rows and columns; a terminal without any has none yet.
pub(crate) fn window([rows, columns]: [u16; 2]) -> Option<WindowSize> {
    (rows > 0 && columns > 0).then_some(WindowSize { rows, columns })
}

fn host(text: &str) -> Result<(String, String), ApiError> {
    Names::parse_host(text).map_err(|rule| wrong(format!("bad format for add-host: {rule}")))
}

#[cfg(test)]
mod tests {
    use container_spec::isolation::IpcMode;

    use super::*;

    fn filled(text: &str) -> Result<ContainerConfig, String> {
        let mut config = ContainerConfig::default();
        let host =
            HostConfig::read(&serde_json::from_str(text).unwrap()).map_err(|error| error.to_string())?;
        host.fill(&mut config, "json-file").map_err(|error| error.to_string()).map(|()| config)
    }

    #[test]
    fn a_host_config_is_read_whole() {
        let config = filled(
            r#"{"Binds":["data:/data"],"RestartPolicy":{"Name":"on-failure","MaximumRetryCount":3},"PidMode":"host",
                "IpcMode":"shareable","ExtraHosts":["db:10.0.0.5"],"Memory":67108864,"CapAdd":["NET_ADMIN"],"Init":true,
                "LogConfig":{"Type":"json-file","Config":{"max-size":"10m"}},"Dns":["10.0.0.1"],"UTSMode":""}"#,
        )
        .unwrap();
        assert_eq!(
            (config.restart.to_string().as_str(), config.limits.memory_bytes),
            ("on-failure:3", Some(64 << 20))
        );
        assert!(config.isolation.namespaces.pid_host && config.isolation.init);
        assert_eq!(config.isolation.namespaces.ipc, IpcMode::Shareable);
        assert_eq!(config.isolation.confinement.cap_add, ["NET_ADMIN"]);
        assert_eq!(config.isolation.names.hosts, [("db".to_owned(), "10.0.0.5".to_owned())]);
    }

    #[test]
    fn log_options_without_a_driver_are_those_of_the_default_one() {
        let log = filled(r#"{"LogConfig":{"Config":{"max-size":"1m"}}}"#).unwrap().log.unwrap();
        assert_eq!((log.name().as_str(), log.options.len()), ("json-file", 1));
    }

    #[test]
    fn what_cannot_be_had_is_refused_by_name() {
        for (text, word) in [
            (r#"{"Runtime":"kata"}"#, "kata"),
            (r#"{"Isolation":"hyperv"}"#, "hyperv"),
            (r#"{"PidMode":"odd"}"#, "PID"),
            (r#"{"Dns":["odd"]}"#, "odd"),
            (r#"{"RestartPolicy":{"Name":"maybe"}}"#, "maybe"),
            (r#"{"LogConfig":{"Type":"etwlogs"}}"#, "etwlogs"),
            (r#"{"SecurityOpt":["apparmor=mine"]}"#, "apparmor"),
        ] {
            let refusal = filled(text).unwrap_err();
            assert!(refusal.contains(word), "{text}: {refusal}");
        }
    }
}
