//! Findings about images: repositories that lack copies, and tags that cannot be followed.

use super::registry::copies;
use crate::finding::{Report, critical_if, warning};
use crate::object::alert::Finding;

/// Repositories that a finding names.
const MAX_NAMED: usize = 3;

pub(crate) fn check(report: &mut Report<'_>) {
    let state = report.state;
    let needed = copies::needed(state);
    let counts =
        state.registry().manifests().map(|(name, _, it)| (copies::ready_holders(state, it).count(), name));
    let short: Vec<(usize, &str)> = counts.filter(|(count, _)| *count < needed).collect();
    if let Some((fewest, _)) = short.iter().min() {
        let mut names: Vec<&str> =
            short.iter().filter(|(count, _)| count == fewest).map(|(_, name)| *name).collect();
        names.dedup();
        names.truncate(MAX_NAMED);
        report.add(Finding {
            severity: critical_if(*fewest == 0),
            summary: format!(
                "images in the registry have {fewest} of {needed} copies, among them those of {}",
                names.join(", ")
            ),
            command: "ctl registry ls".to_owned(),
            ..warning("image-copy", "cluster", "registry")
        });
    }
    for (id, problem) in &report.observed.follow_problems {
        let Some(spec) = state.service(id).map(|service| &service.spec) else { continue };
        report.add(Finding {
            summary: format!("service {} cannot follow its tag: {problem}", spec.name),
            command: format!("ctl image verify {}", spec.container.image),
            ..warning("follow", "service", &spec.name)
        });
    }
}
