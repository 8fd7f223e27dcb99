//! The ring files and the queries over them, with times made up.

use std::fs;

use proptest::prelude::*;

use super::figures::{DISK, DISK_LIMIT, Point};
use super::history::MAX_BYTES;
use super::query::HOUR_MS;
use super::*;

const DAY_MS: u64 = 24 * HOUR_MS;
const START: u64 = 20_000 * DAY_MS;
const ALWAYS: std::ops::Range<u64> = 0..u64::MAX;

fn volume(name: &str) -> Key {
    Key::new(UsageKind::Volume, name)
}

fn append(history: &mut History, name: &str, at_ms: u64, value: f64) {
    let mut figures = Figures::default();
    figures.set(DISK, Some(value));
    history.append(at_ms, &[(volume(name), figures)].into());
}

/// Seconds since the start, mean and maximum.
fn read(history: &mut History, name: &str, tier: usize) -> Vec<(u64, f32, f32)> {
    let points = history.read(&volume(name), tier, &ALWAYS);
    assert!(points.iter().all(|point| point.mean.get(DISK_LIMIT).is_none()), "unknown stays unknown");
    points.iter().map(|point| ((point.at_ms - START) / 1000, point.mean.0[DISK], point.max.0[DISK])).collect()
}

fn files(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn means_maxima_and_gaps_survive_a_restart_before_each_sample() {
    let dir = tempfile::tempdir().unwrap();
    let load = || History::load(dir.path(), MAX_BYTES, START + HOUR_MS);
    for (second, value) in [(0, 1.0), (10, 5.0), (480, 7.0), (1800, 2.0)] {
        append(&mut load(), "a/b", START + second * 1000, value);
    }
    assert_eq!(read(&mut load(), "a/b", 0).len(), 4);
    assert_eq!(read(&mut load(), "a/b", 1), [(0, 3.0, 5.0), (480, 7.0, 7.0), (1800, 2.0, 2.0)]);
    assert_eq!(read(&mut load(), "a/b", 2), [(0, 5.0, 7.0), (1800, 2.0, 2.0)]);
}

#[test]
fn a_file_keeps_its_size_and_the_last_week_and_can_be_copied_tier_by_tier() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::load(&dir.path().join("one"), MAX_BYTES, START);
    let now = START + 9 * DAY_MS;
    for at_ms in (START..=now).step_by(600_000) {
        append(&mut history, "data", at_ms, ((at_ms - START) / DAY_MS) as f64);
    }
    assert_eq!(
        files(&dir.path().join("one"))[0].metadata().unwrap().len(),
        ring::file_bytes(&volume("data"))
    );
    let mut copy = History::load(&dir.path().join("two"), MAX_BYTES, now);
    append(&mut copy, "data", now, 9.0);
    for tier in (0..TIERS.len()).rev() {
        let query = Query::new(&peers::tier_request(&volume("data"), tier, 0, now), now).unwrap();
        copy.import(&volume("data"), tier, &history.read(&volume("data"), query.tier, &query.range), now);
    }
    for (tier, count) in [7, 145, 337].into_iter().enumerate() {
        let points = read(&mut copy, "data", tier);
        assert_eq!(points.len(), count);
        assert!(points.iter().all(|point| point.1 == (point.0 / 86_400) as f32), "{points:?}");
    }
}

#[test]
fn a_clock_that_jumps_ahead_and_back_loses_no_history() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::load(dir.path(), MAX_BYTES, START);
    for (at_ms, value) in [(START, 1.0), (START + 400 * DAY_MS, 9.0), (u64::MAX, 9.0), (START + 10_000, 3.0)]
    {
        append(&mut history, "data", at_ms, value);
    }
    assert_eq!(read(&mut History::load(dir.path(), MAX_BYTES, START), "data", 2)[0], (0, 2.0, 3.0));
}

