//! One service: its containers, its dependencies, and the keys that a cluster has no counterpart for.

use std::time::Duration;

use container_spec::Invalid;
use container_spec::health::Healthcheck;
use container_spec::isolation::NetworkMode;
use container_spec::task::{Hook, TaskOptions};
use proto::v1::stack_dependency::Condition;
use proto::v1::{ComposeService, ContainerSpec, Logging, ServiceSpec, StackDependency, StackService};

use super::keys::{Keys, MILLISECONDS, SECONDS, unless_empty};
use super::mounts::{self, Volume};
use super::{Stack, deploy, files, isolation, networks, ports, resources};
use crate::extension;

const REFUSED: [(&str, &str); 5] = [
    (
        "provider",
        "a cluster runs no provider plugins; create the resource yourself, and pass its address in environment",
    ),
    ("models", "a cluster has no model runner; run the model's server as a service"),
    (
        "use_api_socket",
        "a cluster does not hand out its socket and credentials; mount the node's socket under volumes",
    ),
    ("credential_spec", "it is for Windows containers; remove it"),
    ("mac_address", "tasks get their MAC addresses from the cluster; remove it"),
];

const IGNORED: [(&str, &str); 4] = [
    (
        "platform",
        "each node runs the image for its own platform; choose nodes with deploy.placement.constraints",
    ),
    (
        "external_links",
        "a cluster has no links; join the other service's network with external: true, and use its name",
    ),
    ("cpu_count", "it is for Windows containers; use cpus"),
    ("cpu_percent", "it is for Windows containers; use cpus"),
];

pub(super) fn service(name: &str, keys: &Keys<'_>, volumes: Vec<Volume>, stack: &Stack<'_>) -> StackService {
    // Loading has applied `profiles`, `label_file` and `pre_start`; `attach` only chooses what `docker compose up` prints.
    keys.skip(&["build", "develop", "profiles", "label_file", "pre_start", "attach", extension::ROUTE]);
    // The first two have become `volumes`. An image's tag is looked up at each deploy.
    keys.skip(&["volumes", "volumes_from", "pull_refresh_after"]);
    REFUSED.iter().for_each(|(key, message)| keys.refuse(key, message));
    IGNORED.iter().for_each(|(key, why)| keys.ignore(key, why));
    let deploy = keys.object("deploy");
    let mut container = container(name, keys, stack);
    let mut isolation = isolation::isolation(keys, stack);
    resources::fill(keys, &deploy.object("resources"), &mut container, &mut isolation);
    let mut spec = ServiceSpec {
        name: stack.names.get(name).cloned().unwrap_or_default(),
        labels: stack.labels(&deploy),
        networks: networks::endpoints(name, keys, stack),
        ..ServiceSpec::default()
    };
    match isolation.namespaces.network {
        NetworkMode::Bridge => spec.ports = ports::ports(keys, networks::has_ipv6(keys, stack)),
        // Docker discards them too.
        _ => keys.skip(&["ports"]),
    }
    let unnumbered_ports = spec.ports.extract_if(.., |port| port.published == 0).collect();
    let compose = ComposeService {
        name: name.to_owned(),
        container_name: keys.text("container_name"),
        creatable_paths: mounts::creatable_paths(&volumes),
    };
    let keep_replicas = deploy::fill(keys, &deploy, is_awaited(name, stack), &mut spec, &mut container);
    let options = TaskOptions {
        health: health(&keys.object("healthcheck")),
        mounts: mounts::mounts(keys, volumes, &mut isolation),
        isolation,
        // In the container's specification, 0 would mean the default.
        stop_grace: keys
            .time("stop_grace_period", SECONDS)
            .filter(|seconds| *seconds == 0)
            .map(Duration::from_secs),
        read_only: keys.flag("read_only"),
        terminal: keys.flag("tty"),
        stdin: keys.flag("stdin_open"),
        allow_overlap: keys.extension_flag(extension::ALLOW_OVERLAP),
        post_start: hooks(keys, "post_start"),
        pre_stop: hooks(keys, "pre_stop"),
    };
    // The controller checks this too, but only here is the line known.
    if let Err(invalid) = options.validate(&container.limits.unwrap_or_default().into()) {
        report(keys, invalid);
    }
    spec.options = unless_empty(options).map(Into::into);
    spec.container = Some(container);
    StackService {
        spec: Some(spec),
        depends_on: dependencies(keys, stack),
        keep_replicas,
        no_resolve_image: keys.text("pull_policy") == "never",
        auth: None,
        compose: Some(compose),
        unnumbered_ports,
    }
}

fn hooks(service: &Keys<'_>, key: &str) -> Vec<Hook> {
    let hook = |keys: &Keys<'_>| Hook {
        command: keys.texts("command"),
        env: keys
            .pairs::<Vec<_>>("environment")
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect(),
        user: keys.text("user"),
        working_dir: keys.text("working_dir"),
        privileged: keys.flag("privileged"),
    };
    service.objects(key).iter().map(hook).collect()
}

