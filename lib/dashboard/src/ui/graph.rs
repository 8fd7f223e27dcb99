//! Graphs as SVG. They stretch to any width, and `assets/graphs.js` adds the cursor.

use std::collections::BTreeMap;

use maud::{Html, html};

use crate::format;

/// The size of the coordinate system of paths.
const WIDTH: f64 = 1000.0;
const HEIGHT: f64 = 200.0;
/// Of a mark's label, as a fraction of the narrowest graph's width.
const LETTER_WIDTH: f64 = 0.036;

/// The time that a graph covers, and the distance between its points.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Axis {
    pub(crate) since_ms: u64,
    pub(crate) until_ms: u64,
    pub(crate) step_ms: u64,
}

pub(crate) struct Series {
    pub(crate) label: String,
    /// The class of its colour.
    pub(crate) colour: String,
    /// Values by time.
    pub(crate) points: BTreeMap<u64, f64>,
}

/// A deploy.
pub(crate) struct Mark {
    pub(crate) at_ms: u64,
    pub(crate) label: String,
    pub(crate) description: String,
}

pub(crate) struct Graph<'a> {
    pub(crate) title: &'a str,
    pub(crate) unit: fn(f64) -> String,
    /// The scale ends at this value or above. From 1024 on, the unit is taken to be binary.
    pub(crate) min_top: f64,
    pub(crate) axis: Axis,
    pub(crate) series: Vec<Series>,
    /// The newest first.
    pub(crate) marks: &'a [Mark],
}

impl Axis {
    fn fraction(self, at_ms: u64) -> f64 {
        let length = self.until_ms.saturating_sub(self.since_ms).max(1);
        (at_ms.saturating_sub(self.since_ms) as f64 / length as f64).min(1.0)
    }

    /// A line through the points, or the area below it. It breaks where a point is missing.
    fn path(self, points: &BTreeMap<u64, f64>, top: f64, is_area: bool) -> String {
        let points = Vec::from_iter(points);
        let x = |at_ms: &u64| (self.fraction(*at_ms) * WIDTH).round();
        let mut path = String::new();
        for run in points.chunk_by(|a, b| b.0 - a.0 <= self.step_ms + self.step_ms / 2) {
            let line =
                run.iter().map(|(at, value)| format!("{} {:.0}", x(at), HEIGHT * (1.0 - *value / top)));
            let line = Vec::from_iter(line).join(" ");
            // With `h0`, a single point is a dot.
            path +=
                &if is_area { format!("M{line}V{HEIGHT}H{}z", x(run[0].0)) } else { format!("M{line}h0") };
        }
        path
    }
}

/// The end of a scale that holds the values. Binary units double; others go by 1, 2, 4, 6, 10.
fn top<'a>(values: impl Iterator<Item = &'a f64>, min_top: f64) -> f64 {
    let highest = values.fold(min_top, |highest, value| highest.max(*value));
    if min_top >= 1024.0 {
        return highest.log2().ceil().exp2();
    }
    let power = 10_f64.powf(highest.log10().floor());
    [1.0, 2.0, 4.0, 6.0]
        .into_iter()
        .map(|factor| factor * power)
        .find(|top| *top >= highest)
        .unwrap_or(10.0 * power)
}

/// A small graph for a table's row.
pub(crate) fn sparkline(axis: Axis, points: &BTreeMap<u64, f64>, min_top: f64) -> Html {
    html! {
        svg.spark.c0 viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
            @if !points.is_empty() { path.grid d={ "M0 " (HEIGHT) "H" (WIDTH) } {} }
            path.stroke d=(axis.path(points, top(points.values(), min_top), false)) {}
        }
    }
}

impl maud::ToHtml for Graph<'_> {
    fn append_html_to(&self, output: &mut maud::Output) {
        output.push(self.figure());
    }
}

