//! The keys of the Compose specification: the type of each, its short syntax, and how it is merged and printed.

use Shape::{
    Always, Bool, Duration, Either, Float, Int, Keep, List, Logging, Mode, Named, Object, Path, Scalar, Set,
    Short, Shown, Size, Text, Variable, Whole, Word,
};

use crate::node::Node;
use crate::shape::Shape;
use crate::{json, short};

fn by_value(item: &Node) -> String {
    item.scalar().unwrap_or_default()
}

/// What is before the first `=`.
fn by_name(item: &Node) -> String {
    by_value(item).split('=').next().unwrap_or_default().to_owned()
}

fn by_target(item: &Node) -> String {
    match item.text_of("target") {
        "" => format!("/{}", item.text_of("source")),
        target => target.to_owned(),
    }
}

fn by_port(item: &Node) -> String {
    ["host_ip", "published", "target", "protocol"]
        .map(|key| item.get(key).map(by_value).unwrap_or_default())
        .join(" ")
}

const TEXTS: Shape = List(&Text);
const UNIQUE: Shape = Set(&Text, by_value);
const ONE_OR_MORE: Shape = Short(short::list, &UNIQUE);
const PATHS: Shape = Short(short::list, &List(&Path));
const PAIRS: Shape = Short(short::pairs, &Named(&Scalar));
const VARIABLES: Shape = Short(short::pairs, &Named(&Variable));
const OPTIONS: Shape = Named(&Scalar);
const COMMAND: Shape = Always(&Whole(&Short(short::command::words, &TEXTS)));
const HOSTS: Shape = Shown(json::sorted, &Short(short::hosts, &UNIQUE));
const ULIMITS: Shape =
    Named(&Whole(&Shown(json::ulimit, &Either(&Int, &Object(&[("soft", Int), ("hard", Int)])))));
const FILE_USE: Shape =
    Object(&[("source", Text), ("target", Text), ("uid", Scalar), ("gid", Scalar), ("mode", Keep(&Mode))]);
const FILE_USES: Shape = Set(&Short(short::source, &FILE_USE), by_target);

pub(crate) const PROJECT: Shape = Shown(
    json::extensions,
    &Object(&[
        ("version", Scalar),
        ("name", Text),
        ("include", List(&Short(short::path, &INCLUDE))),
        ("services", Always(&Named(&SERVICE))),
        ("networks", Named(&Short(short::external, &NETWORK))),
        ("volumes", Named(&Short(short::external, &Shown(json::known_extensions, &VOLUME)))),
        ("secrets", Named(&Short(short::external, &SECRET))),
        ("configs", Named(&Short(short::external, &CONFIG))),
        ("models", Named(&MODEL)),
    ]),
);

const INCLUDE: Shape = Object(&[("path", PATHS), ("env_file", PATHS), ("project_directory", Path)]);

const MODEL: Shape =
    Object(&[("name", Text), ("model", Text), ("context_size", Int), ("runtime_flags", TEXTS)]);

const NETWORK: Shape = Object(&[
    ("name", Text),
    ("driver", Text),
    ("driver_opts", OPTIONS),
    ("ipam", Always(&IPAM)),
    ("external", Bool),
    ("internal", Bool),
    ("enable_ipv4", Keep(&Bool)),
    ("enable_ipv6", Keep(&Bool)),
    ("attachable", Bool),
    ("labels", PAIRS),
]);

const IPAM: Shape = Object(&[
    ("driver", Text),
    ("config", Set(&POOL, |pool| pool.text_of("subnet").to_owned())),
    ("options", OPTIONS),
]);

const POOL: Shape =
    Object(&[("subnet", Text), ("ip_range", Text), ("gateway", Text), ("aux_addresses", OPTIONS)]);

const VOLUME: Shape = Short(
    short::volume::device,
    &Object(&[
        ("name", Text),
        ("driver", Text),
        ("driver_opts", OPTIONS),
        ("external", Bool),
        ("labels", PAIRS),
    ]),
);

