//! Reads a service back as its client sent it.
//!
//! The cluster stores the client's JSON beside its own specification, which has other units and defaults, and which `ctl`
//! may change later. Both are translated to Swarm's JSON and compared. Where they agree, the client gets what it sent;
//! where they differ, it gets what the cluster has.

use proto::v1;
use serde_json::{Value, json};

use super::names::Names;
use super::service::{EXTRA_LABEL, HOST, apply, translate};
use super::value::SECOND;
use super::{model, policy, port};
use crate::body;

const STOP_GRACE_PERIOD: u64 = 10 * SECOND;

/// What the cluster stores of a request. Networks go by name, because every node has its own id for `host`.
pub(super) fn stored(asked: &model::Service, names: &Names) -> String {
    let mut sent = asked.clone();
    sent.labels.get_or_insert_default().remove(EXTRA_LABEL);
    for on in attachments(&mut sent) {
        if on.target == names.host_network {
            HOST.clone_into(&mut on.target);
        } else if let Some(network) = names.network(&on.target) {
            on.target.clone_from(&network.spec.name);
        }
    }
    json!(sent).to_string()
}

fn attachments(spec: &mut model::Service) -> impl Iterator<Item = &mut model::Attachment> {
    spec.networks.iter_mut().chain(&mut spec.task_template.networks)
}

/// A specification for Docker's clients. `digest` is what the image was resolved to, if anything.
pub(in crate::swarm) fn show(spec: &v1::ServiceSpec, digest: &str, names: &Names) -> model::Service {
    let actual = translate(spec, digest, names);
    as_sent(spec, &actual, names).unwrap_or(actual)
}

fn as_sent(spec: &v1::ServiceSpec, actual: &model::Service, names: &Names) -> Option<model::Service> {
    let mut sent: model::Service = body::value_of(serde_json::from_str(&spec.docker_spec).ok()?).ok()?;
    let mut meant = apply(&sent, spec.clone(), names).ok()?;
    let service = v1::Service { spec: Some(spec.clone()), ..v1::Service::default() };
    port::choose_ports(&mut meant, Some(&service), &[]).ok()?;
    let meant = with_defaults(translate(&meant, "", names));
    if meant.task_template.networks != actual.task_template.networks {
        sent.networks.clear();
    }
    let merged = merge(&json!(sent), &json!(meant), &json!(with_defaults(actual.clone())));
    Some(normalise(body::value_of(merged).ok()?, actual, names))
}

/// `sent`, with the parts of `actual` that differ from what was `meant` by it.
fn merge(sent: &Value, meant: &Value, actual: &Value) -> Value {
    match (sent, meant, actual) {
        _ if meant == actual => sent.clone(),
        (_, _, Value::Object(fields)) => {
            let names = fields.keys().chain(sent.as_object().into_iter().flat_map(|sent| sent.keys()));
            Value::Object(
                names.map(|name| (name.clone(), merge(&sent[name], &meant[name], &actual[name]))).collect(),
            )
        }
        (Value::Array(sent), Value::Array(meant), Value::Array(items)) if sent.len() == meant.len() => {
            let original = |item| {
                meant.iter().zip(sent).find(|(meant, _)| *meant == item).map_or(item, |(_, sent)| sent)
            };
            items.iter().map(original).cloned().collect()
        }
        _ => actual.clone(),
    }
}

/// Fills in what Swarm always writes out, and names networks by id.
fn normalise(mut spec: model::Service, actual: &model::Service, names: &Names) -> model::Service {
    let fill = |word: &mut String, default: &str| {
        if word.is_empty() {
            default.clone_into(word);
        }
    };
    spec.name.clone_from(&actual.name);
    spec.mode = actual.mode.clone();
    spec.labels.get_or_insert_default();
    for on in attachments(&mut spec) {
        if on.target == HOST {
            on.target.clone_from(&names.host_network);
        } else if let Some(network) = names.network(&on.target) {
            on.target.clone_from(&network.id);
        }
    }
    let template = &mut spec.task_template;
    template.force_update = actual.task_template.force_update;
    fill(&mut template.runtime, "container");
    fill(&mut template.container_spec.isolation, "default");
    if let Some(restart) = &mut template.restart_policy {
        fill(&mut restart.condition, "any");
        restart.max_attempts.get_or_insert(0);
    }
    for policy in spec.update_config.iter_mut().chain(&mut spec.rollback_config) {
        policy.parallelism.get_or_insert(1);
        policy.max_failure_ratio.get_or_insert(0.0);
        fill(&mut policy.failure_action, "pause");
        fill(&mut policy.order, "stop-first");
    }
    if let Some(endpoint) = &mut spec.endpoint_spec {
        fill(&mut endpoint.mode, "vip");
        for port in &mut endpoint.ports {
            fill(&mut port.protocol, "tcp");
            fill(&mut port.publish_mode, "ingress");
        }
    }
    spec
}

/// What `insertDefaults` adds. The default restart delay grows with each restart, so it has no value to insert.
pub(in crate::swarm) fn with_defaults(mut spec: model::Service) -> model::Service {
    let template = &mut spec.task_template;
    template.container_spec.stop_grace_period.get_or_insert(STOP_GRACE_PERIOD);
    template.container_spec.dns_config.get_or_insert_default();
    template.resources.get_or_insert_default();
    template.placement.get_or_insert_default();
    template.restart_policy.get_or_insert_with(|| policy::show_restart(v1::RestartPolicy::default()));
    let mut pausing = v1::UpdatePolicy::default();
    pausing.set_failure_action(v1::update_policy::FailureAction::Pause);
    let default = policy::show_update(pausing);
    for policy in [&mut spec.update_config, &mut spec.rollback_config] {
        let policy = policy.get_or_insert_with(|| default.clone());
        if policy.monitor == 0 {
            policy.monitor = default.monitor;
        }
    }
    spec
}
