//! Delivers lines to a collector, and retries for as long as it is away.

use std::time::Duration;

use agent_base::problems;
use cloudlog::{Error, Sink, Target};

use super::line::{Address, Line};
use super::pieces::{Joiner, Numbering};
use super::{LogEntry, Plan, Source, fluentd, text};

/// Between two tries to reach a collector, at first and at most.
const PAUSES: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(15));

/// The way of one container's lines.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    line: Option<Line>,
    sink: Option<Sink>,
    numbering: Numbering,
    joiner: Joiner,
    /// The time of the last entry.
    last_ns: u64,
    /// Before the next try; `None` while the collector answers.
    pause: Option<Duration>,
}

impl Delivery {
    /// Returns when all of them are delivered or rejected for good, except the beginning of an unfinished line.
    pub(crate) async fn send(&mut self, plan: &Plan, source: &Source, entries: &[LogEntry]) {
        self.last_ns = entries.last().map_or(self.last_ns, |entry| entry.time_ns);
        let Some(max_bytes) = plan.limits(source).joined_bytes else {
            return self.deliver(plan, source, entries).await;
        };
        let mut texts = Vec::new();
        entries.iter().for_each(|entry| self.joiner.push(entry, max_bytes, &mut texts));
        self.deliver(plan, source, &texts).await;
    }

    /// Whether the beginning of a line is held back.
    pub(crate) fn holds_text(&self) -> bool {
        self.joiner.held_since_ns().is_some()
    }

    /// Delivers unfinished lines, at the end of the log.
    pub(crate) async fn finish(&mut self, plan: &Plan, source: &Source) {
        let rest = self.joiner.finish(self.last_ns);
        self.deliver(plan, source, &rest).await;
    }

    /// The time up to which all entries are delivered.
    pub(crate) fn position_ns(&self) -> u64 {
        self.joiner.held_since_ns().map_or(self.last_ns, |held| held.saturating_sub(1))
    }

    async fn deliver(&mut self, plan: &Plan, source: &Source, entries: &[LogEntry]) {
        match plan {
            Plan::Socket { address, form } => {
                for entry in entries {
                    let partial = self.numbering.next(&source.id, entry);
                    let messages = form.encode(source, entry, partial.as_ref(), !address.is_stream());
                    let ack = form.ack_timeout().map(|timeout| (fluentd::chunk_id(source, entry), timeout));
                    while let Err(error) = self.write(address, &messages, ack.as_ref()).await {
                        self.back_off(source, &format!("{address:?}: {error}")).await;
                    }
                }
            }
            Plan::Hosted(target) => self.post_all(target, source, entries).await,
        }
        if self.pause.take().is_some() {
            problems::clear(&format!("logs {}", source.id));
        }
    }

    async fn back_off(&mut self, source: &Source, error: &str) {
        problems::incident(
            &format!("logs {}", source.id),
            format!("cannot deliver the logs of container {:.12}; retrying: {error}", source.id),
        );
        let pause = self.pause.unwrap_or(PAUSES.0);
        self.pause = Some((pause * 2).min(PAUSES.1));
        tokio::time::sleep(pause).await;
    }

    /// With `ack`, waits that long for an answer that names it. A connection that fails is dropped.
    async fn write(
        &mut self,
        address: &Address,
        messages: &[Vec<u8>],
        ack: Option<&(String, Duration)>,
    ) -> std::io::Result<()> {
        let mut line = match self.line.take() {
            Some(line) => line,
            None => Line::open(address).await?,
        };
        for message in messages {
            line.send(message).await?;
        }
        if let Some((id, timeout)) = ack {
            tokio::time::timeout(*timeout, line.receive(id.as_bytes())).await??;
        }
        self.line = Some(line);
        Ok(())
    }

    async fn post_all(&mut self, target: &Target, source: &Source, entries: &[LogEntry]) {
        let lines = entries.iter().map(|entry| cloudlog::Line {
            time_ns: entry.time_ns,
            stderr: entry.stderr,
            text: String::from_utf8_lossy(text(entry)),
        });
        let lines: Vec<_> = lines.filter(|line| target.takes(&line.text)).collect();
        let mut waiting = cloudlog::batches(&lines, target.limits(source));
        waiting.reverse();
        while let Some(batch) = waiting.pop() {
            match self.post(target, source, batch).await {
                Ok(()) => {}
                Err(Error::TooLarge(_)) if batch.len() > 1 => {
                    let (first, second) = batch.split_at(batch.len() / 2);
                    waiting.extend([second, first]);
                }
                Err(Error::Rejected(reason) | Error::TooLarge(reason)) => {
                    tracing::warn!(
                        container = source.id,
                        sent = batch.len(),
                        reason,
                        "log lines were rejected"
                    );
                }
                Err(error) => {
                    // The next client reads the credentials again.
                    self.sink = None;
                    self.back_off(source, &error.to_string()).await;
                    waiting.push(batch);
                }
            }
        }
    }

    async fn post(
        &mut self,
        target: &Target,
        source: &Source,
        lines: &[cloudlog::Line<'_>],
    ) -> Result<(), Error> {
        let sink = match self.sink.take() {
            Some(sink) => sink,
            None => Sink::open(target).await?,
        };
        self.sink.insert(sink).send(source, lines).await
    }
}
