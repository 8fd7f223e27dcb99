//! The keys inside Roadstead's own mappings.

use Kind::{Count, Duration, Flag, Headers, Scalar, Text, Texts, Word};

use crate::error::suggestion;

/// A key of a mapping.
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(super) about: &'static str,
}

/// What a value must be.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Text,
    /// A string, number or boolean.
    Scalar,
    Flag,
    /// Only `false`.
    Off,
    Count,
    Duration,
    Word(&'static [&'static str]),
    /// A string, or a list of them.
    Texts,
    /// A mapping of names to values, or `NAME:VALUE` as for `Texts`.
    Headers,
}

const fn field(name: &'static str, kind: Kind, about: &'static str) -> Field {
    Field { name, kind, about }
}

/// `; did you mean "x"?` for the first of `keys` that is close to a field without being one, else nothing.
pub(crate) fn suggest(keys: impl IntoIterator<Item = impl AsRef<str>>, fields: &[Field]) -> String {
    let names = || fields.iter().map(|field| field.name);
    let unknown = keys.into_iter().filter(|key| names().all(|name| name != key.as_ref()));
    unknown.map(|key| suggestion(key.as_ref(), names())).find(|hint| !hint.is_empty()).unwrap_or_default()
}

/// The address, and then the options of `--route`.
pub(crate) const ROUTE: &[Field] = &[
    field(
        "host",
        Text,
        "The host name, such as `shop.example.com` or `*.example.com`; by default one below the cluster's default domain",
    ),
    field("path", Text, "Serves only this path and what is below it, such as `/api`"),
    field("port", Count, "The tasks' port; by default the only one in `expose` and `ports`"),
    field("tls", Text, "The certificate: `acme` (default), `internal`, `secret:CERTIFICATE[:KEY]` or `off`"),
    field("allow_http", Flag, "Serves plain HTTP instead of redirecting it"),
    field("strip_prefix", Flag, "Removes the route's path from requests"),
    field("redirect", Text, "Redirects to this URL, with the request's path and query"),
    field("redirect_status", Count, "The status of that redirect; 308 by default"),
    field("request_header", Headers, "Sets headers of requests; an empty string removes one"),
    field("response_header", Headers, "Sets headers of responses; an empty string removes one"),
    field("max_body", Scalar, "Answers requests above this size, such as `10m`, with 413"),
    field("rate", Text, "Answers with 429 above this rate for each client and node, such as `100/s`"),
    field("sticky", Scalar, "Keeps a client with one task: `true`, or the name of the cookie"),
    field("weight", Scalar, "The percentage of the address's requests that this service gets"),
    field("protocol", Word(&["http", "h2c", "https"]), "What the tasks speak; gRPC needs `h2c`"),
    field("allow_ip", Texts, "Lets in only these addresses or networks"),
    field("deny_ip", Texts, "Keeps out these addresses or networks"),
    field("basic_auth", Text, "Asks for a password: a secret in the format of htpasswd"),
    field("basic_auth_realm", Text, "What browsers show when they ask; the host by default"),
    field("basic_auth_header", Text, "Gives tasks the user's name in this header"),
    field("forward_auth", Text, "Asks this URL whether to let each request in"),
    field("forward_auth_header", Texts, "Headers of its answer that tasks get"),
    field("connect_timeout", Duration, "For a task to accept a connection; 2s by default"),
    field("response_timeout", Duration, "For a task to begin its response; 5m by default, 0 for no limit"),
    field("idle_timeout", Duration, "For silence in a response that has begun; 0 for no limit"),
    field("hold_timeout", Duration, "For a request to wait while no task accepts connections"),
    field("task_ca", Text, "With `https`: a secret with the CAs of the tasks' certificates"),
    field("task_server_name", Text, "With `https`: the name in the tasks' certificates"),
    field("task_skip_verify", Flag, "With `https`: does not check the tasks' certificates"),
    field("compress", Flag, "Compresses responses of text with zstd or gzip"),
    field("maintenance", Flag, "Answers every request with 503"),
    field("maintenance_page", Text, "A config with the HTML of that answer"),
];

