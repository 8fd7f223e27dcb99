//! How the number of a service's replicas follows its load, written as `min=2,max=20,cpu=70%`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ParseError;
use crate::settings::{self, Amount, Seconds, Settings};

/// The keys of a policy.
pub const KEYS: [&str; 12] = [
    "min",
    "max",
    "cpu",
    "rps",
    "concurrency",
    "metric",
    "metric-target",
    "metric-port",
    "metric-path",
    "metric-aggregate",
    "warm-up",
    "scale-down-delay",
];
const WARM_UP: Seconds = Seconds(15);
const SCALE_DOWN_DELAY: Seconds = Seconds(300);
/// A few samples have to fit into it.
const MIN_SCALE_DOWN_DELAY: Seconds = Seconds(5);
const METRIC_PATH: &str = "/metrics";
/// A larger number is most likely a percentage without its sign.
const MAX_CORES: f64 = 16.0;

/// An autoscaling policy. Each target is for one task; the one that needs the most tasks decides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Autoscale {
    /// The fewest replicas. With 0, the service sleeps while its routes get no requests.
    pub min: u32,
    /// The most replicas.
    pub max: u32,
    /// The target for CPU usage.
    pub cpu: Option<Cpu>,
    /// The target for requests per second.
    pub rps: Option<Amount>,
    /// The target for requests in flight.
    pub concurrency: Option<Amount>,
    /// A gauge of the tasks, with its target.
    pub metric: Option<Metric>,
    /// For how long the CPU usage and the gauge of a new task are ignored.
    pub warm_up: Seconds,
    /// For how long fewer replicas must have been enough before any is removed.
    pub scale_down_delay: Seconds,
}

/// A target for CPU usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cpu {
    /// Of the task's reservation, or else of its limit, or else of one core.
    Percent(Amount),
    /// So many cores.
    Cores(Amount),
}

/// A gauge that tasks serve in Prometheus's text format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metric {
    /// Without labels: all series of this name are added up.
    pub name: String,
    /// How much of it one task should have.
    pub target: Amount,
    /// The HTTP port in the container.
    pub port: u16,
    /// The path of the request.
    pub path: String,
    /// Every task reports the service's total, such as the length of a shared queue, instead of its own part.
    pub is_shared: bool,
}

impl Autoscale {
    /// Whether it depends on what routers count.
    pub fn counts_requests(&self) -> bool {
        self.min == 0 || self.rps.is_some() || self.concurrency.is_some()
    }

    /// The nearest number of replicas that it allows.
    pub fn limit(&self, replicas: u32) -> u32 {
        replicas.max(self.min).min(self.max)
    }
}

impl FromStr for Autoscale {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let settings = Settings::read(text, &KEYS)?;
        let max = settings.get("max", settings::count)?;
        let policy = Self {
            min: settings.get("min", settings::count)?.unwrap_or(1),
            max: max.unwrap_or(1),
            cpu: settings.get("cpu", cpu)?,
            rps: settings.get("rps", target)?,
            concurrency: settings.get("concurrency", target)?,
            metric: metric(&settings)?,
            warm_up: settings.get("warm-up", str::parse)?.unwrap_or(WARM_UP),
            scale_down_delay: settings.get("scale-down-delay", str::parse)?.unwrap_or(SCALE_DOWN_DELAY),
        };
        let has_target = ["cpu", "rps", "concurrency", "metric"].iter().any(|key| settings.has(key));
        if max.is_none() && (has_target || policy.min > 0) {
            return Err("max is missing; write for example min=2,max=20,cpu=70%".into());
        }
        if policy.max < policy.min.max(1) {
            return Err(format!("max must be at least {}, not {}", policy.min.max(1), policy.max).into());
        }
        if !has_target && policy.max > policy.min.max(1) {
            return Err("there is nothing to scale by; add cpu, rps, concurrency or metric".into());
        }
        if policy.scale_down_delay < MIN_SCALE_DOWN_DELAY {
            return Err(format!("scale-down-delay must be at least {MIN_SCALE_DOWN_DELAY}").into());
        }
        Ok(policy)
    }
}

fn target(text: &str) -> Result<Amount, ParseError> {
    let amount: Amount = text.parse()?;
    if amount.get() > 0.0 { Ok(amount) } else { Err("must be at least 0.001".into()) }
}

fn cpu(text: &str) -> Result<Cpu, ParseError> {
    if let Some(percent) = text.strip_suffix('%') {
        return target(percent.trim_end()).map(Cpu::Percent);
    }
    match target(text) {
        Ok(cores) if cores.get() <= MAX_CORES => Ok(Cpu::Cores(cores)),
        _ => Err(format!(
            "expected a percentage such as 70%, or up to {MAX_CORES} cores such as 0.5, not {text:?}"
        )
        .into()),
    }
}

