//! All that was asked of a service, as JSON with the names of the options of `ctl service create`. What nobody asked for,
//! and has no default worth telling, is left out.

use proto::v1;
use serde_json::{Map, Value, json};

use super::{port::ports, short_image};

/// The specification of a service.
#[must_use]
pub fn specification(spec: &v1::ServiceSpec) -> Value {
    let container = spec.container.clone().unwrap_or_default();
    let options = spec.options.clone().unwrap_or_default();
    let isolation = options.isolation.as_deref().cloned().unwrap_or_default();
    let parts = [program(&container, &options), surroundings(&isolation), tasks(spec, &container)];
    let fields = parts.into_iter().filter_map(|part| match part {
        Value::Object(fields) => Some(fields),
        _ => None,
    });
    pruned(Value::Object(fields.flatten().collect()))
}

fn program(container: &v1::ContainerSpec, options: &v1::TaskOptions) -> Value {
    let grace = if container.stop_grace_seconds == 0 { 10 } else { container.stop_grace_seconds };
    json!({
        "image": short_image(&container.image),
        "entrypoint": container.entrypoint,
        "command": container.command,
        "env": container.env,
        "container_label": container.labels,
        "user": container.user,
        "workdir": container.working_dir,
        "hostname": container.hostname,
        "read_only": options.read_only,
        "tty": options.terminal,
        "stop_grace_period_seconds": grace,
        "limits": resources(container.limits),
        "reservations": resources(container.reservations),
        "health": options.health.as_ref().map(health),
        "mount": options.mounts.iter().map(mount).map(pruned).collect::<Vec<_>>(),
        "secret": files(&container.files, v1::FileKind::Secret),
        "config": files(&container.files, v1::FileKind::Config),
        "log_driver": container.logging.as_ref().map(|logging| &logging.driver),
        "log_opt": container.logging.as_ref().map(|logging| &logging.options),
    })
}

fn surroundings(isolation: &v1::Isolation) -> Value {
    let limits = isolation.resources.clone().unwrap_or_default();
    json!({
        "group": isolation.groups,
        "host": isolation.extra_hosts,
        "dns": isolation.dns,
        "dns_search": isolation.dns_search,
        "dns_option": isolation.dns_options,
        "init": isolation.init,
        "stop_signal": isolation.stop_signal,
        "sysctl": isolation.sysctls,
        "confinement": isolation.confinement.as_ref().map(confinement),
        "ulimit": limits.ulimits.iter().map(ulimit).collect::<Vec<_>>(),
        "oom_score_adj": limits.oom_score_adj,
        "device": isolation.devices.as_ref().map(devices),
    })
}

fn tasks(spec: &v1::ServiceSpec, container: &v1::ContainerSpec) -> Value {
    let placement = spec.placement.clone().unwrap_or_default();
    json!({
        "label": spec.labels,
        "publish": ports(&spec.ports),
        "route": spec.routes.iter().map(v1::Route::notation).collect::<Vec<_>>(),
        "endpoint_mode": match spec.endpoint_mode() {
            v1::service_spec::EndpointMode::Vip => "vip",
            v1::service_spec::EndpointMode::Dnsrr => "dnsrr",
        },
        "network": spec.networks.iter().map(network).map(pruned).collect::<Vec<_>>(),
        "constraint": container.placement_constraints,
        "generic_resource": container.generic_resources,
        "placement_pref": placement.preferences,
        "placement_strategy": match placement.strategy() {
            v1::placement::Strategy::Spread => "spread",
            v1::placement::Strategy::Binpack => "binpack",
        },
        "replicas_max_per_node": some(placement.max_per_node),
        "max_concurrent": some(spec.max_concurrent),
        "schedule": spec.schedule.as_ref().map(|schedule| &schedule.cron),
        "time_zone": spec.schedule.as_ref().map(|schedule| &schedule.time_zone),
        "restart": restart(&spec.restart.unwrap_or_default()),
        "update": policy(&spec.update.unwrap_or_default()),
        "rollback": policy(&spec.rollback.unwrap_or_default()),
    })
}

/// 0 stands for what was not named.
fn some<N: PartialEq + Default + Into<u64>>(number: N) -> Option<u64> {
    (number != N::default()).then(|| number.into())
}

/// Without fields that say nothing.
fn pruned(value: Value) -> Value {
    let says = |value: &Value| match value {
        Value::Null | Value::Bool(false) => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(list) => !list.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        Value::Bool(true) | Value::Number(_) => true,
    };
    match value {
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(name, value)| (name, pruned(value)));
            Value::Object(fields.filter(|(_, value)| says(value)).collect::<Map<_, _>>())
        }
        other => other,
    }
}

fn network(network: &v1::ServiceNetwork) -> Value {
    json!({ "name": network.network, "alias": network.aliases })
}

