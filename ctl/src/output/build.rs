//! The progress of a build, on standard error: a line for each step on a terminal, all output with step numbers in a log.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use buildkit::control::{StatusResponse, Vertex};
use indicatif::{DecimalBytes, MultiProgress, ProgressBar, ProgressStyle};

use crate::output;

/// Lines of a step that are repeated when it fails.
const TAIL: usize = 20;
/// Bytes after which output without a line feed is a line.
const MAX_LINE: usize = 16 << 10;
/// The error that BuildKit's protocol gives a step which was cancelled; it has no other field for that.
const CANCELLED: &str = "context canceled";

/// How the progress of a build is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Style {
    Auto,
    Tty,
    Plain,
    #[value(alias = "none")]
    Quiet,
}

#[derive(Debug)]
pub(super) struct Display {
    style: Style,
    bars: MultiProgress,
    steps: HashMap<String, Step>,
    failed: Option<String>,
    warnings: Vec<String>,
}

#[derive(Debug)]
struct Step {
    /// Only in the plain style.
    number: Option<usize>,
    name: String,
    started: Instant,
    bar: ProgressBar,
    unfinished: Vec<u8>,
    tail: VecDeque<String>,
}

/// What a build prints cannot move the cursor or retitle the window.
fn printable(text: &str) -> String {
    let mut parts = text.trim_end().rsplit('\r').next().unwrap_or_default().split("\x1b[");
    let first = parts.next();
    let rest =
        parts.map(|part| part.split_once(|letter: char| letter.is_ascii_alphabetic()).unwrap_or_default().1);
    first
        .into_iter()
        .chain(rest)
        .flat_map(str::chars)
        .filter(|letter| *letter == '\t' || !letter.is_control())
        .collect()
}

impl Step {
    fn say(&self, text: &str) {
        if let Some(number) = self.number {
            output::note(&format!("#{number} {text}"));
        }
    }

    fn write(&mut self, data: &[u8]) {
        for part in data.split_inclusive(|byte| *byte == b'\n') {
            self.unfinished.extend_from_slice(part);
            if part.ends_with(b"\n") || self.unfinished.len() > MAX_LINE {
                let line = printable(&String::from_utf8_lossy(&std::mem::take(&mut self.unfinished)));
                self.say(&format!("{:.3} {line}", self.started.elapsed().as_secs_f64()));
                self.bar.set_message(format!("{:.50}  {line}", self.name));
                self.tail.drain(..self.tail.len().saturating_sub(TAIL - 1));
                self.tail.push_back(line);
            }
        }
    }
}

impl Display {
    pub(super) fn new(style: Style) -> Self {
        let style = match style {
            Style::Auto | Style::Tty if output::is_drawable(&std::io::stderr()) => Style::Tty,
            Style::Auto | Style::Tty => Style::Plain,
            other => other,
        };
        Self { style, bars: MultiProgress::new(), steps: HashMap::new(), failed: None, warnings: Vec::new() }
    }

    pub(super) fn update(&mut self, event: StatusResponse) {
        event.vertexes.into_iter().for_each(|vertex| {
            if vertex.completed.is_some() { self.end(vertex) } else { self.begin(vertex) }
        });
        for log in event.logs {
            self.steps.entry(log.vertex).and_modify(|step| step.write(&log.msg));
        }
        for status in event.statuses {
            let size = if status.id.ends_with(':') {
                format!(" {}", DecimalBytes(status.current.unsigned_abs()))
            } else {
                String::new()
            };
            self.steps.entry(status.vertex).and_modify(|step| step.say(&(printable(&status.id) + &size)));
        }
        self.warnings
            .extend(event.warnings.iter().map(|warning| printable(&String::from_utf8_lossy(&warning.short))));
    }

    fn begin(&mut self, vertex: Vertex) {
        let name = printable(&vertex.name);
        let mut bar = ProgressBar::hidden();
        if let (Style::Tty, Ok(style)) = (self.style, ProgressStyle::with_template("{elapsed:>8} {wide_msg}"))
        {
            bar = self.bars.add(bar.with_style(style).with_message(name.clone()));
            bar.enable_steady_tick(Duration::from_millis(200));
        }
        let number = (self.style == Style::Plain).then_some(self.steps.len() + 1);
        let step = Step {
            number,
            name,
            started: Instant::now(),
            bar,
            unfinished: Vec::new(),
            tail: VecDeque::new(),
        };
        step.say(&step.name);
        self.steps.insert(vertex.digest, step);
    }

    fn end(&mut self, vertex: Vertex) {
        let Some(step) = self.steps.get_mut(&vertex.digest) else { return };
        if !step.unfinished.is_empty() {
            step.write(b"\n");
        }
        let (word, detail) = match vertex.error.as_str() {
            "" if vertex.cached => ("CACHED", String::new()),
            "" => ("DONE", format!(" {:.1}s", step.started.elapsed().as_secs_f64())),
            CANCELLED => ("CANCELED", String::new()),
            error => {
                self.failed = Some(vertex.digest);
                ("ERROR", format!(": {}", printable(error)))
            }
        };
        step.say(&format!("{word}{detail}"));
        step.bar.finish_and_clear();
        if self.style == Style::Tty && (word == "ERROR" || !step.name.starts_with("[internal]")) {
            self.bars.suspend(|| output::note(&format!("{word:>8} {:.100}{detail:.200}", step.name)));
        }
    }

    pub(super) fn finish(self, has_failed: bool) {
        if self.style != Style::Quiet {
            output::warnings(&self.warnings);
        }
        if let Some(step) =
            self.failed.and_then(|id| self.steps.get(&id)).filter(|step| has_failed && !step.tail.is_empty())
        {
            output::note(&format!("\nlast lines of {}:", step.name));
            step.tail.iter().for_each(|line| output::note(&format!("  {line}")));
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn output_stays_text() {
        assert_eq!(super::printable("10%\r\x1b[1;31mred\x1b[0m \x1b]0;title\x07\r\n"), "red ]0;title");
    }
}
