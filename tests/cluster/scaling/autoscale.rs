//! Each signal makes a service grow and shrink, and users' changes leave the scaled count alone.

use std::process::Command;

use itest::dev::Dev;
use itest::host::Host;
use itest::programs;

use super::{
    QUICKLY, ROUTE, deploy, inspect, start_traffic, wait_for_event, wait_for_replicas, with_cluster,
};

#[test]
fn a_service_follows_its_requests_but_does_not_shrink_while_a_router_is_silent() {
    with_cluster(|cluster| {
        let policy = format!("max=3,rps=0.2,{QUICKLY}");
        cluster
            .run(&format!("service create --name web --route {ROUTE} --autoscale {policy} roadstead/hello"));
        let traffic = start_traffic(cluster, "/?a");
        wait_for_replicas(cluster, "web", 3);
        wait_for_event(cluster, "requests per second, with a target of 0.2 per task");
        assert!(cluster.run("service ls").contains("(auto 1-3)"));

        cluster.nodes[1].kill_agent();
        cluster.wait_for_output(
            "service explain web",
            "does not scale down: the router of node n1 has not reported",
        );
        drop(traffic);
        cluster.wait_for_output("service explain web", "\n0.0 requests per second");
        assert_eq!(inspect(cluster, "web")["replicas"], 3);
        cluster.nodes[1].start_agent();
        wait_for_replicas(cluster, "web", 1);
    });
}

#[test]
fn a_stack_follows_its_requests_in_flight_and_deploys_keep_the_count() {
    with_cluster(|cluster| {
        let deploy = |version: u32, delay: &str| {
            programs::succeed(&mut deploy(
                cluster,
                &format!(
                    "image: roadstead/hello, environment: [V={version}], deploy: {{ replicas: 1, update_config: {{ monitor: 1s }} }}, \
                 x-autoscale: {{ max: 9, concurrency: 0.7, warm_up: 1s, scale_down_delay: {delay} }}"
                ),
            ))
        };
        deploy(1, "20s");
        // One open request at each router: only their sum needs three tasks.
        let traffic = start_traffic(cluster, "/slow?ms=60000");
        wait_for_replicas(cluster, "app_web", 3);
        deploy(1, "1h");
        drop(traffic);
        assert!(deploy(2, "1h").contains("web 3/3"));
        assert!(cluster.run("stack rollback -y app").contains("web 3/3"));
        deploy(1, "5s");
        wait_for_replicas(cluster, "app_web", 1);
    });
}

#[test]
fn a_worker_follows_its_cpu_usage_and_its_gauge() {
    with_cluster(|cluster| {
        let cluster = &cluster;
        let script = "echo jobs 0 > /tmp/metrics; httpd -p 9090 -h /tmp; mkfifo /tmp/work; \
                      while read line < /tmp/work; do while [ ! -e /tmp/done ]; do :; done; done";
        let create = format!(
            "service create --name worker --init --network none --limit-cpu 0.2 --autoscale \
             max=3,cpu=10%,metric=jobs,metric-target=10,metric-port=9090,{QUICKLY} {} sh -c",
            cluster.image()
        );
        cluster.ctl(&create.split(' ').chain([script]).collect::<Vec<_>>());
        cluster.wait_for_output("service explain worker", "jobs is 0");
        let first = cluster.running("worker").remove(0);
        let shell = |line: &str| assert!(cluster.inside(&first, &["sh", "-c", line]).status.success());

        shell("echo > /tmp/work");
        wait_for_replicas(cluster, "worker", 3);
        wait_for_event(cluster, "cores in use, with a target of 0.02 per task");
        shell("touch /tmp/done");
        wait_for_replicas(cluster, "worker", 1);

        shell("echo jobs 19 > /tmp/metrics");
        cluster.wait_for_output("service explain worker", "jobs is 19, with a target of 10 per task");
        wait_for_replicas(cluster, "worker", 2);
        shell("rm /tmp/metrics");
        cluster.wait_for_output("service explain worker", "localhost:9090/metrics: the response is not HTTP");
        shell("echo jobs 3 > /tmp/metrics");
        wait_for_replicas(cluster, "worker", 1);
    });
}

#[test]
fn dockers_client_keeps_the_policies_and_nobody_scales_by_hand() {
    let host = Host::new("policies");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    programs::need("docker", "docker.io");
    let docker = |line: &str| {
        let mut command = Command::new("docker");
        command.arg("-H").arg(format!("unix://{}", dev.root().join("data/run/docker.sock").display()));
        command.args(line.split(' ')).env("DOCKER_CONFIG", dev.root().join("docker"));
        command
    };
    let ctl = |line: &str| itest::ctl::ctl(&host, dev.root(), &line.split(' ').collect::<Vec<_>>());
    let policy = "min=1,max=5,cpu=70%,scale-down-delay=1h";
    let create = format!(
        "service create --name web --replicas 2 --autoscale {policy} --update-canary 1 roadstead/hello"
    );
    programs::succeed(&mut ctl(&create));
    for mut scale in [ctl("service scale web=4"), docker("service scale -d web=4")] {
        let said = crate::failure(&programs::output(&mut scale)).1;
        assert!(said.contains("--autoscale off --replicas 4 web"), "{said}");
    }
    programs::succeed(&mut docker("service update -d --env-add V=2 web"));
    let web = dev.json(&["service", "inspect", "web"]);
    assert!(web["spec"]["autoscale"] == policy && web["replicas"] == 2 && web["update"] == "canary", "{web}");
    assert!(programs::succeed(&mut docker("service inspect web")).contains(policy));

    programs::succeed(&mut ctl("service update --autoscale off --update-canary off --replicas 4 web"));
    let web = dev.json(&["service", "inspect", "web"]);
    assert!(web["autoscale"].is_null() && web["running"] == 4 && web["update"] == "completed", "{web}");
}