pub(crate) const SCHEDULE: &[Field] = &[
    field("cron", Text, "When it runs, such as `0 3 * * *` or `@daily`; required"),
    field("time_zone", Text, "Such as `Europe/Berlin`; UTC by default"),
    field("timeout", Duration, "Stops a run after this time"),
];

pub(crate) const AUTOSCALE: &[Field] = &[
    field("min", Count, "The fewest replicas, 1 by default; with 0 the service sleeps without requests"),
    field("max", Count, "The most replicas"),
    field("cpu", Scalar, "Target per task: cores such as `0.5`, or a percentage such as `70%`"),
    field("rps", Scalar, "Target per task: requests per second"),
    field("concurrency", Scalar, "Target per task: requests in flight"),
    field("metric", Text, "The name of a Prometheus gauge that the tasks serve"),
    field("metric_target", Scalar, "How much of the gauge's total one task should have"),
    field("metric_port", Count, "The port at which tasks serve the gauge"),
    field("metric_path", Text, "Its path; `/metrics` by default"),
    field(
        "metric_aggregate",
        Word(&["sum", "max"]),
        "`max` if each task reports the total, not its own part",
    ),
    field("warm_up", Duration, "How long a new task's CPU usage and gauge are ignored; 15s by default"),
    field("scale_down_delay", Duration, "How long fewer replicas must have been enough; 5m by default"),
];

pub(crate) const CANARY: &[Field] = &[
    field("replicas", Count, "How many replicas get the update first; 1 by default"),
    field(
        "max_error_rate",
        Scalar,
        "Rolls back above this share of failed requests, such as `5%`, else promotes",
    ),
    field("min_requests", Count, "It is not promoted with fewer requests; 20 by default"),
    field("duration", Duration, "It is promoted no sooner than this; 1m by default"),
];

pub(crate) const FOLLOW: &[Field] =
    &[field("interval", Duration, "Time between two requests to the registry")];

pub(crate) const BACKUP: &[Field] = &[
    field("to", Text, "`s3:URL/BUCKET`, or a folder of the volume's node; required"),
    field("secret", Text, "A secret of this file with `RESTIC_PASSWORD` and the store's keys; required"),
    field("every", Duration, "Time between two backups; 24h by default"),
    field(
        "keep",
        Scalar,
        "A number of backups, or a time such as `7d`, `6mo` (months) or `1y`; all by default",
    ),
    field("before", Text, "A shell command that runs in a task before each backup"),
    field("after", Text, "A shell command that runs in a task after each backup"),
    field("service", Text, "Whose task runs these; by default any that writes the volume"),
];

/// `driver_opts` of `driver: cluster`. It also takes those of [`BACKUP`], each after `backup-`.
pub(crate) const CLUSTER_DRIVER: &[Field] = &[
    field("size", Scalar, "A hard limit of at least `256m`; snapshots and copies need it"),
    field("copies", Count, "How many other nodes keep a copy: with 2, three nodes have the data"),
    field("every", Duration, "Time between two updates of a copy; 1m by default"),
    field(
        "on-loss",
        Word(&["wait", "restore"]),
        "With `restore`, a copy takes over from a lost node by itself",
    ),
    field("max-loss", Duration, "With `restore`: a copy that lacks more than this is not used"),
    field("lease", Duration, "With `restore`: how long the volume may be used without the controllers"),
];

#[cfg(test)]
mod tests {
    use container_spec::{autoscale, canary, mount, route};

    use super::*;

    fn names(prefix: &str, fields: &[Field]) -> Vec<String> {
        fields.iter().map(|field| format!("{prefix}{}", field.name.replace('_', "-"))).collect()
    }

    #[test]
    fn the_mappings_have_exactly_the_keys_of_the_flags() {
        assert_eq!(names("", ROUTE), [&["host", "path", "port"], route::KEYS.as_slice()].concat());
        assert_eq!(names("", AUTOSCALE), autoscale::KEYS);
        assert_eq!(names("", CANARY), canary::KEYS);
        assert_eq!([names("", CLUSTER_DRIVER), names("backup-", BACKUP)].concat(), mount::cluster::KEYS);
    }
}