const SECRET: Shape = Object(&[
    ("name", Text),
    ("environment", Text),
    ("file", Path),
    ("external", Bool),
    ("labels", PAIRS),
    ("driver", Text),
    ("driver_opts", OPTIONS),
    ("template_driver", Text),
]);

const CONFIG: Shape = Object(&[
    ("name", Text),
    ("content", Text),
    ("environment", Text),
    ("file", Path),
    ("external", Bool),
    ("labels", PAIRS),
    ("template_driver", Text),
]);

pub(crate) const SERVICE: Shape = Shown(json::extensions, &Object(SERVICE_KEYS));

const SERVICE_KEYS: &[(&str, Shape)] = &[
    ("annotations", PAIRS),
    ("attach", Keep(&Bool)),
    ("blkio_config", BLKIO),
    ("build", Short(short::build, &BUILD)),
    ("cap_add", UNIQUE),
    ("cap_drop", UNIQUE),
    ("cgroup", Word(&["host", "private"])),
    ("cgroup_parent", Text),
    ("command", COMMAND),
    ("configs", FILE_USES),
    ("container_name", Text),
    ("cpu_count", Int),
    ("cpu_percent", Float),
    ("cpu_period", Int),
    ("cpu_quota", Int),
    ("cpu_rt_period", Int),
    ("cpu_rt_runtime", Int),
    ("cpu_shares", Int),
    ("cpus", Float),
    ("cpuset", Text),
    ("credential_spec", Object(&[("config", Text), ("file", Text), ("registry", Text)])),
    ("depends_on", Short(short::dependencies, &Named(&DEPENDENCY))),
    ("deploy", DEPLOY),
    ("develop", Object(&[("watch", List(&WATCH))])),
    ("device_cgroup_rules", UNIQUE),
    ("devices", Set(&Short(short::device, &DEVICE), by_target)),
    ("dns", Short(short::servers, &UNIQUE)),
    ("dns_opt", UNIQUE),
    ("dns_search", ONE_OR_MORE),
    ("domainname", Text),
    ("entrypoint", COMMAND),
    ("env_file", ENV_FILES),
    ("environment", VARIABLES),
    ("expose", Set(&Scalar, by_value)),
    ("extends", Short(short::extends, &Object(&[("service", Text), ("file", Path)]))),
    ("external_links", UNIQUE),
    ("extra_hosts", HOSTS),
    ("gpus", Short(short::gpus, &List(&DEVICE_REQUEST))),
    ("group_add", Set(&Scalar, by_value)),
    ("healthcheck", HEALTHCHECK),
    ("hostname", Text),
    ("image", Text),
    ("init", Keep(&Bool)),
    ("ipc", Text),
    ("isolation", Text),
    ("label_file", PATHS),
    ("labels", PAIRS),
    ("links", UNIQUE),
    ("logging", Logging(&Object(&[("driver", Text), ("options", OPTIONS)]))),
    ("mac_address", Text),
    ("mem_limit", Size),
    ("mem_reservation", Size),
    ("mem_swappiness", Size),
    ("memswap_limit", Size),
    ("models", Short(short::names, &Named(&Object(&[("endpoint_var", Text), ("model_var", Text)])))),
    ("network_mode", Text),
    ("networks", Short(short::names, &Named(&ENDPOINT))),
    ("oom_kill_disable", Bool),
    ("oom_score_adj", Int),
    ("pid", Scalar),
    ("pids_limit", Int),
    ("platform", Text),
    ("ports", Short(short::port::ports, &Set(&PORT, by_port))),
    ("post_start", List(&HOOK)),
    ("pre_start", List(&START_HOOK)),
    ("pre_stop", List(&HOOK)),
    ("privileged", Bool),
    ("profiles", UNIQUE),
    ("provider", Object(&[("type", Text), ("options", Named(&Short(short::list, &List(&Scalar))))])),
    ("pull_policy", Short(short::pull_policy, &Text)),
    ("pull_refresh_after", Text),
    ("read_only", Bool),
    ("restart", Text),
    ("runtime", Text),
    ("scale", Keep(&Int)),
    ("secrets", SECRET_USES),
    ("security_opt", UNIQUE),
    ("shm_size", Size),
    ("stdin_open", Bool),
    ("stop_grace_period", Keep(&Duration)),
    ("stop_signal", Text),
    ("storage_opt", OPTIONS),
    ("sysctls", PAIRS),
    ("tmpfs", Short(short::list, &Set(&Text, by_name))),
    ("tty", Bool),
    ("ulimits", ULIMITS),
    ("use_api_socket", Bool),
    ("user", Text),
    ("userns_mode", Text),
    ("uts", Text),
    ("volumes", MOUNTS),
    ("volumes_from", UNIQUE),
    ("working_dir", Text),
];

