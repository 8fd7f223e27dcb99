//! Simulated clusters under faults, and the promise on which everything else there rests: a seed is a run.

use std::process::{Command, Output};

use testkit::suite;

fn sim(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_sim")).args(words).output().expect("the simulator starts")
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn clusters_keep_every_rule() {
    let output = sim(&[suite::sized("6", "200"), &suite::seed().to_string()]);
    assert!(output.status.success(), "{}", text(&output));
    let faults = text(&output).lines().filter(|line| line.contains("crash") || line.contains("disk")).count();
    assert!(faults >= 5, "too few kinds of faults:\n{}", text(&output));
    let common = [
        "deploys completed",
        "deploys undone",
        "stacks removed",
        "starts on a volume",
        "one-off commands",
        "volumes moved",
        "messages about alerts",
        "deploys of a team",
    ];
    for judged in common {
        assert!(text(&output).contains(judged), "no {judged}:\n{}", text(&output));
    }
}

/// With fixed seeds: 200 new ones may lack one of these by chance.
#[test]
fn the_simulator_reaches_rare_events() {
    let mut missing = vec![
        "failovers with a lease",
        "failovers by hand",
        "leases that ended",
        "slow agents",
        "awaited nodes given up",
        "deploys with a migration",
        "deploys that changed nothing",
    ];
    let has_reached_all = (1..1000).step_by(20).any(|first| {
        let counts = text(&sim(&["20", &first.to_string()]));
        missing.retain(|event| !counts.contains(event));
        missing.is_empty()
    });
    assert!(has_reached_all, "1,000 seeds have no {missing:?}");
}

/// In this run the leader is removed from the group just before it sends an alert.
#[test]
fn an_alert_is_sent_once_although_its_record_is_refused() {
    let output = sim(&["1", "75402523"]);
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn services_follow_a_day_of_traffic_without_flapping() {
    let output = sim(&["days", "1", &suite::seed().to_string()]);
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn the_registry_keeps_its_images_while_nodes_fail() {
    let output = sim(&["registry", suite::sized("1", "6"), &suite::seed().to_string()]);
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn followed_stacks_end_at_their_newest_commits_and_previews_leave_nothing() {
    let output = sim(&["git", suite::sized("5", "100"), &suite::seed().to_string()]);
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn data_survives_restores_removals_and_lost_disks() {
    let output = sim(&["recovery", suite::sized("20", "300"), &suite::seed().to_string()]);
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn survivors_keep_their_tasks_and_data_through_any_partial_loss() {
    let output = sim(&["losses", suite::sized("30", "500"), &suite::seed().to_string()]);
    assert!(output.status.success(), "{}", text(&output));
}

/// In these runs hosts join again during a move or a restore, and controllers are restored several times.
#[test]
fn data_survives_rare_orders_of_events() {
    for seed in ["60", "83", "257", "591", "949", "1524", "1700", "3694", "3776", "138965751", "542015283"] {
        let output = sim(&["recovery", "1", seed]);
        assert!(output.status.success(), "{}", text(&output));
    }
}

#[test]
fn a_seed_replays_exactly() {
    for seed in &["1", "2", "3"][..suite::sized(1, 3)] {
        let one = text(&sim(&["story", seed]));
        let other = text(&sim(&["story", seed]));
        assert_eq!(one, other);
        assert!(one.lines().count() > 10, "{one}");
    }
}

#[test]
fn every_planted_bug_still_fits_the_code() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let bugs = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/sim/bugs")).expect("they are there");
    let bugs = bugs.map(|entry| entry.expect("it can be read").path());
    let bugs: Vec<_> = bugs.filter(|path| path.extension().is_some_and(|end| end == "bug")).collect();
    assert!(bugs.len() >= 20, "{} bugs", bugs.len());
    for bug in bugs {
        let mut check = Command::new("git");
        let output =
            check.args(["apply", "--check"]).arg(&bug).current_dir(root).output().expect("git starts");
        assert!(output.status.success(), "{}: {}", bug.display(), String::from_utf8_lossy(&output.stderr));
    }
}

/// In this run a one-off command is left on one node, while the volumes of its service's neighbour are drained from another.
#[test]
fn a_move_does_not_wait_for_a_job_on_another_node() {
    let output = sim(&["1", "126062511"]);
    assert!(output.status.success(), "{}", text(&output));
}

/// In this run a node is drained, deletes its copy, and is to have one again when the volume's node is lost.
#[test]
fn a_volume_does_not_fail_over_to_a_deleted_copy() {
    let output = sim(&["1", "542015404"]);
    assert!(output.status.success(), "{}", text(&output));
}

/// In this run an agent registers while the removal of its node waits for a slow disk.
#[test]
fn a_node_that_is_removed_during_its_session_ends_its_tasks() {
    let output = sim(&["1", "138965568"]);
    assert!(output.status.success(), "{}", text(&output));
}

/// In this run a task waits for a node that also suits a service which its failed deploy never creates.
#[test]
fn a_task_is_placed_once_its_deploy_has_failed() {
    let output = sim(&["1", "710000297"]);
    assert!(output.status.success(), "{}", text(&output));
}

/// In this run a volume leaves a group with a higher epoch, is copied once more, and fails over.
#[test]
fn the_snapshots_of_a_volume_sort_by_age_whatever_its_group() {
    let output = sim(&["1", "720001078"]);
    assert!(output.status.success(), "{}", text(&output));
}
