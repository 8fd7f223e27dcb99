//! Roadstead's own keys, which start with `x-`. Compose ignores such keys, so a misspelt or misplaced one is warned of.

use std::fmt::Display;
use std::str::FromStr;

use container_spec::settings::unless_off;
use proto::v1::Schedule;

use super::keys::Keys;
use crate::extension::{ALL, AUTOSCALE, CANARY, ENV, FOLLOW, SCHEDULE, fields};
use crate::node::Node;

/// The warning for an `x-` key that nothing has read, if it looks like one of Roadstead's.
pub(super) fn misplaced(key: &str, value: &Node, is_top_level: bool) -> Option<String> {
    let key = match key {
        "x-autoscaling" => AUTOSCALE,
        "x-canary" => CANARY,
        "x-cron" => SCHEDULE,
        "x-follow-tag" => FOLLOW,
        other => other,
    };
    let is_close =
        |known: &str| key.len() < 30 && strsim::osa_distance(&key.to_lowercase(), known) <= known.len() / 5;
    let known = ALL.iter().find(|known| is_close(known.name))?;
    // Files keep what their anchors stand for under keys such as `x-env`.
    let is_anchor = value.scalar().is_none() && (is_top_level || known.name == ENV);
    (!is_anchor)
        .then(|| format!("ignored; the key is {}, and belongs in {}", known.name, known.place.describe()))
}

/// `x-schedule: CRON`, or a mapping with `cron`, `time_zone` and `timeout`. Returns the last in seconds. The controller checks the others.
pub(super) fn schedule(service: &Keys<'_>) -> Option<(Schedule, Option<u32>)> {
    if !service.is_object(SCHEDULE) {
        return Some((Schedule { cron: service.extension(SCHEDULE)?, time_zone: String::new() }, None));
    }
    let keys = service.object(SCHEDULE);
    let time_zone = keys.extension("time_zone").unwrap_or_default();
    let cron = keys.extension("cron");
    if cron.is_none() {
        keys.error("", "has no cron; write for example {cron: \"0 3 * * *\", time_zone: Europe/Berlin}");
    }
    let timeout = keys.extension("timeout").and_then(|text| {
        container_spec::notation::duration(&text).map_err(|why| keys.error("timeout", why)).ok()
    });
    Some((
        Schedule { cron: cron?, time_zone },
        timeout.map(|time| time.as_millis().div_ceil(1000).try_into().unwrap_or(u32::MAX)),
    ))
}

/// A policy in the notation of its flag, or as a mapping with the same keys.
pub(super) fn policy<T: FromStr<Err = container_spec::ParseError> + Display>(
    service: &Keys<'_>,
    key: &str,
) -> Option<String> {
    let text = if service.is_object(key) {
        let keys = service.object(key);
        let setting = |name: &str| Some(format!("{name}={}", keys.extension(name)?));
        service.names(key).into_iter().filter_map(setting).collect::<Vec<_>>().join(",")
    } else {
        service.extension(key)?
    };
    let policy = unless_off::<T>(&text)
        .map_err(|why| service.error(key, format!("{why}{}", suggest_setting(key, &text))))
        .ok()?;
    policy.map(|policy| policy.to_string())
}

/// The suggestion for a misspelt name in `text`, the `NAME=VALUE,...` of the policy at `key`.
fn suggest_setting(key: &str, text: &str) -> String {
    let settings = text.split(',').filter_map(|setting| setting.split_once('='));
    let names = settings.map(|(name, _)| name.trim().to_ascii_lowercase().replace('-', "_"));
    ALL.iter()
        .find(|known| known.name == key)
        .map(|known| fields::suggest(names, known.fields))
        .unwrap_or_default()
}

/// The variable that a service's secret arrives in; empty if it arrives as a file.
pub(super) fn variable(secret: &Keys<'_>, service: &Keys<'_>) -> String {
    let Some(name) = secret.extension(ENV) else { return String::new() };
    if name.contains(['=', '\0', ' ']) {
        secret.error(ENV, format!("{name:?} is not the name of a variable; write for example DB_PASSWORD"));
    } else if service.pairs::<Vec<_>>("environment").iter().any(|(other, _)| *other == name) {
        secret.error(ENV, format!("environment or env_file sets {name} too; remove one of the two"));
    }
    name
}
