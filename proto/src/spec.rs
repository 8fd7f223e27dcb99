//! Between the wire and the types of [`container_spec`], as `From` and `TryFrom`. Only the form is judged here; values are
//! judged by `validate` of those types.

mod isolation;
mod isolation_to_wire;
mod lineage;
mod mount;
mod port;
mod route;
mod trust;

use std::time::Duration;

use container_spec::Invalid;
use container_spec::health::Healthcheck;
use container_spec::limits::Limits;
use container_spec::task::Hook;
use container_spec::task::TaskOptions;

use crate::v1;

const DAMAGED: &str = "the stored container options of this service are damaged; roll it back, or remove it and create it again";

fn invalid<T>(field: &'static str, rule: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid::new(field, rule))
}

/// A message that says nothing is left out.
fn unless_default<T: Default + PartialEq>(message: T) -> Option<T> {
    (message != T::default()).then_some(message)
}

impl v1::TaskOptions {
    /// Stands for stored options that cannot be decoded. Converting it fails, in agents of every version: it has the
    /// reason where a port must be.
    pub fn damaged() -> Self {
        let isolation = v1::Isolation { expose: vec![DAMAGED.to_owned()], ..v1::Isolation::default() };
        Self { isolation: Some(Box::new(isolation)), ..Self::default() }
    }
}

impl TryFrom<v1::TaskOptions> for TaskOptions {
    type Error = Invalid;

    fn try_from(given: v1::TaskOptions) -> Result<Self, Invalid> {
        let isolation = *given.isolation.unwrap_or_default();
        if isolation.expose.iter().any(|text| text == DAMAGED) {
            return invalid("service", DAMAGED);
        }
        Ok(Self {
            health: given.health.map(Into::into),
            mounts: given.mounts.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            stop_grace: isolation.stop_grace(),
            isolation: isolation.try_into()?,
            read_only: given.read_only,
            terminal: given.terminal,
            stdin: given.stdin,
            allow_overlap: given.allow_overlap,
            post_start: given.post_start.into_iter().map(Into::into).collect(),
            pre_stop: given.pre_stop.into_iter().map(Into::into).collect(),
        })
    }
}

impl From<TaskOptions> for v1::TaskOptions {
    fn from(options: TaskOptions) -> Self {
        let TaskOptions {
            health,
            mounts,
            isolation,
            stop_grace,
            read_only,
            terminal,
            stdin,
            allow_overlap,
            post_start,
            pre_stop,
        } = options;
        let isolation = v1::Isolation {
            stop_seconds: stop_grace.map(|grace| u32::try_from(grace.as_secs()).unwrap_or(u32::MAX)),
            ..isolation.into()
        };
        Self {
            health: health.map(Into::into),
            mounts: mounts.into_iter().map(Into::into).collect(),
            isolation: unless_default(isolation).map(Box::new),
            read_only,
            terminal,
            stdin,
            allow_overlap,
            post_start: post_start.into_iter().map(Into::into).collect(),
            pre_stop: pre_stop.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<Hook> for v1::Hook {
    fn from(Hook { command, env, user, working_dir, privileged }: Hook) -> Self {
        Self { command, env, user, working_dir, privileged }
    }
}

impl From<v1::Hook> for Hook {
    fn from(v1::Hook { command, env, user, working_dir, privileged }: v1::Hook) -> Self {
        Self { command, env, user, working_dir, privileged }
    }
}

impl From<Healthcheck> for v1::HealthCheck {
    fn from(check: Healthcheck) -> Self {
        let Healthcheck { test, interval, timeout, retries, start_period, start_interval, restart_unhealthy } =
            check;
        let milliseconds =
            |time: Option<Duration>| time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        Self {
            test,
            interval_ms: milliseconds(interval),
            timeout_ms: milliseconds(timeout),
            retries,
            start_period_ms: milliseconds(start_period),
            start_interval_ms: milliseconds(start_interval),
            restart_unhealthy,
        }
    }
}

impl From<v1::HealthCheck> for Healthcheck {
    fn from(check: v1::HealthCheck) -> Self {
        let time = |milliseconds: Option<u64>| milliseconds.map(Duration::from_millis);
        Healthcheck {
            test: check.test,
            interval: time(check.interval_ms),
            timeout: time(check.timeout_ms),
            retries: check.retries,
            start_period: time(check.start_period_ms),
            start_interval: time(check.start_interval_ms),
            restart_unhealthy: check.restart_unhealthy,
        }
    }
}

impl From<v1::Resources> for Limits {
    fn from(given: v1::Resources) -> Self {
        let limit = |value: u64| (value != 0).then_some(value);
        Self {
            nano_cpus: limit(given.nano_cpus),
            memory_bytes: limit(given.memory_bytes),
            pids: limit(given.pids),
        }
    }
}

impl From<Limits> for v1::Resources {
    fn from(limits: Limits) -> Self {
        let Limits { nano_cpus, memory_bytes, pids } = limits;
        Self {
            nano_cpus: nano_cpus.unwrap_or(0),
            memory_bytes: memory_bytes.unwrap_or(0),
            pids: pids.unwrap_or(0),
        }
    }
}
