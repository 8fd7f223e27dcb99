//! Swarm's whole `ServiceSpec`, both ways.
//!
//! Clients update a service by sending back all that they were shown, with their changes. So [`read`] changes only the
//! parts that differ from what it was shown. The rest stays exactly as it is, including what Swarm's JSON cannot express,
//! and scaling a service never replaces its tasks.

use container_spec::Invalid;
use container_spec::isolation::NetworkMode;
use container_spec::task::TaskOptions;
use proto::v1;
use proto::v1::service_spec::EndpointMode;
use serde_json::{Value, json};

use super::names::Names;
use super::value::{choice, invalid, word};
use super::{container, model, policy, port, sent};
use crate::body;
use crate::error::ApiError;
use crate::swarm::object::sorted;

/// The read-only label that shows what Swarm's JSON cannot express. It is never stored.
pub(super) const EXTRA_LABEL: &str = "roadstead.extra-options";
pub(super) const HOST: &str = "host";
/// The most fields that warnings name.
const MAX_WARNINGS: usize = 32;
const ENDPOINT_MODES: [(&str, EndpointMode); 2] =
    [("vip", EndpointMode::Vip), ("dnsrr", EndpointMode::Dnsrr)];

pub(super) fn options_of(spec: &v1::ServiceSpec) -> Result<TaskOptions, Invalid> {
    spec.options.clone().unwrap_or_default().try_into()
}

/// Reads a request's body. Also answers a warning for each field that is set and has no meaning here.
pub(in crate::swarm) fn parse(bytes: &[u8]) -> Result<(model::Service, Vec<String>), ApiError> {
    let sent: Value = body::read(bytes)?;
    let asked: model::Service = body::value_of(sent.clone())?;
    let mut warnings = Vec::new();
    ignored("", &sent, &json!(honoured(asked.clone())), &mut warnings);
    Ok((asked, warnings))
}

/// Without the fields that are only stored, and that would have an effect in Swarm.
fn honoured(mut asked: model::Service) -> model::Service {
    let container = &mut asked.task_template.container_spec;
    if let Some(privileges) = &mut container.privileges {
        privileges.credential_spec = None;
        privileges.app_armor = None;
        // Containers get no SELinux label anyway.
        privileges.selinux_context.take_if(|context| context.disable != Some(true));
    }
    for options in container.mounts.iter_mut().filter_map(|mount| mount.bind_options.as_mut()) {
        options.read_only_force_recursive = false;
    }
    for attachment in asked.networks.iter_mut().chain(&mut asked.task_template.networks) {
        attachment.driver_opts.clear();
    }
    asked
}

fn ignored(path: &str, sent: &Value, understood: &Value, warnings: &mut Vec<String>) {
    match (sent, understood) {
        (Value::Object(fields), _) => {
            for (name, value) in fields {
                let similar = || {
                    let mut known = understood.as_object()?.iter();
                    known.find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value)
                };
                let known = understood.get(name).or_else(similar).unwrap_or(&Value::Null);
                ignored(&format!("{path}.{name:.64}"), value, known, warnings);
            }
        }
        (Value::Array(items), _) => {
            for (index, item) in items.iter().enumerate() {
                ignored(&format!("{path}[{index}]"), item, &understood[index], warnings);
            }
        }
        (_, Value::Null) => {
            let is_empty = sent.is_null() || sent == "" || sent == false || sent.as_f64() == Some(0.0);
            if !is_empty && warnings.len() < MAX_WARNINGS {
                let field = path.trim_start_matches('.').escape_debug();
                warnings.push(format!("{field} is not supported by Roadstead and was ignored"));
            }
        }
        _ => {}
    }
}

/// A specification in Swarm's JSON, whatever a client has sent. `digest` is what the image was resolved to, if anything.
pub(super) fn translate(spec: &v1::ServiceSpec, digest: &str, names: &Names) -> model::Service {
    let container = spec.container.clone().unwrap_or_default();
    let options = options_of(spec).unwrap_or_default();
    let attachment = |on: &v1::ServiceNetwork| model::Attachment {
        target: names.network(&on.network).map_or(&on.network, |network| &network.id).clone(),
        aliases: on.aliases.clone(),
        ..model::Attachment::default()
    };
    let mut networks: Vec<_> = spec.networks.iter().map(attachment).collect();
    if options.isolation.namespaces.network == NetworkMode::Host {
        networks
            .push(model::Attachment { target: names.host_network.clone(), ..model::Attachment::default() });
    }
    let driver =
        |log: &v1::Logging| model::Driver { name: log.driver.clone(), options: sorted(&log.options) };
    model::Service {
        name: spec.name.clone(),
        labels: Some(sorted(&spec.labels)),
        task_template: model::Template {
            container_spec: container::show(&container, &options, digest, names),
            resources: Some(policy::show_resources(&container)),
            restart_policy: Some(policy::show_restart(spec.restart.unwrap_or_default())),
            placement: Some(policy::show_placement(&container, &spec.placement.clone().unwrap_or_default())),
            networks,
            log_driver: container.logging.as_ref().map(driver),
            force_update: Some(spec.force),
            runtime: "container".to_owned(),
        },
        mode: policy::show_mode(spec),
        update_config: Some(policy::show_update(spec.update.unwrap_or_default())),
        rollback_config: Some(policy::show_update(spec.rollback.unwrap_or_default())),
        networks: Vec::new(),
        endpoint_spec: Some(model::Endpoint {
            mode: word(&ENDPOINT_MODES, spec.endpoint_mode()).to_owned(),
            ports: endpoint_ports(spec),
        }),
    }
}

/// The ports that a service publishes, with the numbers that were chosen for it.
pub(in crate::swarm) fn endpoint_ports(spec: &v1::ServiceSpec) -> Vec<model::Port> {
    spec.ports.iter().flat_map(port::show).collect()
}