#[test]
fn only_objects_that_are_gone_make_room() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::load(dir.path(), ring::file_bytes(&volume("a")) * 5 / 2, START);
    for (name, second) in [("b", 0), ("a", 10), ("c", 20)] {
        append(&mut history, name, START + second * 1000, 1.0);
    }
    assert_eq!(history.names(UsageKind::Volume), ["a", "b"]);
    append(&mut history, "c", START + HOUR_MS, 1.0);
    assert_eq!(history.names(UsageKind::Volume), ["a", "c"]);
    assert_eq!(files(dir.path()).len(), 2);
}

#[test]
fn a_directory_that_cannot_be_written_is_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("usage");
    let mut history = History::load(&path, MAX_BYTES, START);
    append(&mut history, "data", START, 1.0);
    fs::remove_dir_all(&path).unwrap();
    fs::write(&path, "").unwrap();
    append(&mut history, "data", START + 10_000, 2.0);
    fs::remove_file(&path).unwrap();
    assert_eq!(read(&mut history, "data", 0), []);
    append(&mut history, "data", START + 20_000, 3.0);
    assert_eq!(read(&mut history, "data", 0), [(20, 3.0, 3.0)]);
}

#[test]
fn too_many_points_are_refused() {
    let query = Query::new(&v1::GetUsageHistoryRequest::default(), START).unwrap();
    let points: Vec<_> =
        query.range.clone().step_by(10_000).map(|at| Point::new(at, Figures::default())).collect();
    let error = query.answer(std::iter::repeat((String::new(), points))).unwrap_err();
    assert_eq!(error.field, "max_points");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn damage_never_becomes_a_figure(flips in prop::collection::vec(any::<(usize, u8)>(), 1..4), is_cut: bool) {
        let dir = tempfile::tempdir().unwrap();
        let load = || History::load(dir.path(), MAX_BYTES, START);
        let mut history = load();
        (0..20).for_each(|step| append(&mut history, "data", START + step * 10_000, 5.0));
        let path = &files(dir.path())[0];
        let mut bytes = fs::read(path).unwrap();
        let used: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
        flips.iter().for_each(|(at, bits)| bytes[used[at % used.len()]] ^= bits);
        bytes.truncate(if is_cut { flips[0].0 % bytes.len() } else { bytes.len() });
        fs::write(path, bytes).unwrap();
        let mut history = load();
        append(&mut history, "data", START + 200_000, 5.0);
        prop_assert_eq!(history.names(UsageKind::Volume), ["data"]);
        for tier in 0..TIERS.len() {
            let points = read(&mut history, "data", tier);
            prop_assert!(!points.is_empty() && points.iter().all(|point| point.1 == 5.0 && point.2 == 5.0));
        }
    }

    #[test]
    fn a_query_has_at_most_the_points_asked_for(
        since_ms in prop_oneof![START - 9 * DAY_MS..START, START - 2 * HOUR_MS..START, any::<u64>()],
        until_ms in prop_oneof![Just(0), Just(u64::MAX)],
        max_points in prop_oneof![1..4_u32, 4..500_u32],
    ) {
        let request = v1::GetUsageHistoryRequest { since_ms, until_ms, max_points, ..Default::default() };
        let query = Query::new(&request, START).unwrap();
        let times = query.range.clone().step_by(TIERS[query.tier].step_ms.try_into().unwrap());
        let points = times.map(|at| Point::new(at, Figures::default())).collect();
        for series in query.answer([(String::new(), points)].into_iter()).unwrap() {
            prop_assert!(series.points.len() <= max_points as usize);
            prop_assert!(series.points.windows(2).all(|pair| pair[1].at_ms - pair[0].at_ms == query.step_ms));
        }
    }

    #[test]
    fn a_peer_can_ask_for_each_tier(ago in prop_oneof![0..HOUR_MS, 0..9 * DAY_MS], now in START..START + DAY_MS) {
        for (index, tier) in TIERS.iter().enumerate() {
            let query = Query::new(&peers::tier_request(&Key::CLUSTER, index, now - ago, now), now).unwrap();
            prop_assert_eq!((query.tier, query.step_ms), (index, tier.step_ms));
        }
    }
}
