//! A build on its way, step by step, on standard error.

use std::collections::BTreeMap;
use std::time::Instant;

use proto::v1::{BuildOutcome, BuildOutput, BuildStep};

use crate::output;

/// Steps that are shown, and since when they run.
#[derive(Debug)]
pub(super) struct Steps {
    quiet: bool,
    begun: BTreeMap<u32, Instant>,
    /// The step of the line that was shown last.
    last: u32,
    /// Ends of lines that have not come yet.
    open: BTreeMap<(u32, bool), Vec<u8>>,
}

impl Steps {
    pub(super) fn new(quiet: bool) -> Self {
        Self { quiet, begun: BTreeMap::new(), last: 0, open: BTreeMap::new() }
    }

    /// One line of a step; those of several take turns, so each says whose it is.
    fn line(&mut self, step: u32, text: &str) {
        if self.quiet {
            return;
        }
        if self.last != 0 && self.last != step {
            output::note("");
        }
        self.last = step;
        output::note(&format!("#{step} {text}"));
    }

    pub(super) fn step(&mut self, step: &BuildStep) {
        let number = step.number;
        if !step.name.is_empty() {
            self.begun.insert(number, Instant::now());
            self.line(number, &step.name);
        }
        if !step.note.is_empty() {
            self.line(number, &step.note);
        }
        let outcome = step.outcome();
        if outcome == BuildOutcome::Unspecified {
            return;
        }
        for stderr in [false, true] {
            if let Some(rest) = self.open.remove(&(number, stderr)).filter(|rest| !rest.is_empty()) {
                self.line(number, &String::from_utf8_lossy(&rest));
            }
        }
        let took = self.begun.remove(&number).map_or(0.0, |begun| begun.elapsed().as_secs_f64());
        match outcome {
            BuildOutcome::Cached => self.line(number, "CACHED"),
            BuildOutcome::Failed => self.line(number, &format!("ERROR: {}", step.error)),
            _ => self.line(number, &format!("DONE {took:.1}s")),
        }
    }

    pub(super) fn output(&mut self, output: &BuildOutput) {
        let key = (output.step, output.stderr);
        let mut text = self.open.remove(&key).unwrap_or_default();
        text.extend_from_slice(&output.data);
        let mut lines: Vec<&[u8]> = text.split(|byte| *byte == b'\n').collect();
        let rest = lines.pop().unwrap_or_default().to_vec();
        let took = self.begun.get(&output.step).map_or(0.0, |begun| begun.elapsed().as_secs_f64());
        let lines: Vec<String> = lines
            .iter()
            .map(|line| format!("{took:.3} {}", String::from_utf8_lossy(line).trim_end_matches('\r')))
            .collect();
        lines.iter().for_each(|line| self.line(output.step, line));
        self.open.insert(key, rest);
    }
}