/// The specification that a service would have at one of its revisions.
pub(in crate::swarm) fn of_revision(service: &v1::Service, revision: v1::Revision) -> v1::ServiceSpec {
    let v1::Revision { container, ports, networks, options, force, docker_spec, .. } = revision;
    let current = service.spec.clone().unwrap_or_default();
    v1::ServiceSpec { container, ports, networks, options, force, docker_spec, ..current }
}

/// What a new service is to be, or what `before` is to become. Ports that the client left open are 0.
pub(in crate::swarm) fn read(
    asked: &model::Service,
    before: Option<&v1::Service>,
    names: &Names,
) -> Result<v1::ServiceSpec, ApiError> {
    let docker_spec = sent::stored(asked, names);
    let Some(v1::Service { spec: Some(old), image_digest, .. }) = before else {
        return apply(asked, v1::ServiceSpec { docker_spec, ..v1::ServiceSpec::default() }, names);
    };
    let mut new = apply(asked, v1::ServiceSpec { docker_spec, ..old.clone() }, names)?;
    let shown = sent::show(old, image_digest, names);
    for unchanged in [sent::with_defaults(shown.clone()), shown] {
        keep_unchanged(&mut new, &apply(&unchanged, old.clone(), names)?, old);
    }
    Ok(new)
}

/// `same` is what a client that changes nothing would get.
fn keep_unchanged(new: &mut v1::ServiceSpec, same: &v1::ServiceSpec, old: &v1::ServiceSpec) {
    macro_rules! keep_unchanged {
        ($new:ident, $same:ident, $old:ident: $($field:ident),*) => {$(
            if $new.$field == $same.$field {
                $new.$field.clone_from(&$old.$field);
            }
        )*};
    }
    keep_unchanged!(new, same, old: ports, networks, options, update, rollback, restart, placement);
    keep_unchanged!(new, same, old: replicas, max_concurrent);
    if let (Some(new), Some(same), Some(old)) = (&mut new.container, &same.container, &old.container) {
        keep_unchanged!(new, same, old: image, labels, files, stop_grace_seconds, logging);
    }
}

/// Overwrites all that Swarm's JSON can express.
pub(super) fn apply(
    asked: &model::Service,
    mut spec: v1::ServiceSpec,
    names: &Names,
) -> Result<v1::ServiceSpec, ApiError> {
    let template = &asked.task_template;
    if !matches!(template.runtime.as_str(), "" | "container") {
        return Err(ApiError::NotSupported(format!("runtime {:?}", template.runtime)));
    }
    if !asked.name.is_empty() {
        spec.name.clone_from(&asked.name);
    }
    spec.labels = asked.labels.clone().unwrap_or_default().into_iter().collect();
    spec.labels.remove(EXTRA_LABEL);
    let mut options = options_of(&spec).map_err(|error| invalid(&error))?;
    // Before API 1.25, networks were outside the task template.
    let attachments = if template.networks.is_empty() { &asked.networks } else { &template.networks };
    let networks = read_networks(attachments, &mut options.isolation.namespaces.network, names)?;
    // Swarm cannot express fixed addresses.
    for old in std::mem::replace(&mut spec.networks, networks) {
        if let Some(same) = spec.networks.iter_mut().find(|new| new.network == old.network) {
            same.addresses = old.addresses;
        }
    }
    let container = spec.container.get_or_insert_default();
    container::read(&template.container_spec, container, &mut options)?;
    policy::read_resources(template.resources.clone().unwrap_or_default(), container);
    let logging =
        |log: model::Driver| v1::Logging { driver: log.name, options: log.options.into_iter().collect() };
    container.logging = template.log_driver.clone().map(logging);
    let placement = template.placement.clone().unwrap_or_default();
    policy::read_placement(placement, container, spec.placement.get_or_insert_default());
    spec.options = Some(options.into());
    let restart = template.restart_policy.clone().unwrap_or_default();
    policy::read_restart(&restart, spec.restart.get_or_insert_default())?;
    policy::read_update(asked.update_config.as_ref(), spec.update.get_or_insert_default())?;
    policy::read_update(asked.rollback_config.as_ref(), spec.rollback.get_or_insert_default())?;
    policy::read_mode(&asked.mode, &mut spec)?;
    spec.force = template.force_update.unwrap_or(spec.force);
    let endpoint = asked.endpoint_spec.clone().unwrap_or_default();
    spec.set_endpoint_mode(choice("endpoint mode", &ENDPOINT_MODES, &endpoint.mode)?);
    spec.ports = port::read_all(&endpoint.ports, &spec.ports)?;
    Ok(spec)
}

/// The cluster's networks among the attachments. The network `host` is a mode instead.
fn read_networks(
    attachments: &[model::Attachment],
    mode: &mut NetworkMode,
    names: &Names,
) -> Result<Vec<v1::ServiceNetwork>, ApiError> {
    if attachments.iter().any(|on| on.target == HOST || on.target == names.host_network) {
        if attachments.len() > 1 {
            let why = "the network host cannot be combined with other networks; keep only one";
            return Err(ApiError::BadRequest(why.to_owned()));
        }
        *mode = NetworkMode::Host;
        return Ok(Vec::new());
    }
    // Swarm cannot express the mode none, so it stays until a network is named.
    if *mode == NetworkMode::Host || !attachments.is_empty() {
        *mode = NetworkMode::Bridge;
    }
    let network = |on: &model::Attachment| v1::ServiceNetwork {
        network: names.network(&on.target).map_or(&on.target, |network| &network.spec.name).clone(),
        aliases: on.aliases.clone(),
        addresses: Vec::new(),
    };
    Ok(attachments.iter().map(network).collect())
}
