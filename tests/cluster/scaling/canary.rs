//! Updates that stop at a canary, until a user or its error rate decides.

use std::process::Command;

use itest::cluster::Cluster;
use itest::programs;

use super::{curl, inspect, refusal, start_traffic, task_ids, wait_for_event, with_cluster};

/// Deploys three replicas that answer every request with `status`.
fn deploy(cluster: &Cluster<'_>, status: u16, canary: &str) -> Command {
    let script = format!(
        "mkdir /tmp/cgi-bin; cd /tmp/cgi-bin; printf \"#!/bin/sh\\necho Status: {status} X; echo; echo {status}\" > index.cgi; \
         chmod +x index.cgi; exec httpd -f -h /tmp"
    );
    super::deploy(
        cluster,
        &format!(
            "image: '{}', init: true, command: [sh, -c, '{script}'], x-update-canary: {canary}, \
         deploy: {{ replicas: 3, update_config: {{ monitor: 1s }}, rollback_config: {{ monitor: 1s }} }}",
            cluster.image()
        ),
    )
}

#[test]
fn a_canary_that_answers_500_is_rolled_back_and_a_good_one_is_promoted() {
    with_cluster(|cluster| {
        let canary = "{ replicas: 1, max_error_rate: 20%, min_requests: 10, duration: 3s }";
        programs::succeed(&mut deploy(cluster, 200, canary));
        let before = task_ids(cluster, "app_web");
        let _traffic = start_traffic(cluster, "/?a");

        let said = crate::failure(&programs::output(&mut deploy(cluster, 500, canary))).1;
        assert!(said.contains("requests to the canary failed, more than 20%"), "{said}");
        assert!(said.contains("1 first as a canary"), "{said}");
        assert!(said.contains("the stack is as it was before"), "{said}");
        assert_eq!(task_ids(cluster, "app_web")[1..], before[1..], "only the canary was replaced");

        programs::succeed(&mut deploy(cluster, 201, canary));
        wait_for_event(cluster, "promoted");
        assert_eq!(programs::succeed(&mut curl(cluster.nodes[1].host, "/?[1-9]")).matches("201").count(), 9);
    });
}

#[test]
fn a_user_promotes_a_canary_or_takes_it_back() {
    with_cluster(|cluster| {
        programs::succeed(&mut deploy(cluster, 200, "1"));
        let before = task_ids(cluster, "app_web");
        let replaced = || task_ids(cluster, "app_web").iter().filter(|id| !before.contains(id)).count();
        let stops = |output: std::process::Output| {
            let said = programs::said(&output);
            assert!(output.status.success() && said.contains("has stopped at its canary"), "{said}");
            assert_eq!(replaced(), 1);
        };
        assert!(refusal(cluster, "service promote app_web").contains("has no canary to promote"));

        stops(cluster.try_ctl(&["service", "update", "--env-add", "V=2", "app_web"]));
        cluster.wait_for_output("status", "ctl service promote app_web");
        cluster.run("service rollback app_web");
        stops(programs::output(&mut deploy(cluster, 201, "1")));
        cluster.run("stack cancel app");
        stops(programs::output(&mut deploy(cluster, 202, "1")));
        assert!(cluster.run("service promote app_web").contains("web 3/3"));
        assert_eq!(replaced(), 3);

        let plan = cluster.run("stack rollback -y app");
        assert!(plan.contains("3 tasks") && !plan.contains("canary"), "{plan}");
        assert_eq!(inspect(cluster, "app_web")["update"], "completed", "a rollback has no canary");
    });
}
