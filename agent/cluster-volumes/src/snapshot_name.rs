//! The names of snapshots on the disk: `EPOCH-TIME`, and `-LABEL` after that for one that a user took. They sort by age, and
//! one name means the same content on every node.

/// Begins the label of a snapshot that a deploy took, and that gives way to newer ones. No label of a user begins with it.
pub(crate) const OF_DEPLOY: &str = "_";

pub(crate) fn new(epoch: u64, at_ms: u64, label: &str) -> String {
    format!("{epoch:08}-{at_ms:014}{}{label}", if label.is_empty() { "" } else { "-" })
}

pub(crate) fn epoch(name: &str) -> u64 {
    name.split('-').next().and_then(|epoch| epoch.parse().ok()).unwrap_or_default()
}

/// When it was taken, in milliseconds since 1970.
pub(crate) fn time(name: &str) -> u64 {
    name.split('-').nth(1).and_then(|time| time.parse().ok()).unwrap_or_default()
}

/// The name by which users know a snapshot; `None` for one that serves a copy or a move.
pub(crate) fn label(name: &str) -> Option<&str> {
    name.splitn(3, '-').nth(2).map(|label| label.trim_start_matches(OF_DEPLOY))
}

pub(crate) fn is_of_deploy(name: &str) -> bool {
    name.splitn(3, '-').nth(2).is_some_and(|label| label.starts_with(OF_DEPLOY))
}

/// Whether a name that another node sent is one of these, and so no path.
pub(crate) fn is_valid(name: &str) -> bool {
    container_spec::mount::is_volume_name(name) && time(name) != 0
}

#[test]
fn names_sort_by_epoch_and_then_by_time() {
    let names = [new(9, 1000, ""), new(10, 999, "a-b"), new(10, 1000, "")];
    assert!(names.is_sorted() && names.iter().all(|name| is_valid(name)));
    assert_eq!((label(&names[1]), time(&names[1]), label(&names[2])), (Some("a-b"), 999, None));
    assert!(!is_valid("../1-2") && !is_valid(""));
}

#[test]
fn no_user_can_name_a_snapshot_like_that_of_a_deploy() {
    let name = new(1, 2, &format!("{OF_DEPLOY}before"));
    assert!(is_valid(&name) && is_of_deploy(&name) && !is_of_deploy(&new(1, 2, "before")));
    assert_eq!(label(&name), Some("before"));
    assert!(!container_spec::mount::is_volume_name(&format!("{OF_DEPLOY}before")));
}
