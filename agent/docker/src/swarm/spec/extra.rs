//! What a service has and Swarm's JSON cannot express, as one read-only label, so that `docker service inspect` hides
//! nothing. Docker's client drops fields that it does not know, but it prints every label.
//!
//! Container options need no code here: whatever does not survive the way to Swarm's JSON and back is in the label.

use proto::v1;
use serde_json::{Map, Value, json};

use super::names::Names;
use super::service::{EXTRA_LABEL, apply, options_of};
use super::{model, mount};

/// Adds the label to `shown`, which is `spec` in Swarm's terms, if there is anything to say.
pub(in crate::swarm) fn add_label(shown: &mut model::Service, spec: &v1::ServiceSpec, names: &Names) {
    let expressed = apply(shown, v1::ServiceSpec::default(), names).unwrap_or_default();
    if let Some(extra) = difference(describe(spec), &describe(&expressed)) {
        shown.labels.get_or_insert_default().insert(EXTRA_LABEL.to_owned(), extra.to_string());
    }
}

/// The options, and those other parts that Swarm lacks. Messages are taken apart without `..`, so that a new field does
/// not compile until it is either here or in Swarm's JSON.
fn describe(spec: &v1::ServiceSpec) -> Value {
    let v1::ServiceSpec {
        name: _,
        labels: _,
        replicas: _,
        container,
        ports,
        update,
        networks,
        endpoint_mode: _,
        mode: _,
        max_concurrent: _,
        options: _,
        force: _,
        rollback,
        restart,
        placement,
        schedule,
        routes,
        autoscale,
        canary,
        follow,
        run_timeout_seconds,
        docker_spec: _,
    } = spec;
    let v1::ContainerSpec {
        image: _,
        entrypoint: _,
        command: _,
        env: _,
        user: _,
        working_dir: _,
        hostname: _,
        labels: _,
        stop_grace_seconds: _,
        limits: _,
        reservations: _,
        placement_constraints: _,
        logging: _,
        generic_resources: _,
        files,
    } = container.clone().unwrap_or_default();
    let v1::RestartPolicy { condition: _, delay_ms: _, max_attempts: _, window_seconds: _, may_complete } =
        restart.unwrap_or_default();
    let v1::Placement { preferences: _, max_per_node: _, strategy } = placement.clone().unwrap_or_default();
    let port = |port: &v1::PublishedPort| json!({ "address": port.address, "published": port.published });
    let file = |file: &v1::ServiceFile| match file.is_archive {
        true => json!({ "archive": file.source, "target": file.target }),
        false => json!({ "secret": file.source, "env": file.variable }),
    };
    let mut described = match options_of(spec) {
        // Swarm has the grace period, wherever it is stored.
        Ok(options) => json!(container_spec::task::TaskOptions { stop_grace: None, ..options }),
        Err(error) => json!({ "error": error.to_string() }),
    };
    described["ports"] = ports.iter().filter(|port| !port.address.is_empty()).map(port).collect();
    described["files"] = files.iter().filter(|file| !mount::is_plain(file)).map(file).collect();
    described["routes"] = routes.iter().map(v1::Route::notation).collect();
    described["schedule"] = json!(
        schedule
            .as_ref()
            .map(|v1::Schedule { cron, time_zone }| json!({ "cron": cron, "time_zone": time_zone }))
    );
    described["autoscale"] = json!(autoscale);
    described["update_canary"] = json!(canary);
    described["follow"] = json!(follow);
    described["run_timeout_seconds"] = json!(run_timeout_seconds);
    described["addresses"] = networks.iter().flat_map(|network| network.addresses.clone()).collect();
    described["may_complete"] = may_complete.into();
    described["binpack"] = (strategy == i32::from(v1::placement::Strategy::Binpack)).into();
    described["update_deadline_seconds"] = update.unwrap_or_default().progress_seconds.into();
    described["rollback_deadline_seconds"] = rollback.unwrap_or_default().progress_seconds.into();
    described
}

/// What `all` has and `known` has not.
fn difference(all: Value, known: &Value) -> Option<Value> {
    match (all, known) {
        (Value::Object(fields), Value::Object(_)) => {
            let rest: Map<String, Value> = fields
                .into_iter()
                .filter_map(|(name, value)| difference(value, &known[&name]).map(|value| (name, value)))
                .collect();
            (!rest.is_empty()).then_some(Value::Object(rest))
        }
        // Mounts, which are told apart by their targets.
        (Value::Array(items), Value::Array(others)) if items.len() == others.len() => {
            let differing = |(item, other): (Value, &Value)| {
                let target = item.get("target").cloned();
                let mut rest = difference(item, other)?;
                if let Some(target) = target {
                    rest["target"] = target;
                }
                Some(rest)
            };
            let rest: Vec<Value> = items.into_iter().zip(others).filter_map(differing).collect();
            (!rest.is_empty()).then_some(Value::Array(rest))
        }
        (all, _) => (all != *known).then_some(all),
    }
}
