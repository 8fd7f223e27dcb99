//! Roadstead's own `x-` keys, and where each may stand.

/// Each key, and where it belongs.
pub(crate) const PLACES: [(&str, &str); 9] = [
    (BACKUP, "volumes.NAME, at the top level"),
    (ALLOW_OVERLAP, "services.NAME"),
    (AUTOSCALE, "services.NAME"),
    (CANARY, "services.NAME"),
    (ENV, "an item of services.NAME.secrets"),
    (FOLLOW, "services.NAME"),
    (PER_NODE, "volumes.NAME, at the top level"),
    (ROUTE, "services.NAME"),
    (SCHEDULE, "services.NAME"),
];

/// Whether a key is one of Roadstead's.
pub(crate) fn is_known(key: &str) -> bool {
    PLACES.iter().any(|(known, _)| *known == key)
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
