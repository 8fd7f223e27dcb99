//! Findings about followed stacks: a forge that does not work, and commits that are not deployed.

use super::left_data;
use crate::finding::{Report, warning};
use crate::object::alert::{Finding, Severity};
use crate::object::git::{RunState, Target};

pub(crate) fn check(report: &mut Report<'_>) {
    for (name, follow) in report.state.follows() {
        if let Some(problems) = report.observed.git_problems.get(name).filter(|all| !all.is_empty()) {
            report.add(Finding {
                summary: format!("stack {name}: {}", problems.join("; ")),
                command: format!("ctl stack sync {name}"),
                ..warning("git-source", "stack", name)
            });
        }
        for run in
            follow.last_runs().filter(|run| matches!(run.state, RunState::Failed | RunState::Interrupted))
        {
            let stack = run.target.stack(name);
            if left_data::waits(run) {
                report.add(Finding {
                    summary: format!(
                        "stack {stack} does not run commit {}: {}. To keep using it, push a commit that mounts it, as \
                         with `name:` on the new volume. To go on without it, run the command",
                        run.commit,
                        left_data::reason(&run.left_data)
                    ),
                    command: format!("ctl stack sync {name} --leave-data"),
                    since: Some(run.ended_at),
                    ..warning("git-run", "stack", &stack)
                });
                continue;
            }
            report.add(Finding {
                severity: if run.target == Target::Branch { Severity::Warning } else { Severity::Info },
                summary: format!("stack {stack} does not run commit {}: {}", run.commit, run.message),
                command: format!("ctl stack runs {name} {}", run.number),
                since: Some(run.ended_at),
                ..warning("git-run", "stack", &stack)
            });
        }
    }
}
