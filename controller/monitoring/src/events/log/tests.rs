//! Reading the log, and made-up events for the tests of its file.

use super::*;

/// Two events of about 2 KB each.
pub(crate) fn change(version: u64) -> Vec<v1::ClusterEvent> {
    let event = |offset| v1::ClusterEvent {
        position: Some(v1::EventPosition { version, offset }),
        at_ms: version * 10,
        name: format!("{version}.{offset}"),
        summary: "x".repeat(2000),
        ..v1::ClusterEvent::default()
    };
    vec![event(0), event(1)]
}

pub(crate) fn names(log: &EventLog, mut after: Position) -> Vec<String> {
    let mut names = Vec::new();
    loop {
        let page = log.page(after, u64::MAX);
        after = page.position.unwrap().into();
        names.extend(page.events.into_iter().map(|event| event.name + &event.action));
        if page.caught_up {
            return names;
        }
    }
}

fn log_of(changes: u64) -> EventLog {
    let mut log = EventLog::default();
    (1..=changes).for_each(|version| log.append(&change(version), version));
    log
}

#[test]
fn a_reader_gets_each_event_after_its_position_once() {
    let log = log_of(600);
    assert_eq!(names(&log, log.start()).len(), 1200);
    assert_eq!(names(&log, Position { version: 599, offset: 0 }), ["599.1", "600.0", "600.1"]);
    assert_eq!(log.page(Position::end_of(700), u64::MAX).position.unwrap().version, 700);
    assert_eq!(names(&log, log.seek(6000, None, |_| true)), ["600.0", "600.1"]);
    assert_eq!(names(&log, log.seek(0, Some(1), |_| true)), ["600.1"]);
    assert!(names(&log, log.seek(0, Some(0), |_| true)).is_empty());
}

#[test]
fn a_reader_that_fell_too_far_behind_is_told() {
    let log = log_of(2000);
    assert!(log.bytes <= MAX_BYTES);
    assert_eq!(names(&log, Position::end_of(1))[0], MISSED);
    assert_ne!(names(&log, log.start())[0], MISSED);
}

#[test]
fn a_gap_is_not_passed_on_as_a_quiet_time() {
    let mut log = log_of(2);
    log.append(&[missed(Position::end_of(9), 0, "")], 9);
    assert!(!log.covers(5) && log.covers(9) && !log.covers(10));
}
