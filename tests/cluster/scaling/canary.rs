//! Updates that stop at a canary, until a user or its error rate decides.

use std::process::Command;

use itest::programs;

use super::{Site, curl, with_site};

/// Deploys three replicas that answer every request with `status`.
fn deploy(site: &Site<'_>, status: u16, canary: &str) -> Command {
    let script = format!(
        "mkdir /tmp/cgi-bin; cd /tmp/cgi-bin; printf \"#!/bin/sh\\necho Status: {status} X; echo; echo {status}\" > index.cgi; \
         chmod +x index.cgi; exec httpd -f -h /tmp"
    );
    site.deploy(&format!(
        "image: '{}', init: true, command: [sh, -c, '{script}'], x-update-canary: {canary}, \
         deploy: {{ replicas: 3, update_config: {{ monitor: 1s }}, rollback_config: {{ monitor: 1s }} }}",
        site.cluster.image()
    ))
}

#[test]
fn a_canary_that_answers_500_is_rolled_back_and_a_good_one_is_promoted() {
    with_site(|site| {
        let canary = "{ replicas: 1, max_error_rate: 20%, min_requests: 10, duration: 3s }";
        programs::succeed(&mut deploy(site, 200, canary));
        let before = site.task_ids("app_web");
        let _traffic = site.traffic("/?a");

        let said = crate::failure(&programs::output(&mut deploy(site, 500, canary))).1;
        assert!(said.contains("requests to the canary failed, more than 20%"), "{said}");
        assert!(said.contains("1 first as a canary"), "{said}");
        assert!(said.contains("the stack is as it was before"), "{said}");
        assert_eq!(site.task_ids("app_web")[1..], before[1..], "only the canary was replaced");

        programs::succeed(&mut deploy(site, 201, canary));
        site.wait_for_event("promoted");
        assert_eq!(programs::succeed(&mut curl(&site.hosts[1], "/?[1-9]")).matches("201").count(), 9);
    });
}

#[test]
fn a_user_promotes_a_canary_or_takes_it_back() {
    with_site(|site| {
        let cluster = &site.cluster;
        programs::succeed(&mut deploy(site, 200, "1"));
        let before = site.task_ids("app_web");
        let replaced = || site.task_ids("app_web").iter().filter(|id| !before.contains(id)).count();
        let stops = |output: std::process::Output| {
            let said = programs::said(&output);
            assert!(output.status.success() && said.contains("has stopped at its canary"), "{said}");
            assert_eq!(replaced(), 1);
        };
        assert!(site.refusal("service promote app_web").contains("has no canary to promote"));

        stops(cluster.attempt(&["service", "update", "--env-add", "V=2", "app_web"]));
        site.wait_for_output("status", "ctl service promote app_web");
        cluster.run("service rollback app_web");
        stops(programs::output(&mut deploy(site, 201, "1")));
        cluster.run("stack cancel app");
        stops(programs::output(&mut deploy(site, 202, "1")));
        assert!(cluster.run("service promote app_web").contains("web 3/3"));
        assert_eq!(replaced(), 3);

        let plan = cluster.run("stack rollback -y app");
        assert!(plan.contains("3 tasks") && !plan.contains("canary"), "{plan}");
        assert_eq!(site.inspect("app_web")["update"], "completed", "a rollback has no canary");
    });
}
