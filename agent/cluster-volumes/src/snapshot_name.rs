//! The names of snapshots on the disk: `EPOCH-TIME`, and `-LABEL` after that for one that a user took. They sort by age, and
//! one name means the same content on every node.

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

/// The name that a user gave a snapshot; `None` for one that serves a copy or a move.
pub(crate) fn label(name: &str) -> Option<&str> {
    name.splitn(3, '-').nth(2)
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
