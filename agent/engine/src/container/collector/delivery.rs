//! Delivers lines to a collector, and retries for as long as it is away.

use std::time::Duration;

use cloudlog::{Error, Sink, Target};

use super::line::{Address, Line};
use super::{LogEntry, Plan, Source, text};

/// Between two tries to reach a collector, at first and at most.
const PAUSES: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(15));

/// The way of one container's lines.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    line: Option<Line>,
    sink: Option<Sink>,
    /// Before the next try; `None` while the collector answers.
    pause: Option<Duration>,
}

impl Delivery {
    /// Returns when all of them are delivered, or rejected for good.
    pub(crate) async fn send(&mut self, plan: &Plan, source: &Source, entries: &[LogEntry]) {
        match plan {
            Plan::Socket { address, form } => {
                for entry in entries {
                    let messages = form.encode(source, entry, !address.is_stream());
                    while let Err(error) = self.write(address, &messages).await {
                        self.back_off(source, &format!("{address:?}: {error}")).await;
                    }
                }
            }
            Plan::Hosted(target) => {
                let lines: Vec<_> = entries.iter().filter_map(hosted_line).collect();
                for batch in cloudlog::batches(&lines) {
                    while let Err(error) = self.post(target, source, batch).await {
                        if let Error::Rejected(reason) = error {
                            tracing::warn!(
                                container = source.id,
                                lines = batch.len(),
                                reason,
                                "log lines were rejected"
                            );
                            break;
                        }
                        self.back_off(source, &error.to_string()).await;
                    }
                }
            }
        }
        self.pause = None;
    }

    async fn back_off(&mut self, source: &Source, error: &str) {
        if self.pause.is_none() {
            tracing::warn!(container = source.id, error, "cannot deliver log lines; retrying");
        }
        let pause = self.pause.unwrap_or(PAUSES.0);
        self.pause = Some((pause * 2).min(PAUSES.1));
        tokio::time::sleep(pause).await;
    }

    /// A connection that fails is dropped.
    async fn write(&mut self, address: &Address, messages: &[Vec<u8>]) -> std::io::Result<()> {
        let mut line = match self.line.take() {
            Some(line) => line,
            None => Line::open(address).await?,
        };
        for message in messages {
            line.send(message).await?;
        }
        self.line = Some(line);
        Ok(())
    }

    /// A client that fails is dropped, so the next one reads the credentials again.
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
        sink.send(source, lines).await?;
        self.sink = Some(sink);
        Ok(())
    }
}

fn hosted_line(entry: &LogEntry) -> Option<cloudlog::Line<'_>> {
    let text = String::from_utf8_lossy(text(entry));
    (!text.is_empty()).then_some(cloudlog::Line { time_ns: entry.time_ns, stderr: entry.stderr, text })
}