#[expect(clippy::cast_precision_loss, reason = "a number of cores needs no 53 bits")]
fn resources(resources: Option<v1::Resources>) -> Value {
    let resources = resources.unwrap_or_default();
    let cores = resources.nano_cpus as f64 / 1e9;
    json!({
        "cpus": (cores > 0.0).then_some(cores),
        "memory_bytes": some(resources.memory_bytes),
        "pids": some(resources.pids),
    })
}

fn health(check: &v1::HealthCheck) -> Value {
    json!({
        "test": check.test,
        "interval_ms": check.interval_ms,
        "timeout_ms": check.timeout_ms,
        "retries": check.retries,
        "start_period_ms": check.start_period_ms,
        "start_interval_ms": check.start_interval_ms,
    })
}

fn mount(mount: &v1::Mount) -> Value {
    let kind = match mount.kind() {
        v1::MountKind::Bind => "bind",
        v1::MountKind::Volume => "volume",
        v1::MountKind::Tmpfs => "tmpfs",
        v1::MountKind::Image => "image",
    };
    json!({ "type": kind, "source": mount.source, "target": mount.target, "readonly": mount.read_only })
}

fn files(files: &[v1::ServiceFile], kind: v1::FileKind) -> Vec<Value> {
    let one = |file: &v1::ServiceFile| {
        let mode = file.mode.map(|mode| format!("{mode:04o}"));
        pruned(json!({
            "source": file.source, "version": some(file.version), "target": file.target,
            "uid": some(file.uid), "gid": some(file.gid), "mode": mode,
        }))
    };
    files.iter().filter(|file| file.kind() == kind).map(one).collect()
}

fn confinement(confinement: &v1::Confinement) -> Value {
    json!({
        "cap_add": confinement.cap_add,
        "cap_drop": confinement.cap_drop,
        "no_new_privileges": confinement.no_new_privileges.map(|is_so| is_so.to_string()),
        "seccomp": if confinement.seccomp_unconfined { "unconfined" } else { confinement.seccomp_profile.as_str() },
        "systempaths_unconfined": confinement.system_paths_unconfined,
    })
}

fn ulimit(limit: &v1::Ulimit) -> String {
    format!("{}={}:{}", limit.name, limit.soft, limit.hard)
}

fn devices(devices: &v1::Devices) -> Vec<String> {
    let one = |device: &v1::Device| match device.container.as_str() {
        "" => device.host.clone(),
        inside => format!("{}:{inside}", device.host),
    };
    devices.devices.iter().map(one).chain(devices.names.iter().cloned()).collect()
}

fn restart(policy: &v1::RestartPolicy) -> Value {
    let condition = match policy.condition() {
        v1::restart_policy::Condition::Any => "any",
        v1::restart_policy::Condition::OnFailure => "on-failure",
        v1::restart_policy::Condition::Never => "none",
    };
    json!({
        "condition": condition,
        "delay_ms": policy.delay_ms,
        "max_attempts": some(policy.max_attempts),
        "window_seconds": some(policy.window_seconds),
    })
}

fn policy(policy: &v1::UpdatePolicy) -> Value {
    use v1::update_policy::{FailureAction, Order};
    let or = |number: u32, default: u32| if number == 0 { default } else { number };
    json!({
        "parallelism": if policy.parallelism == u32::MAX { 0 } else { or(policy.parallelism, 1) },
        "delay_ms": policy.delay_ms,
        "monitor_seconds": or(policy.monitor_seconds, 5),
        "deadline_seconds": or(policy.progress_seconds, 600),
        "max_failure_ratio": f64::from(policy.max_failure_permille) / 1000.0,
        "failure_action": match policy.failure_action() {
            FailureAction::Rollback => "rollback",
            FailureAction::Pause => "pause",
            FailureAction::Continue => "continue",
        },
        "order": match policy.order() {
            Order::StopFirst => "stop-first",
            Order::StartFirst => "start-first",
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_asked_is_told_and_nothing_else_but_defaults() {
        let container = v1::ContainerSpec {
            image: "docker.io/library/web:1".into(),
            placement_constraints: vec!["node.labels.zone==a".into()],
            limits: Some(v1::Resources { nano_cpus: 500_000_000, ..Default::default() }),
            ..Default::default()
        };
        let told = specification(&v1::ServiceSpec { container: Some(container), ..Default::default() });
        assert_eq!(told["image"], "web:1");
        assert_eq!(told["constraint"], json!(["node.labels.zone==a"]));
        assert_eq!(told["limits"], json!({ "cpus": 0.5 }));
        assert_eq!(
            (&told["update"]["parallelism"], &told["restart"]["condition"]),
            (&json!(1), &json!("any"))
        );
        for absent in ["mount", "env", "tty", "reservations", "health", "confinement"] {
            assert!(told.get(absent).is_none(), "{absent} in {told}");
        }
    }
}