const BUILD: Shape = Object(&[
    ("additional_contexts", Short(short::pairs, &Named(&Short(short::context, &Text)))),
    ("args", VARIABLES),
    ("cache_from", TEXTS),
    ("cache_to", TEXTS),
    ("context", Short(short::context, &Text)),
    ("dockerfile", Text),
    ("dockerfile_inline", Text),
    ("entitlements", TEXTS),
    ("extra_hosts", HOSTS),
    ("isolation", Text),
    ("labels", PAIRS),
    ("network", Text),
    ("no_cache", Bool),
    ("no_cache_filter", ONE_OR_MORE),
    ("platforms", TEXTS),
    ("privileged", Bool),
    ("provenance", Scalar),
    ("pull", Bool),
    ("sbom", Scalar),
    ("secrets", List(&Short(short::source, &FILE_USE))),
    ("shm_size", Size),
    ("ssh", Short(short::ssh, &UNIQUE)),
    ("tags", UNIQUE),
    ("target", Text),
    ("ulimits", ULIMITS),
]);

const RATES: Shape = List(&Shown(json::capitalized, &Object(&[("path", Text), ("rate", Size)])));

const BLKIO: Shape = Object(&[
    ("device_read_bps", RATES),
    ("device_read_iops", RATES),
    ("device_write_bps", RATES),
    ("device_write_iops", RATES),
    ("weight", Int),
    ("weight_device", List(&Shown(json::capitalized, &Object(&[("path", Text), ("weight", Int)])))),
]);

const DEPENDENCY: Shape = Object(&[
    ("condition", Word(&["service_started", "service_healthy", "service_completed_successfully"])),
    ("required", Keep(&Bool)),
    ("restart", Bool),
]);

const DEVICE: Shape = Object(&[("source", Text), ("target", Text), ("permissions", Text)]);

const DEVICE_REQUEST: Shape = Short(
    short::device_request,
    &Object(&[
        ("capabilities", TEXTS),
        ("count", Int),
        ("device_ids", TEXTS),
        ("driver", Text),
        ("options", PAIRS),
    ]),
);

const ENV_FILE: Shape =
    Short(short::path, &Object(&[("path", Path), ("format", Word(&["raw"])), ("required", Bool)]));

const HEALTHCHECK: Shape = Object(&[
    ("disable", Bool),
    ("interval", Keep(&Duration)),
    ("retries", Keep(&Int)),
    ("start_interval", Keep(&Duration)),
    ("start_period", Keep(&Duration)),
    ("test", Whole(&Short(short::command::test, &TEXTS))),
    ("timeout", Keep(&Duration)),
]);

const ENDPOINT: Shape = Object(&[
    ("aliases", UNIQUE),
    ("driver_opts", OPTIONS),
    ("gw_priority", Int),
    ("interface_name", Text),
    ("ipv4_address", Text),
    ("ipv6_address", Text),
    ("link_local_ips", UNIQUE),
    ("mac_address", Text),
    ("priority", Int),
]);

const PORT: Shape = Object(&[
    ("app_protocol", Text),
    ("host_ip", Text),
    ("mode", Text),
    ("name", Text),
    ("protocol", Text),
    ("published", Scalar),
    ("target", Int),
]);

