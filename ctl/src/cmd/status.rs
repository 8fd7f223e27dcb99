//! `ctl status`: the health of the cluster on one screen, the worst first.

use std::process::ExitCode;

use ctl_client::Target;
use ctl_client::view::printable;
use ctl_client::view::status::{StatusView, health, severity_name, tallies, worst};
use proto::v1::{Finding, GetStatusRequest, GetStatusResponse, Severity};

use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Format, time};

const EXIT_WARNING: u8 = 11;
const EXIT_CRITICAL: u8 = 12;
/// With two lines each, they fit a terminal of 24 lines.
const MAX_FINDINGS: usize = 8;

/// Show the health of the cluster, and what to do about each problem
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Show all findings, not only the worst that fit on one screen
    #[arg(long, short = 'a')]
    all: bool,
}

/// Prints the status. The exit code tells the severity of the worst finding.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let target = Target::from(global);
    let status = target.status().await?.get_status(GetStatusRequest {}).await?.into_inner();
    match global.output {
        Format::Json => output::json(&StatusView::from(&status)),
        Format::Table => {
            let limit = if args.all { usize::MAX } else { MAX_FINDINGS };
            output::line(&screen(&status, limit, output::is_coloured(&std::io::stdout())));
        }
    }
    Ok(exit_code(&status))
}

pub(super) fn exit_code(status: &GetStatusResponse) -> ExitCode {
    match worst(status) {
        Severity::Info => ExitCode::SUCCESS,
        Severity::Warning => ExitCode::from(EXIT_WARNING),
        Severity::Critical => ExitCode::from(EXIT_CRITICAL),
    }
}

/// The status as `ctl status` shows it, for the end of another command.
pub(super) fn summary(status: &GetStatusResponse) -> String {
    screen(status, MAX_FINDINGS, false)
}

/// Prints what the check at the end of a join has found. The host stays in the cluster either way, but the exit code tells
/// if its tasks cannot reach the others.
pub(super) fn report_join(findings: &[Finding]) -> ExitCode {
    findings.iter().for_each(|finding| output::note(&describe(finding, 0, false)));
    let is_cut_off = findings.iter().any(|finding| finding.severity() == Severity::Critical);
    if is_cut_off { ExitCode::from(EXIT_CRITICAL) } else { ExitCode::SUCCESS }
}

fn screen(status: &GetStatusResponse, limit: usize, is_coloured: bool) -> String {
    let tallies = tallies(status).map(|(kind, tally)| format!("{kind} {}/{}", tally.healthy, tally.total));
    let health = paint(health(status), worst(status), is_coloured);
    let mut lines = vec![format!("Cluster: {health}   {}", tallies.join("   "))];
    if status.is_stale {
        lines.push("There is no leader. This is what one controller last knew, and may be stale.".to_owned());
    }
    if !status.findings.is_empty() {
        lines.push(String::new());
    }
    lines.extend(
        status.findings.iter().take(limit).map(|finding| describe(finding, status.now_ms, is_coloured)),
    );
    if status.findings.len() > limit {
        lines.push(format!("\nand {} more:  ctl status --all", status.findings.len() - limit));
    }
    lines.join("\n")
}

/// A finding, and below it the command that helps.
pub(super) fn describe(finding: &Finding, now_ms: u64, is_coloured: bool) -> String {
    let severity =
        paint(&format!("{:8}", severity_name(finding.severity())), finding.severity(), is_coloured);
    let mut notes = vec![printable(&finding.check)];
    notes.extend((finding.since_ms > 0).then(|| time::age(finding.since_ms, now_ms)));
    notes.extend(finding.is_silenced.then(|| "silenced".to_owned()));
    let summary = printable(&finding.summary);
    let text =
        format!("{severity}  {summary}  [{}]\n{:12}{}", notes.join(", "), "", printable(&finding.command));
    text.trim_end().to_owned()
}

fn paint(text: &str, severity: Severity, is_coloured: bool) -> String {
    let colour = match severity {
        Severity::Info => 32,
        Severity::Warning => 33,
        Severity::Critical => 31,
    };
    if is_coloured { format!("\x1b[1;{colour}m{text}\x1b[0m") } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn the_screen_has_commands_and_says_what_it_leaves_out() {
        let finding = Finding {
            check: "crash-loop".into(),
            severity: Severity::Warning.into(),
            summary: "web keeps\n\x1b[2Jcrashing".into(),
            command: "ctl service logs web".into(),
            since_ms: 1_000,
            is_silenced: true,
            ..Finding::default()
        };
        let status = GetStatusResponse {
            findings: vec![finding; 3],
            now_ms: 181_000,
            nodes: Some(proto::v1::Tally { healthy: 2, total: 3 }),
            is_stale: true,
            ..GetStatusResponse::default()
        };
        expect![[r"
            Cluster: critical   controllers 0/0   nodes 2/3   services 0/0   tasks 0/0
            There is no leader. This is what one controller last knew, and may be stale.

            warning   web keeps crashing  [crash-loop, 3m, silenced]
                        ctl service logs web

            and 2 more:  ctl status --all"]]
        .assert_eq(&screen(&status, 1, false));
    }
}