fn container(name: &str, keys: &Keys<'_>, stack: &Stack<'_>) -> ContainerSpec {
    let image = unless_empty(keys.text("image"));
    let variables: Vec<_> = keys.pairs("environment");
    let trusts_docker = |(name, value): &(String, String)| {
        name.to_uppercase().contains("PROX")
            && value.contains("172.16.0.0/12")
            && !value.contains("10.0.0.0/8")
    };
    if variables.iter().any(trusts_docker) {
        keys.warning("environment", "172.16.0.0/12 is where Docker's containers are; tasks are in 10.0.0.0/8 unless their network names a subnet");
    }
    ContainerSpec {
        image: image.unwrap_or_else(|| format!("{}-{}", stack.project.name, name.to_lowercase())),
        // One empty word removes the image's entrypoint.
        entrypoint: match keys.maybe_texts("entrypoint") {
            Some(words) if words.is_empty() => vec![String::new()],
            words => words.unwrap_or_default(),
        },
        command: keys.texts("command"),
        env: variables.iter().map(|(name, value)| format!("{name}={value}")).collect(),
        user: keys.text("user"),
        working_dir: keys.text("working_dir"),
        hostname: keys.text("hostname"),
        labels: stack.labels(keys),
        stop_grace_seconds: keys.time("stop_grace_period", SECONDS).unwrap_or(0),
        logging: logging(&keys.object("logging")),
        files: files::mounted(keys, stack),
        ..ContainerSpec::default()
    }
}

const LOG_DRIVERS: [&str; 10] =
    ["local", "json-file", "none", "awslogs", "fluentd", "gcplogs", "gelf", "journald", "splunk", "syslog"];

/// How the names of Docker's log options begin that agents refuse.
const UNSUPPORTED_LOG_OPTIONS: [&str; 8] = [
    "awslogs-credentials-endpoint",
    "awslogs-datetime-format",
    "awslogs-format",
    "awslogs-multiline-pattern",
    "cache-",
    "splunk-caname",
    "splunk-index-acknowledgment",
    "syslog-tls-",
];

fn logging(keys: &Keys<'_>) -> Option<Logging> {
    let logging = Logging { driver: keys.text("driver"), options: keys.pairs("options") };
    let is_unsupported =
        |option: &&String| UNSUPPORTED_LOG_OPTIONS.iter().any(|name| option.starts_with(name));
    let why = if !logging.driver.is_empty() && !LOG_DRIVERS.contains(&logging.driver.as_str()) {
        format!("the only drivers are {}", LOG_DRIVERS.join(", "))
    } else if let Some(option) = logging.options.keys().filter(is_unsupported).min() {
        format!("{option} is not supported")
    } else if logging.options.values().any(|value| value.contains("tls://")) {
        "it cannot use TLS".to_owned()
    } else {
        return unless_empty(logging);
    };
    keys.warning(
        "driver",
        format!("ignored with its options, because {why}; read the logs with ctl service logs"),
    );
    None
}

fn health(keys: &Keys<'_>) -> Option<Healthcheck> {
    let time = |key| keys.time(key, MILLISECONDS).filter(|time| *time != 0).map(Duration::from_millis);
    let mut check = Healthcheck {
        test: keys.texts("test"),
        interval: time("interval"),
        timeout: time("timeout"),
        retries: keys.nonzero("retries"),
        start_period: time("start_period"),
        start_interval: time("start_interval"),
        restart_unhealthy: false,
    };
    if check.test.len() > 2 && check.test[0] == "CMD-SHELL" {
        // As in Docker, the further strings are arguments of the shell.
        check.test.splice(..1, ["CMD", "/bin/sh", "-c"].map(str::to_owned));
    }
    match keys.flag("disable") || check.test.first().is_some_and(|word| word == "NONE") {
        true => Some(Healthcheck { test: vec!["NONE".to_owned()], ..Healthcheck::default() }),
        false => unless_empty(check),
    }
}

/// Whether another service waits for this one to complete.
fn is_awaited(name: &str, stack: &Stack<'_>) -> bool {
    let mut waits =
        stack.project.model.entries_of("services").filter_map(|(_, other)| other.find(&["depends_on", name]));
    waits.any(|wait| wait.text_of("condition") == "service_completed_successfully")
}

fn dependencies(keys: &Keys<'_>, stack: &Stack<'_>) -> Vec<StackDependency> {
    let dependency = |(name, keys): (&str, Keys<'_>)| {
        // Loading has refused a required service that is missing.
        keys.skip(&["required"]);
        let condition =
            if keys.text("condition") == "service_started" { Condition::Started } else { Condition::Ready };
        let restart = keys.flag("restart");
        Some(StackDependency {
            service: stack.names.get(name)?.clone(),
            condition: condition.into(),
            restart,
        })
    };
    keys.named("depends_on").into_iter().filter_map(dependency).collect()
}

/// Reports a broken rule at the key that it is about.
pub(super) fn report(keys: &Keys<'_>, invalid: Invalid) {
    let key = match invalid.field {
        field if field.starts_with("mount") => "volumes".to_owned(),
        "memory-swap" => "memswap_limit".to_owned(),
        "add-host" => "extra_hosts".to_owned(),
        "userns" => "userns_mode".to_owned(),
        "ulimit" | "sysctl" | "device" => format!("{}s", invalid.field),
        field if field.starts_with("health") => "healthcheck".to_owned(),
        field => field.replace('-', "_"),
    };
    match keys.has(&key) {
        true => keys.error(&key, invalid.rule),
        false => keys.error("", invalid.to_string()),
    }
}
