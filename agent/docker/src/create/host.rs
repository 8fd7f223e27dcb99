//! `HostConfig` of `POST /containers/create`.

use std::collections::BTreeMap;

use agent_engine::{ContainerConfig, Logging};
use container_spec::isolation::{Modes, Names, NamespaceModes};
use container_spec::mount::{Kind, short};
use serde::Deserialize;
use serde_json::Value;

use super::mounts::{self, MountRequest};
use super::ports::{self, Binding};
use super::resources::Resources;
use super::{confinement, endpoints};
use crate::body;
use crate::error::ApiError;
use crate::model::{RestartPolicy, window};
use crate::product::{DEFAULT_RUNTIME, RUNTIME};
use crate::verbatim;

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
    mounts: Vec<MountRequest>,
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
    pub(super) confinement: confinement::Security,
    #[serde(skip)]
    resources: Resources,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct LogConfig {
    r#type: String,
    config: BTreeMap<String, String>,
}

fn invalid(text: String) -> ApiError {
    ApiError::BadRequest(text)
}

impl HostConfig {
    /// Reads the one JSON object into this struct and its two parts.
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

    /// The fields that are only stored, for `inspect` to show as they were sent.
    fn verbatim(&self) -> Result<BTreeMap<String, String>, ApiError> {
        if !matches!(self.runtime.as_str(), "" | DEFAULT_RUNTIME | RUNTIME) {
            return Err(invalid(format!("unknown or invalid runtime name: {}", self.runtime)));
        }
        if !matches!(self.isolation.to_ascii_lowercase().as_str(), "" | "default") {
            return Err(invalid(format!(
                "invalid isolation {:?}: Linux has only \"default\"",
                self.isolation
            )));
        }
        let all = [
            ("Runtime", &self.runtime),
            ("Isolation", &self.isolation),
            ("VolumeDriver", &self.volume_driver),
        ];
        let given = all.into_iter().filter(|(_, value)| !value.is_empty());
        Ok(given.map(|(name, value)| (name.into(), value.clone())).collect())
    }

    /// Copies all but the network mode into `config`. `log_driver` is the socket's default.
    pub(super) fn fill(self, config: &mut ContainerConfig, log_driver: &str) -> Result<(), ApiError> {
        config.isolation.names.links.extend(self.links.iter().map(|text| endpoints::link(text)));
        config.verbatim.extend(self.verbatim()?);
        config.auto_remove = self.auto_remove;
        config.read_only_root = self.readonly_rootfs;
        config.restart = self.restart_policy.read()?;
        let LogConfig { r#type: named, config: options } = self.log_config;
        // Clients compare the whole message.
        let unknown = format!("error looking up logging plugin {named}: plugin {named:?} not found");
        let logging = Logging::new(if named.is_empty() { log_driver } else { &named }, options);
        config.log = Some(logging.map_err(|_| ApiError::BadRequest(unknown))?);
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
                invalid(format!("invalid {} mode: {}", error.field.to_uppercase(), error.rule))
            })?
        };
        ports::fill(self.port_bindings, config)?;
        let binds = self.binds.iter().map(|text| mounts::bind(text)).collect::<Result<Vec<_>, _>>()?;
        // A bind replaces the anonymous volume that `Volumes` declares at the same path.
        config.mounts.retain(|volume| !binds.iter().any(|bind| bind.target == volume.target));
        let modes = self.binds.iter().map(|text| text.splitn(3, ':').nth(2).unwrap_or_default());
        let long = self.mounts.into_iter().map(MountRequest::mount).collect::<Result<Vec<_>, _>>()?;
        for (mount, mode) in binds.into_iter().chain(long).zip(modes.chain(std::iter::repeat(""))) {
            // Docker shows `z` for a volume without a mode.
            let mode = if mode.is_empty() && mount.kind == Kind::Volume { "z" } else { mode };
            config.verbatim.insert(verbatim::mount_mode(&mount.target), mode.to_owned());
            config.mounts.push(mount);
        }
        config.mounts.extend(self.tmpfs.iter().map(|(target, options)| short::tmpfs(target, options)));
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
        let server = |text: &String| Names::parse_server(text).map_err(|error| invalid(error.to_string()));
        isolation.names.dns = self.dns.iter().map(server).collect::<Result<_, _>>()?;
        isolation.names.dns_search = self.dns_search;
        isolation.names.dns_options = self.dns_options;
        isolation.names.hosts = self.extra_hosts.iter().map(|text| host(text)).collect::<Result<_, _>>()?;
        isolation.confinement = self.confinement.read()?;
        self.resources.fill(config)
    }
}

fn host(text: &str) -> Result<(String, String), ApiError> {
    Names::parse_host(text).map_err(|rule| invalid(format!("bad format for add-host: {rule}")))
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
