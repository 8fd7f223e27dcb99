//! What the objects on the screen use, now and over the last minutes.

use std::collections::HashMap;

use proto::v1::{GetUsageHistoryResponse, UsageFigures, UsageKind};

/// How far graphs reach back.
pub(crate) const WINDOW_MS: u64 = 5 * 60 * 1000;

/// The objects whose history is needed.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Query {
    pub(crate) kind: UsageKind,
    pub(crate) names: Vec<String>,
}

/// A figure that is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Metric {
    Cpu,
    Memory,
    Network,
    Requests,
}

impl Metric {
    fn of(self, figures: &UsageFigures) -> Option<f64> {
        match self {
            Self::Cpu => figures.cpu_cores,
            Self::Memory => figures.memory_bytes,
            Self::Network => Some(figures.received_bytes_per_second? + figures.sent_bytes_per_second?),
            Self::Requests => figures.requests_per_second,
        }
    }

    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Cpu => "CPU",
            Self::Memory => "Memory",
            Self::Network => "Network",
            Self::Requests => "Requests",
        }
    }

    /// A value with its unit. As in `docker stats`, 100% is one core.
    pub(crate) fn format(self, value: Option<f64>) -> String {
        let Some(value) = value else { return "-".to_owned() };
        match self {
            Self::Cpu => format!("{:.1}%", value * 100.0),
            Self::Memory => ctl_client::view::bytes(whole(value)),
            Self::Network => format!("{}/s", ctl_client::view::bytes(whole(value))),
            Self::Requests => format!("{value:.1}/s"),
        }
    }

    /// The heights of bars, from 1 to `levels`; 0 is a gap. The scale has a minimum, so that idle noise stays flat.
    pub(crate) fn bars(self, values: &[Option<f64>], levels: u16) -> Vec<u64> {
        let min_scale = match self {
            Self::Cpu => 0.02,
            Self::Memory | Self::Network => 10_000.0,
            Self::Requests => 1.0,
        };
        let scale = values.iter().flatten().copied().fold(min_scale, f64::max) * 1.15;
        values
            .iter()
            .map(|value| value.map_or(0, |value| whole(value / scale * f64::from(levels)).max(1)))
            .collect()
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn whole(value: f64) -> u64 {
    value.round() as u64
}

/// The usage of the objects of one kind.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    pub(crate) latest: HashMap<String, UsageFigures>,
    pub(crate) history: GetUsageHistoryResponse,
}

impl Usage {
    /// The sum of the latest values of these objects.
    pub(crate) fn now(&self, names: &[String], metric: Metric) -> Option<f64> {
        names.iter().filter_map(|name| metric.of(self.latest.get(name)?)).reduce(|sum, value| sum + value)
    }

    /// Their sum over the window, in `width` columns. A column that spans several points has the highest.
    pub(crate) fn graph(&self, names: &[String], metric: Metric, width: u16) -> Vec<Option<f64>> {
        let mut sums: HashMap<u64, f64> = HashMap::new();
        let series = self.history.series.iter().filter(|series| names.contains(&series.name));
        for point in series.flat_map(|series| &series.points) {
            if let Some(value) = point.mean.as_ref().and_then(|mean| metric.of(mean)) {
                *sums.entry(point.at_ms).or_default() += value;
            }
        }
        let step = self.history.step_ms;
        // The current step has no point yet.
        let start = self.history.now_ms.saturating_sub(WINDOW_MS + step);
        let edge = |column: u16| start + WINDOW_MS * u64::from(column) / u64::from(width);
        let highest = |column| {
            let within = sums.iter().filter(|(at, _)| **at < edge(column + 1) && **at + step > edge(column));
            within.map(|(_, sum)| *sum).reduce(f64::max)
        };
        (0..width).map(highest).collect()
    }
}