impl Graph<'_> {
    fn figure(&self) -> Html {
        let Self { axis, unit, .. } = *self;
        let top = top(self.series.iter().flat_map(|series| series.points.values()), self.min_top);
        let length = axis.until_ms.saturating_sub(axis.since_ms);
        let style = if length > 86_400_000 {
            "day"
        } else if length <= 300_000 {
            "exact"
        } else {
            "minute"
        };
        html! {
            figure.graph.panel data-since=(axis.since_ms) data-until=(axis.until_ms) data-step=(axis.step_ms) {
                figcaption {
                    strong { (self.title) }
                    @for series in &self.series { (self.legend(series)) }
                }
                .scale aria-hidden="true" { span { (unit(top)) } span { (unit(top / 2.0)) } span { "0" } }
                svg.plot role="img" aria-label={ (self.title) " over time, with " (format::count(self.marks.len(), "deploy")) } {
                    svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" {
                        path.grid d={ "M0 0H" (WIDTH) "M0 " (HEIGHT / 2.0) "H" (WIDTH) "M0 " (HEIGHT) "H" (WIDTH) } {}
                        @if let [first] | [first, _] = &self.series[..] {
                            path.area.(first.colour) d=(axis.path(&first.points, top, true)) {}
                        }
                        @for (index, series) in self.series.iter().enumerate().rev() {
                            // A red line for "no errors" would only alarm.
                            @if index == 0 || series.points.values().any(|value| *value > 0.0) {
                                path.stroke.(series.colour) d=(axis.path(&series.points, top, false)) {}
                            }
                        }
                    }
                    (self.marks())
                    rect.cursor height="100%" {}
                }
                .times aria-hidden="true" {
                    @for at_ms in [axis.since_ms, axis.since_ms + length / 2, axis.until_ms] {
                        (super::time(at_ms, style))
                    }
                }
            }
        }
    }

    /// The last value, unless that is stale, and for the cursor all values as `STEP:TEXT|…`.
    fn legend(&self, series: &Series) -> Html {
        let step = self.axis.step_ms.max(1);
        let recent = self.axis.until_ms.saturating_sub(4 * step);
        let last = series.points.range(recent..).next_back().map(|(_, value)| *value);
        let values = series.points.iter().map(|(at, value)| {
            format!("{}:{}", (at.saturating_sub(self.axis.since_ms) + step / 2) / step, (self.unit)(*value))
        });
        html! {
            span.legend.(series.colour) {
                (series.label) " " b data-values=(Vec::from_iter(values).join("|")) { (super::figure(last, self.unit)) }
            }
        }
    }

    fn marks(&self) -> Html {
        let mut free_until = f64::MAX;
        let mut has_room = |fraction: f64, label: &str| {
            let half = LETTER_WIDTH * (label.len() + 1) as f64 / 2.0;
            let has_room = fraction + half < free_until;
            free_until = if has_room { fraction - half } else { free_until };
            has_room
        };
        html! {
            @for mark in self.marks {
                @let fraction = self.axis.fraction(mark.at_ms);
                svg.mark x=(format!("{:.1}%", 100.0 * fraction)) {
                    title { (mark.description) }
                    line y2="100%" {}
                    circle r="3" {}
                    @if has_room(fraction, &mark.label) { text y="-6" { (mark.label) } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_that_would_touch_a_newer_one_is_left_out() {
        let marks = [(90, "create"), (78, "update"), (50, "scale")].map(|(at_ms, label)| Mark {
            at_ms,
            label: label.into(),
            description: String::new(),
        });
        let axis = Axis { since_ms: 0, until_ms: 100, step_ms: 1 };
        let graph =
            Graph { title: "", unit: format::rate, min_top: 1.0, axis, series: Vec::new(), marks: &marks };
        assert_eq!(
            marks.each_ref().map(|mark| graph.marks().into_string().contains(&mark.label)),
            [true, false, true]
        );
    }

    #[test]
    fn a_gap_stays_a_gap() {
        let axis = Axis { since_ms: 100, until_ms: 200, step_ms: 10 };
        let points = [(100, 0.0), (110, 1.0), (130, 2.0)].into();
        assert_eq!(axis.path(&points, 2.0, false), "M0 200 100 100h0M300 0h0");
    }

    #[test]
    fn scales_end_at_round_values() {
        assert_eq!([0.0, 31.0, 61.0].map(|value| top([value].iter(), 1.0)), [1.0, 40.0, 100.0]);
        assert_eq!(top([3000.0].iter(), 1024.0), 4096.0);
    }
}
