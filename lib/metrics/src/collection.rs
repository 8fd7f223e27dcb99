//! The values of one scrape. They are collected anew each time, so nothing stays behind of a container or a service that is gone.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, LabelSetEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

/// The labels of a series. Clones share their text.
#[derive(Debug, Clone, Default)]
pub struct Labels(Vec<Arc<Vec<(String, String)>>>);

impl Labels {
    /// No labels.
    pub const NONE: Self = Self(Vec::new());

    /// The names must be distinct and valid in Prometheus. The values may be any text.
    pub fn new(pairs: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> Self {
        Self(vec![Arc::new(pairs.into_iter().map(|(name, value)| (name.into(), value.into())).collect())])
    }

    /// These labels and one more.
    #[must_use]
    pub fn with(&self, name: &str, value: impl Into<String>) -> Self {
        Self(self.0.iter().cloned().chain(Self::new([(name, value)]).0).collect())
    }
}

impl EncodeLabelSet for Labels {
    fn encode(&self, encoder: &mut LabelSetEncoder<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|pairs| pairs.encode(encoder))
    }
}

/// Observations, by size.
#[derive(Debug, Clone, Copy)]
pub struct Histogram<'a> {
    /// The upper bounds of the buckets, without infinity.
    pub bounds: &'a [f64],
    /// The observations in each bucket, not cumulative; one more than there are bounds.
    pub counts: &'a [u64],
    /// The sum of all observations.
    pub sum: f64,
}

/// Series, which may be added in any order.
#[derive(Debug, Default)]
pub struct Metrics(BTreeMap<&'static str, Family>);

#[derive(Debug)]
struct Family {
    help: &'static str,
    series: Vec<(Labels, Value)>,
}

#[derive(Debug)]
enum Value {
    Gauge(f64),
    Counter(f64),
    Histogram { sum: f64, buckets: Vec<(f64, u64)> },
}

impl Metrics {
    /// Adds a value that goes up and down.
    pub fn gauge(&mut self, name: &'static str, help: &'static str, labels: &Labels, value: f64) {
        self.add(name, help, labels, Value::Gauge(value));
    }

    /// Adds a value that only goes up. Its name ends with `_total`.
    pub fn counter(&mut self, name: &'static str, help: &'static str, labels: &Labels, value: f64) {
        // The encoder adds the suffix where the format wants it.
        self.add(name.trim_end_matches("_total"), help, labels, Value::Counter(value));
    }

    /// Adds a histogram.
    pub fn histogram(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: &Labels,
        value: Histogram<'_>,
    ) {
        let bounds = value.bounds.iter().copied().chain([f64::INFINITY]);
        let buckets = bounds.zip(value.counts.iter().copied()).collect();
        self.add(name, help, labels, Value::Histogram { sum: value.sum, buckets });
    }

    fn add(&mut self, name: &'static str, help: &'static str, labels: &Labels, value: Value) {
        self.0
            .entry(name)
            .or_insert(Family { help, series: Vec::new() })
            .series
            .push((labels.clone(), value));
    }
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (name, Family { help, series }) in &self.0 {
            let kind = match series.first() {
                Some((_, Value::Counter(_))) => MetricType::Counter,
                Some((_, Value::Histogram { .. })) => MetricType::Histogram,
                _ => MetricType::Gauge,
            };
            let mut family = encoder.encode_descriptor(name, help, None, kind)?;
            for (labels, value) in series {
                let mut one = family.encode_family(labels)?;
                match value {
                    Value::Gauge(value) => one.encode_gauge(value)?,
                    Value::Counter(value) => one.encode_counter::<NoLabelSet, _, f64>(value, None)?,
                    Value::Histogram { sum, buckets } => {
                        let count = buckets.iter().map(|(_, count)| count).sum();
                        one.encode_histogram::<NoLabelSet>(*sum, count, buckets, None)?;
                    }
                }
            }
        }
        Ok(())
    }
}
