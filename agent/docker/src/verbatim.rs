//! What `inspect` shows as the client wrote it, although the engine has no use for it. The keys of
//! `ContainerConfig::verbatim` are fields of `HostConfig`; those of other places have a dot.

use agent_engine::ContainerConfig;
use serde_json::{Value, json};

/// Present if `Config.NetworkDisabled` was set.
pub(crate) const NETWORK_DISABLED: &str = "Config.NetworkDisabled";

/// The key of `Mode` for the mount at `target`.
pub(crate) fn mount_mode(target: &str) -> String {
    format!("Mounts.Mode:{target}")
}

/// The fields of `HostConfig`.
pub(crate) fn of_host_config(config: &ContainerConfig) -> Value {
    let fields = config.verbatim.iter().filter(|(key, _)| !key.contains('.'));
    Value::Object(fields.map(|(key, value)| (key.clone(), json!(value))).collect())
}
