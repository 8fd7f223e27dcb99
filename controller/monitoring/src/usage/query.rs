//! The resolutions at which history is kept, and which of them answers a request. Pure.

use std::ops::Range;

use controller_core::SpecError;
use proto::v1;

use super::INTERVAL_MS;
use super::figures::Point;
use super::live::TASK_SPAN_MS;

pub(super) const HOUR_MS: u64 = 3_600_000;
/// In one response.
const MAX_POINTS: usize = 40_000;

/// One resolution.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tier {
    pub(super) step_ms: u64,
    /// How far back it is promised to reach.
    pub(super) span_ms: u64,
}

/// The finest first. Each step is a multiple of the one before, and shorter than that tier's span.
pub(super) const TIERS: [Tier; 3] = [
    Tier { step_ms: INTERVAL_MS, span_ms: HOUR_MS },
    Tier { step_ms: 120_000, span_ms: 24 * HOUR_MS },
    Tier { step_ms: 1_800_000, span_ms: 7 * 24 * HOUR_MS },
];

impl Tier {
    /// A few more than the span needs, so that "the last hour" by a client's clock still fits.
    pub(super) fn slots(self) -> u64 {
        self.span_ms / self.step_ms + 8
    }

    /// The step that a time is in.
    pub(super) fn step_at(self, at_ms: u64) -> Range<u64> {
        let start = at_ms - at_ms % self.step_ms;
        start..start.saturating_add(self.step_ms)
    }

    fn oldest_ms(self, now_ms: u64) -> u64 {
        now_ms.saturating_sub((self.slots() - 1) * self.step_ms)
    }
}

/// The series to read for a request, and how to merge them.
#[derive(Clone, Debug)]
pub(super) struct Query {
    /// An index of [`TIERS`].
    pub(super) tier: usize,
    pub(super) range: Range<u64>,
    pub(super) step_ms: u64,
    /// Where the first merged step begins.
    origin_ms: u64,
}

impl Query {
    pub(super) fn new(request: &v1::GetUsageHistoryRequest, now_ms: u64) -> Result<Self, SpecError> {
        let [.., coarsest] = TIERS;
        let until = if request.until_ms == 0 { now_ms } else { request.until_ms };
        if request.until_ms != 0 && request.since_ms > until {
            return Err(SpecError { field: "since".into(), rule: "must not be later than until".into() });
        }
        let is_of_tasks = request.kind() == v1::UsageKind::Task;
        let widest = if is_of_tasks { 0 } else { TIERS.len() - 1 };
        let since = if request.since_ms == 0 { now_ms.saturating_sub(HOUR_MS) } else { request.since_ms };
        let since = since.max(if is_of_tasks {
            now_ms.saturating_sub(TASK_SPAN_MS)
        } else {
            coarsest.oldest_ms(now_ms)
        });
        let until = until.min(now_ms + coarsest.step_ms);
        let on = |tier| Self::on_tier(tier, since, until, request.max_points.into());
        let finer = (0..widest).rev().filter(|tier| TIERS[*tier].oldest_ms(now_ms) <= since).map(on);
        Ok(finer.fold(on(widest), |best, other| if other.step_ms < best.step_ms { other } else { best }))
    }

    fn on_tier(tier: usize, since_ms: u64, until_ms: u64, max_points: u64) -> Self {
        let kept = TIERS[tier];
        let range = kept.step_at(since_ms).start..kept.step_at(until_ms).end;
        let points = range.end.saturating_sub(range.start) / kept.step_ms;
        if max_points == 0 || points <= max_points {
            return Self { tier, step_ms: kept.step_ms, origin_ms: range.start, range };
        }
        if max_points == 1 {
            return Self { tier, step_ms: points * kept.step_ms, origin_ms: range.start, range };
        }
        // Steps begin at multiples of their length, so that a graph keeps its shape as time passes. That takes one more.
        let step_ms = points.div_ceil(max_points - 1) * kept.step_ms;
        Self { tier, step_ms, origin_ms: range.start - range.start % step_ms, range }
    }

    /// Merges the points of each name, which are sorted and within the range. Names without points are left out.
    pub(super) fn answer(
        &self,
        found: impl Iterator<Item = (String, Vec<Point>)>,
    ) -> Result<Vec<v1::UsageSeries>, SpecError> {
        let start = |point: &Point| point.at_ms - (point.at_ms - self.origin_ms) % self.step_ms;
        let mut series = Vec::new();
        let mut total = 0;
        for (name, points) in found.filter(|(_, points)| !points.is_empty()) {
            let steps = points.chunk_by(|one, next| start(one) == start(next));
            let points: Vec<_> = steps.map(|step| Point::merge(start(&step[0]), step).into()).collect();
            total += points.len();
            if total > MAX_POINTS {
                let rule =
                    format!("more than {MAX_POINTS} points match; ask for fewer objects or fewer points");
                return Err(SpecError { field: "max_points".into(), rule });
            }
            series.push(v1::UsageSeries { name, points });
        }
        Ok(series)
    }
}
