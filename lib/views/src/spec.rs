//! All that was asked of a service, as JSON with the names of the options of `ctl service create`. What nobody asked for,
//! and has no default worth telling, is left out. Messages are taken apart without `..`, so that no new field is hidden.

use container_spec::defaults::STOP_GRACE;
use container_spec::task::TaskOptions;
use proto::v1;
use serde_json::{Value, json};

use super::port::ports;
use super::{options, short_image};
use crate::options::{merged, pruned};

/// The specification of a service.
#[must_use]
pub fn specification(spec: &v1::ServiceSpec) -> Value {
    let v1::ServiceSpec {
        // These three are in the service's own row.
        name: _,
        replicas: _,
        mode: _,
        // It repeats the other fields in Docker's terms.
        docker_spec: _,
        labels,
        container,
        ports: published,
        update,
        networks,
        endpoint_mode: _,
        max_concurrent,
        options,
        force,
        rollback,
        restart: restart_policy,
        placement: where_to,
        schedule,
        routes,
        autoscale,
        canary,
        follow,
        run_timeout_seconds,
    } = spec;
    let v1::Schedule { cron, time_zone } = schedule.clone().unwrap_or_default();
    let tasks = json!({
        "label": labels,
        "publish": ports(published),
        "route": routes.iter().map(v1::Route::notation).collect::<Vec<_>>(),
        "endpoint_mode": match spec.endpoint_mode() {
            v1::service_spec::EndpointMode::Vip => "vip",
            v1::service_spec::EndpointMode::Dnsrr => "dnsrr",
        },
        "network": networks.iter().map(network).map(pruned).collect::<Vec<_>>(),
        "max_concurrent": some(*max_concurrent),
        "force": some(*force),
        "schedule": cron,
        "time_zone": time_zone,
        "run_timeout_seconds": run_timeout_seconds,
        "autoscale": autoscale,
        "update_canary": canary,
        "follow": follow,
        "restart": restart(restart_policy.unwrap_or_default()),
        "update": policy(update.unwrap_or_default()),
        "rollback": policy(rollback.unwrap_or_default()),
    });
    let options = match TaskOptions::try_from(options.clone().unwrap_or_default()) {
        Ok(options) => options::show(&options),
        Err(error) => json!({ "options_error": error.to_string() }),
    };
    let container = program(container.clone().unwrap_or_default());
    merged([container, options, placement(&where_to.clone().unwrap_or_default()), tasks])
}

fn program(container: v1::ContainerSpec) -> Value {
    let v1::ContainerSpec {
        image,
        entrypoint,
        command,
        env,
        user,
        working_dir,
        hostname,
        labels,
        stop_grace_seconds,
        limits,
        reservations,
        placement_constraints,
        logging,
        generic_resources,
        files: used,
    } = container;
    let v1::Logging { driver, options } = logging.unwrap_or_default();
    json!({
        "image": short_image(&image),
        "entrypoint": entrypoint,
        "command": command,
        "env": env,
        "container_label": labels,
        "user": user,
        "workdir": working_dir,
        "hostname": hostname,
        "stop_grace_period_seconds": some(stop_grace_seconds).unwrap_or(STOP_GRACE.as_secs()),
        "limits": resources(limits),
        "reservations": resources(reservations),
        "secret": files(&used, v1::FileKind::Secret),
        "config": files(&used, v1::FileKind::Config),
        "log_driver": driver,
        "log_opt": options,
        "constraint": placement_constraints,
        "generic_resource": generic_resources,
    })
}

fn placement(placement: &v1::Placement) -> Value {
    let v1::Placement { preferences, max_per_node, strategy: _ } = placement;
    json!({
        "placement_pref": preferences,
        "placement_strategy": match placement.strategy() {
            v1::placement::Strategy::Spread => "spread",
            v1::placement::Strategy::Binpack => "binpack",
        },
        "replicas_max_per_node": some(*max_per_node),
    })
}

/// 0 stands for what was not named.
fn some<N: PartialEq + Default + Into<u64>>(number: N) -> Option<u64> {
    (number != N::default()).then(|| number.into())
}

fn network(v1::ServiceNetwork { network, aliases, addresses }: &v1::ServiceNetwork) -> Value {
    json!({ "name": network, "alias": aliases, "address": addresses })
}

#[expect(clippy::cast_precision_loss, reason = "a number of cores needs no 53 bits")]
fn resources(resources: Option<v1::Resources>) -> Value {
    let v1::Resources { nano_cpus, memory_bytes, pids } = resources.unwrap_or_default();
    let cores = nano_cpus as f64 / 1e9;
    json!({
        "cpus": (cores > 0.0).then_some(cores),
        "memory_bytes": some(memory_bytes),
        "pids": some(pids),
    })
}

fn files(files: &[v1::ServiceFile], kind: v1::FileKind) -> Vec<Value> {
    let one = |file: &v1::ServiceFile| {
        let v1::ServiceFile { kind: _, source, version, target, uid, gid, mode, variable, is_archive, image } =
            file;
        pruned(json!({
            "source": source,
            "version": some(*version),
            "target": target,
            "uid": some(*uid),
            "gid": some(*gid),
            "mode": mode.map(|mode| format!("{mode:04o}")),
            "env": variable,
            "archive": is_archive,
            "image": image,
        }))
    };
    files.iter().filter(|file| file.kind() == kind).map(one).collect()
}

fn restart(policy: v1::RestartPolicy) -> Value {
    let v1::RestartPolicy { condition: _, delay_ms, max_attempts, window_seconds, may_complete } = policy;
    json!({
        "condition": match policy.condition() {
            v1::restart_policy::Condition::Any => "any",
            v1::restart_policy::Condition::OnFailure => "on-failure",
            v1::restart_policy::Condition::Never => "none",
        },
        "delay_ms": delay_ms,
        "max_attempts": some(max_attempts),
        "window_seconds": some(window_seconds),
        "may_complete": may_complete,
    })
}

fn policy(policy: v1::UpdatePolicy) -> Value {
    use v1::update_policy::{FailureAction, Order};
    let v1::UpdatePolicy {
        parallelism,
        monitor_seconds,
        failure_action: _,
        delay_ms,
        order: _,
        max_failure_permille,
        progress_seconds,
    } = policy;
    json!({
        "parallelism": if parallelism == u32::MAX { 0 } else { parallelism.max(1) },
        "delay_ms": delay_ms,
        "monitor_seconds": some(monitor_seconds).unwrap_or(5),
        "deadline_seconds": some(progress_seconds).unwrap_or(600),
        "max_failure_ratio": f64::from(max_failure_permille) / 1000.0,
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
