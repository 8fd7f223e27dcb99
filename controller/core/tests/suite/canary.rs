//! An update reaches only its canary, whatever else happens, until it is promoted.

use std::collections::BTreeMap;

use controller_core::{
    Availability, Command, FailureAction, Refusal, UpdateState,
    steering::{CanaryCounts, Steering},
};

use crate::autoscale::Site;

/// Three replicas of revision 1, whose update to revision 2 has reached its canary.
fn updating(policy: &str) -> Site {
    let mut site = Site::new(3, |spec| spec.canary = Some(policy.parse().unwrap()));
    site.cluster.update("web", |spec| spec.container.image = "second".into());
    site.run(16);
    site
}

/// Of the tasks that run, by slot.
fn revisions(site: &Site) -> Vec<u64> {
    let running = site.cluster.state.tasks().filter(|task| task.takes_connections());
    running.map(|task| (task.slot, task.spec_version)).collect::<BTreeMap<_, _>>().into_values().collect()
}

fn promotion(site: &Site) -> Command {
    let web = site.cluster.service("web");
    Command::EndCanary {
        id: web.id,
        started_in: web.update.started_in,
        passed: true,
        reason: String::new(),
        at: site.cluster.now,
    }
}

fn crash(site: &mut Site, slot: u32) {
    let task = site.cluster.state.tasks().find(|task| task.slot == slot && task.is_wanted()).unwrap();
    site.cluster.agents.get_mut(&task.node.unwrap()).unwrap().doomed.insert(task.id);
    site.run(16);
}

/// Each of the two routers reports these counts from now on.
fn report(site: &mut Site, requests: u64, errors: u64) {
    site.route.canary =
        CanaryCounts { slow: 0, id: site.cluster.service("web").update.started_in, requests, errors };
}

#[test]
fn crashes_scaling_and_drains_do_not_spread_the_new_revision() {
    let mut site = updating("1");
    crash(&mut site, 2);
    site.cluster.update("web", |spec| spec.replicas = 4);
    let id = site.cluster.node("n1").id;
    let at = site.cluster.now;
    site.cluster.must(&Command::UpdateNode {
        id,
        availability: Some(Availability::Drain),
        labels: BTreeMap::new(),
        at,
    });
    site.cluster.change_leader();
    site.run(700);
    assert_eq!(revisions(&site), [2, 1, 1, 1]);
    assert!(site.cluster.state.tasks_on_node(&id).all(|task| !task.is_wanted()));
    assert!(site.cluster.service("web").awaits_promotion());

    let late = promotion(&site);
    site.cluster.update("web", |spec| spec.container.image = "third".into());
    assert!(matches!(site.cluster.refused(&late), Refusal::NoCanary { .. }));
    site.run(16);
    assert_eq!(revisions(&site), [3, 1, 1, 1]);
    site.cluster.must(&promotion(&site));
    site.run(30);
    assert_eq!(revisions(&site), [3; 4]);

    site.cluster.update("web", |spec| spec.force = 1);
    site.run(30);
    assert_eq!(revisions(&site), [4; 4], "a restart has no canary");
}

#[test]
fn one_replica_stays_behind_and_a_late_crash_fails_the_canary() {
    let mut site = updating("5");
    site.run(60);
    assert_eq!(revisions(&site), [2, 2, 1]);
    crash(&mut site, 1);
    assert_eq!(revisions(&site), [1; 3]);
}

#[test]
fn a_canary_is_promoted_only_after_one_leader_has_heard_all_routers_for_its_duration() {
    let mut site = updating("1,max-error-rate=5%");
    site.route.canary = CanaryCounts { slow: 0, id: 1, requests: 50, errors: 50 };
    site.run(10);
    report(&mut site, 100, 5);
    site.steering = Steering::default();
    site.run(44);
    site.is_silent = true;
    site.run(60);
    assert_eq!(revisions(&site), [2, 1, 1]);
    site.is_silent = false;
    site.run(16);
    assert_eq!(revisions(&site), [2; 3]);
}

#[test]
fn too_many_errors_take_the_failure_action() {
    for (action, expected) in [(FailureAction::Rollback, [1; 3]), (FailureAction::Pause, [2, 1, 1])] {
        let mut site = updating("1,max-error-rate=5%");
        site.cluster.update("web", |spec| spec.update.failure_action = action);
        report(&mut site, 3, 3);
        site.run(2);
        crash(&mut site, 3);
        assert_eq!(revisions(&site), expected);
        assert_eq!(
            site.cluster.service("web").update.message,
            "6 of 6 requests to the canary failed, more than 5%"
        );
    }
}

#[test]
fn a_canary_without_requests_is_rolled_back_at_the_deadline_unless_it_needs_none() {
    for (min_requests, expected) in [(20, UpdateState::RolledBack), (0, UpdateState::Completed)] {
        let mut site = updating(&format!("1,max-error-rate=5%,min-requests={min_requests}"));
        site.run(620);
        assert_eq!(site.cluster.service("web").update.state, expected);
    }
}
