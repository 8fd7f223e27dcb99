//! A service without requests has no task, and the next request starts one.

use std::process::Stdio;

use itest::controllers::Controllers;
use itest::host::Lan;
use itest::{programs, wait};

use super::{QUICKLY, ROUTE, curl, deploy, wait_for_event, wait_for_replicas, wait_for_router, with_cluster};
use crate::SOON;

#[test]
fn two_hundred_requests_to_a_sleeping_service_succeed_with_one_wake_up() {
    with_cluster(|cluster| {
        let keys = |more: &str| format!("image: roadstead/hello, {more}");
        let sleepy = format!("x-autoscale: 'min=0,{QUICKLY}'");
        programs::succeed(&mut deploy(cluster, &keys(&sleepy)));
        wait_for_replicas(cluster, "app_web", 0);
        cluster.nodes.iter().map(|node| node.host).for_each(wait_for_router);
        assert!(cluster.run("service ls").contains("0/0 (asleep)"));
        assert!(!programs::said(&cluster.try_ctl(&["status"])).contains("app_web"));
        // So that a slow client cannot cause a second wake-up.
        let said =
            programs::succeed(&mut deploy(cluster, &keys("x-autoscale: { min: 0, scale_down_delay: 1h }")));
        assert!(said.contains("web asleep"), "{said}");

        let start = |host| {
            let mut curl = curl(host, "/?[1-100]");
            curl.args(["--parallel", "--parallel-immediate", "--parallel-max", "100", "--no-progress-meter"]);
            curl.stdout(Stdio::piped()).spawn().expect("curl starts")
        };
        for client in cluster.nodes.iter().map(|node| node.host).map(start).collect::<Vec<_>>() {
            let responses = programs::said(&client.wait_with_output().expect("it was our child"));
            assert_eq!(responses.matches("hello from").count(), 100, "{responses}");
        }
        assert_eq!(wait_for_event(cluster, "a request arrived").matches("woke up").count(), 1);

        programs::succeed(&mut deploy(cluster, &keys(&sleepy)));
        wait_for_replicas(cluster, "app_web", 0);
        let broken = keys(&format!("{sleepy}, entrypoint: [/missing]"));
        let said = crate::failure(&programs::output(&mut deploy(cluster, &broken))).1;
        assert!(said.contains("rolled back"), "{said}");
        wait_for_replicas(cluster, "app_web", 0);
        assert!(
            programs::succeed(&mut deploy(cluster, &keys(""))).contains("web 1/1"),
            "without a policy it runs"
        );
    });
}

#[test]
fn a_new_leader_wakes_a_service_and_lets_it_sleep_again() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let mut group = Controllers::start(&hosts, dir.path());
    let _node = group.node(1);
    group.wait_for_nodes(1);
    let create =
        format!("service create -d --name web --route {ROUTE} --autoscale min=0,{QUICKLY} roadstead/hello");
    group.ctl(&create.split(' ').collect::<Vec<_>>());
    let wait_for_sleep = |group: &Controllers<'_>| {
        wait::until("it sleeps", SOON, || {
            let web = group.try_json(&["service", "inspect", "web"])?;
            if web["replicas"] == 0 && web["tasks"][0].is_null() { Ok(()) } else { Err(web.to_string()) }
        });
    };
    wait_for_sleep(&group);
    group.kill(group.leader(), "KILL");
    // After a long election the router has closed its ports.
    wait::until("it answers", SOON, || {
        let said = programs::said(&programs::output(&mut curl(&hosts[1], "/")));
        if said.contains("hello from") { Ok(()) } else { Err(said) }
    });
    wait_for_sleep(&group);
}
