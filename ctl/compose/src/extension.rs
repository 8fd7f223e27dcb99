//! Roadstead's own `x-` keys: where each may stand, and what it takes. The parser, its suggestions for misspelt keys, the
//! JSON schema and the reference all read these tables.

pub(crate) mod fields;
pub(crate) mod json_schema;
pub(crate) mod reference;

use self::fields::{Field, Kind};

/// One `x-` key.
pub(crate) struct Extension {
    pub(crate) name: &'static str,
    pub(crate) place: Place,
    /// What it takes as a single value.
    pub(crate) kind: Kind,
    /// Its keys as a mapping; none if it cannot be one.
    pub(crate) fields: &'static [Field],
    about: &'static str,
    /// A value, in YAML.
    example: &'static str,
}

/// The mapping that a key belongs in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Service,
    ServiceSecret,
    Volume,
}

impl Place {
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::Service => "services.NAME",
            Self::ServiceSecret => "an item of services.NAME.secrets",
            Self::Volume => "volumes.NAME, at the top level",
        }
    }
}

pub(crate) const ALL: &[Extension] = &[
    Extension {
        name: ROUTE,
        place: Place::Service,
        kind: Kind::Text,
        fields: fields::ROUTE,
        about: "Serves the service over HTTPS: a mapping, `HOST[/PATH]=PORT[,OPTION...]`, or a list of these",
        example: "{host: shop.example.com, port: 8080, compress: true}",
    },
    Extension {
        name: SCHEDULE,
        place: Place::Service,
        kind: Kind::Text,
        fields: fields::SCHEDULE,
        about: "Makes the service a job that runs on a schedule: a cron expression, or a mapping",
        example: "{cron: '0 3 * * *', time_zone: Europe/Berlin}",
    },
    Extension {
        name: AUTOSCALE,
        place: Place::Service,
        kind: Kind::Scalar,
        fields: fields::AUTOSCALE,
        about: "Lets the number of replicas follow the load: a mapping, `KEY=VALUE,...`, or `off`",
        example: "{min: 2, max: 20, cpu: 70%}",
    },
    Extension {
        name: CANARY,
        place: Place::Service,
        kind: Kind::Scalar,
        fields: fields::CANARY,
        about: "Stops each update after some replicas: their number, a mapping, or `off`",
        example: "{replicas: 1, max_error_rate: 5%}",
    },
    Extension {
        name: FOLLOW,
        place: Place::Service,
        kind: Kind::Scalar,
        fields: fields::FOLLOW,
        about: "Rolls out each new digest of the image's tag, as `--follow-tag`: `true`, an interval, or `off`",
        example: "10m",
    },
    Extension {
        name: ALLOW_OVERLAP,
        place: Place::Service,
        kind: Kind::Flag,
        fields: &[],
        about: "Lets the old and the new task use one writable volume at the same time",
        example: "true",
    },
    Extension {
        name: ENV,
        place: Place::ServiceSecret,
        kind: Kind::Text,
        fields: &[],
        about: "Passes the secret in this environment variable instead of a file",
        example: "DB_PASSWORD",
    },
    Extension {
        name: BACKUP,
        place: Place::Volume,
        kind: Kind::Off,
        fields: fields::BACKUP,
        about: "Backs the volume up on a schedule; `false` leaves it out of the cluster's backups",
        example: "{to: /mnt/backups, secret: restic, keep: 7d}",
    },
    Extension {
        name: PER_NODE,
        place: Place::Volume,
        kind: Kind::Flag,
        fields: &[],
        about: "Gives each node a volume of its own, so that tasks run anywhere; for caches",
        example: "true",
    },
];

/// Whether a key is one of Roadstead's.
pub(crate) fn is_known(key: &str) -> bool {
    ALL.iter().any(|known| known.name == key)
}

pub(crate) const ALLOW_OVERLAP: &str = "x-allow-overlap";

pub(crate) const AUTOSCALE: &str = "x-autoscale";

pub(crate) const BACKUP: &str = "x-backup";

pub(crate) const CANARY: &str = "x-update-canary";

pub(crate) const FOLLOW: &str = "x-follow";

pub(crate) const PER_NODE: &str = "x-per-node";

pub(crate) const ROUTE: &str = "x-route";

pub(crate) const ENV: &str = "x-env";

pub(crate) const SCHEDULE: &str = "x-schedule";