fn metric(settings: &Settings) -> Result<Option<Metric>, ParseError> {
    if !KEYS.iter().any(|key| key.starts_with("metric") && settings.has(key)) {
        return Ok(None);
    }
    let name = |text: &str| {
        let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_:".contains(&byte));
        is_name
            .then(|| text.to_owned())
            .ok_or_else(|| format!("expected a name without labels, not {text:?}").into())
    };
    let port = |text: &str| {
        text.parse()
            .ok()
            .filter(|port| *port != 0)
            .ok_or_else(|| format!("expected 1 to 65535, not {text:?}").into())
    };
    let path = |text: &str| {
        let is_path = text.starts_with('/') && text.bytes().all(|byte| byte.is_ascii_graphic());
        is_path
            .then(|| text.to_owned())
            .ok_or_else(|| format!("expected a path such as /metrics, not {text:?}").into())
    };
    let is_shared = |text: &str| match text.to_ascii_lowercase().as_str() {
        "sum" => Ok(false),
        "max" => Ok(true),
        _ => Err(format!("expected sum or max, not {text:?}").into()),
    };
    let missing = |key: &str| {
        format!("{key} is missing; write for example metric=jobs,metric-target=10,metric-port=9090")
    };
    Ok(Some(Metric {
        name: settings.get("metric", name)?.ok_or_else(|| missing("metric"))?,
        target: settings.get("metric-target", target)?.ok_or_else(|| missing("metric-target"))?,
        port: settings.get("metric-port", port)?.ok_or_else(|| missing("metric-port"))?,
        path: settings.get("metric-path", path)?.unwrap_or_else(|| METRIC_PATH.to_owned()),
        is_shared: settings.get("metric-aggregate", is_shared)?.unwrap_or(false),
    }))
}

/// As it is read, without the defaults.
impl fmt::Display for Autoscale {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "min={},max={}", self.min, self.max)?;
        match self.cpu {
            Some(Cpu::Percent(percent)) => write!(f, ",cpu={percent}%")?,
            Some(Cpu::Cores(cores)) => write!(f, ",cpu={cores}")?,
            None => {}
        }
        if let Some(rps) = self.rps {
            write!(f, ",rps={rps}")?;
        }
        if let Some(concurrency) = self.concurrency {
            write!(f, ",concurrency={concurrency}")?;
        }
        if let Some(Metric { name, target, port, path, is_shared }) = &self.metric {
            write!(f, ",metric={name},metric-target={target},metric-port={port}")?;
            if path != METRIC_PATH {
                write!(f, ",metric-path={path}")?;
            }
            if *is_shared {
                f.write_str(",metric-aggregate=max")?;
            }
        }
        if self.warm_up != WARM_UP {
            write!(f, ",warm-up={}", self.warm_up)?;
        }
        if self.scale_down_delay != SCALE_DOWN_DELAY {
            write!(f, ",scale-down-delay={}", self.scale_down_delay)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_read_as_people_type_it_and_shown_in_one_way() {
        let metric =
            "min=1,max=3,metric=a:b,metric-target=0.5,metric-port=9,metric-path=/m?a=b,metric-aggregate=max";
        for (typed, shown) in [
            ("min=0", "min=0,max=1"),
            (" Max = 20, CPU=70 %,min=2,", "min=2,max=20,cpu=70%"),
            (
                "max=2,cpu=.25,scale_down_delay=1m30s,warm-up=0",
                "min=1,max=2,cpu=0.25,warm-up=0s,scale-down-delay=90s",
            ),
            ("max=2,concurrency=8,rps=1.5,scale-down-delay=300s", "min=1,max=2,rps=1.5,concurrency=8"),
            (metric, metric),
        ] {
            let policy: Autoscale = typed.parse().unwrap();
            assert_eq!(policy.to_string(), shown);
            assert_eq!(shown.parse(), Ok(policy));
        }
    }

    #[test]
    fn a_policy_that_cannot_work_is_refused_with_the_reason() {
        for (typed, reason) in [
            ("", "max is missing"),
            ("min=0,cpu=70%", "max is missing"),
            ("min=3,max=2,rps=1", "max must be at least 3"),
            ("max=5", "nothing to scale by"),
            ("max=5,cpu=70", "such as 70%"),
            ("max=5,cpu=0,5", "KEY=VALUE"),
            ("max=5,rps=0", "rps: must be at least"),
            ("max=5,rps=nan", "rps: expected a number"),
            ("max=5,memory=1g", "unknown key \"memory\""),
            ("max=5,max=6", "given twice"),
            ("max=5,metric=jobs", "metric-target is missing"),
            ("min=0,scale-down-delay=1s", "at least 5s"),
        ] {
            let error = typed.parse::<Autoscale>().unwrap_err();
            assert!(error.to_string().contains(reason), "{typed}: {error}");
        }
    }
}
