//! The figures of one object at one time, compact enough to keep, and their sums, means and maxima.

use std::array;

use proto::v1;

/// How many figures there are. Their order is that of `UsageFigures`, and part of the format of the ring files.
pub(super) const COUNT: usize = 15;
pub(super) const CPU: usize = 0;
pub(super) const MEMORY_LIMIT: usize = 2;
pub(super) const DISK: usize = 8;
pub(super) const DISK_LIMIT: usize = 9;
pub(super) const REQUESTS: usize = 10;
pub(super) const ERRORS: usize = 11;
pub(super) const LATENCY_P50: usize = 12;
pub(super) const LATENCY_P95: usize = 13;
pub(super) const TASKS: usize = 14;

/// No real figure is larger, and sums of such figures stay finite.
const MAX_VALUE: f64 = 1e20;

/// NaN stands for a figure that is not known.
#[derive(Clone, Copy, Debug)]
pub(super) struct Figures(pub(super) [f32; COUNT]);

impl Default for Figures {
    fn default() -> Self {
        Self([f32::NAN; COUNT])
    }
}

impl Figures {
    pub(super) fn get(&self, figure: usize) -> Option<f64> {
        Some(f64::from(self.0[figure])).filter(|value| value.is_finite())
    }

    /// A value that is negative, absurdly large or not a number counts as not known.
    #[expect(clippy::cast_possible_truncation, reason = "seven digits are enough")]
    pub(super) fn set(&mut self, figure: usize, value: Option<f64>) {
        let value = value.filter(|value| (0.0..=MAX_VALUE).contains(value));
        self.0[figure] = value.map_or(f32::NAN, |value| value as f32);
    }

    /// Without the figures that are not in `kept`.
    pub(super) fn only(self, kept: std::ops::Range<usize>) -> Self {
        Self(array::from_fn(|figure| if kept.contains(&figure) { self.0[figure] } else { f32::NAN }))
    }

    /// Adds what is known. A memory limit is left only if both have one.
    pub(super) fn add(&mut self, other: &Self) {
        for (figure, (own, other)) in self.0.iter_mut().zip(other.0).enumerate() {
            let sum = *own + other;
            *own = if sum.is_nan() && figure != MEMORY_LIMIT { own.max(other) } else { sum };
        }
    }
}

fn fields(wire: &mut v1::UsageFigures) -> [&mut Option<f64>; COUNT] {
    [
        &mut wire.cpu_cores,
        &mut wire.memory_bytes,
        &mut wire.memory_limit_bytes,
        &mut wire.received_bytes_per_second,
        &mut wire.sent_bytes_per_second,
        &mut wire.read_bytes_per_second,
        &mut wire.written_bytes_per_second,
        &mut wire.pids,
        &mut wire.disk_bytes,
        &mut wire.disk_limit_bytes,
        &mut wire.requests_per_second,
        &mut wire.errors_per_second,
        &mut wire.latency_p50_seconds,
        &mut wire.latency_p95_seconds,
        &mut wire.tasks,
    ]
}

impl From<v1::UsageFigures> for Figures {
    fn from(mut wire: v1::UsageFigures) -> Self {
        let mut figures = Self::default();
        for (figure, value) in fields(&mut wire).into_iter().enumerate() {
            figures.set(figure, *value);
        }
        figures
    }
}

impl From<Figures> for v1::UsageFigures {
    fn from(figures: Figures) -> Self {
        let mut wire = Self::default();
        for (figure, value) in fields(&mut wire).into_iter().enumerate() {
            *value = figures.get(figure);
        }
        wire
    }
}

/// The figures of one step of time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Point {
    /// When the step begins.
    pub(super) at_ms: u64,
    pub(super) mean: Figures,
    pub(super) max: Figures,
}

impl Point {
    /// Begins with a single sample.
    pub(super) fn new(at_ms: u64, figures: Figures) -> Self {
        Self { at_ms, mean: figures, max: figures }
    }

    /// One point for several. A figure that is not known does not count as zero.
    pub(super) fn merge(at_ms: u64, points: &[Self]) -> Self {
        let mut merged = Self::new(at_ms, Figures::default());
        for figure in 0..COUNT {
            let means = points.iter().filter_map(|point| point.mean.get(figure));
            merged.mean.set(figure, Some(means.clone().sum::<f64>() / means.count() as f64));
            merged.max.set(figure, points.iter().filter_map(|point| point.max.get(figure)).reduce(f64::max));
        }
        merged
    }
}

impl From<Point> for v1::UsagePoint {
    fn from(point: Point) -> Self {
        Self { at_ms: point.at_ms, mean: Some(point.mean.into()), max: Some(point.max.into()) }
    }
}

impl From<v1::UsagePoint> for Point {
    fn from(wire: v1::UsagePoint) -> Self {
        Self {
            at_ms: wire.at_ms,
            mean: wire.mean.unwrap_or_default().into(),
            max: wire.max.unwrap_or_default().into(),
        }
    }
}