const HOOK: Shape = Object(&[
    ("command", COMMAND),
    ("environment", VARIABLES),
    ("privileged", Bool),
    ("user", Text),
    ("working_dir", Text),
]);

const START_HOOK: Shape = Object(&[
    ("cap_add", UNIQUE),
    ("cap_drop", UNIQUE),
    ("command", COMMAND),
    ("configs", FILE_USES),
    ("entrypoint", COMMAND),
    ("env_file", ENV_FILES),
    ("environment", VARIABLES),
    ("image", Text),
    ("init", Keep(&Bool)),
    ("mem_limit", Size),
    ("per_replica", Bool),
    ("privileged", Bool),
    ("read_only", Bool),
    ("secrets", SECRET_USES),
    ("user", Text),
    ("volumes", MOUNTS),
    ("working_dir", Text),
]);

const ENV_FILES: Shape = Short(short::list, &Set(&ENV_FILE, |file| file.text_of("path").to_owned()));
const SECRET_USES: Shape = Set(&Short(short::secret, &Shown(json::known_extensions, &FILE_USE)), by_target);
const MOUNTS: Shape = Set(&Short(short::volume::mount, &MOUNT), by_target);

const WATCH: Shape = Object(&[
    ("action", Word(&["rebuild", "sync", "restart", "sync+restart", "sync+exec"])),
    ("exec", Always(&HOOK)),
    ("ignore", ONE_OR_MORE),
    ("include", ONE_OR_MORE),
    ("initial_sync", Bool),
    ("path", Path),
    ("target", Text),
]);

const MOUNT: Shape = Object(&[
    ("bind", Shown(json::bind, &BIND)),
    ("consistency", Text),
    ("image", Object(&[("subpath", Text)])),
    ("read_only", Bool),
    ("source", Text),
    ("target", Text),
    ("tmpfs", Object(&[("size", Size), ("mode", Shown(json::number, &Mode))])),
    ("type", Word(&["bind", "volume", "tmpfs", "cluster", "npipe", "image"])),
    ("volume", Object(&[("labels", PAIRS), ("nocopy", Bool), ("subpath", Text)])),
]);

const BIND: Shape = Object(&[
    ("create_host_path", Keep(&Bool)),
    ("propagation", Text),
    ("recursive", Word(&["enabled", "disabled", "writable", "readonly"])),
    ("selinux", Word(&["z", "Z"])),
]);

const DEPLOY: Shape = Object(&[
    ("endpoint_mode", Text),
    ("labels", PAIRS),
    ("mode", Text),
    ("placement", Always(&PLACEMENT)),
    ("replicas", Keep(&Int)),
    ("resources", Always(&Object(&[("limits", LIMITS), ("reservations", RESERVATIONS)]))),
    ("restart_policy", RESTART_POLICY),
    ("rollback_config", UPDATE),
    ("update_config", UPDATE),
]);

const PLACEMENT: Shape = Object(&[
    ("constraints", TEXTS),
    ("max_replicas_per_node", Int),
    ("preferences", List(&Object(&[("spread", Text)]))),
]);

const LIMITS: Shape = Object(&[("cpus", Float), ("memory", Size), ("pids", Int)]);

const RESERVATIONS: Shape = Object(&[
    ("cpus", Float),
    ("devices", List(&DEVICE_REQUEST)),
    (
        "generic_resources",
        List(&Object(&[("discrete_resource_spec", Object(&[("kind", Text), ("value", Keep(&Int))]))])),
    ),
    ("memory", Size),
]);

const RESTART_POLICY: Shape = Object(&[
    ("condition", Text),
    ("delay", Keep(&Duration)),
    ("max_attempts", Keep(&Int)),
    ("window", Keep(&Duration)),
]);

const UPDATE: Shape = Object(&[
    ("delay", Duration),
    ("failure_action", Text),
    ("max_failure_ratio", Float),
    ("monitor", Duration),
    ("order", Word(&["start-first", "stop-first"])),
    ("parallelism", Keep(&Int)),
]);
