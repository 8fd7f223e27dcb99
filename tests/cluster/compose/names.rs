//! The names and addresses by which services reach each other: before they are healthy, and while they sleep.

use itest::{programs, wait};

use crate::app::{TIMEOUT, on_nodes};

#[test]
fn members_meet_by_all_their_names_before_they_are_healthy() {
    on_nodes(2, |app| {
        app.deploy_as(
            "app",
            "x-check: &check
  test: for name in $$PEERS; do wget -qO /dev/null $$name/hostname || exit 1; done
  interval: 1s
services:
  mq:
    <<: *web
    hostname: 'mq-{{.Task.Slot}}'
    deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}
    environment: {PEERS: mq-1 mq-2 seed named 172.29.7.2}
    healthcheck: *check
  seed:
    <<: *web
    container_name: named
    networks: {default: {ipv4_address: 172.29.7.2}}
    environment: {PEERS: mq app_mq tasks.mq tasks.app_mq 1.mq 2.mq app-mq-1 app-mq-2}
    healthcheck: *check
networks: {default: {ipam: {config: [subnet: 172.29.7.0/24]}}}",
        );
        app.sees("app_mq.1", "wget -qO- mq-2/hostname", "mq-2");
        let seed = app.sh("app_seed.1", "hostname");
        for task in ["app_mq.1", "app_mq.2"] {
            app.sees(task, &format!("wget -qO- {}/hostname", seed.trim()), seed.trim());
        }
        assert_eq!(app.ctl("run --rm --node n0 --network app_default busybox wget -qO- seed/hostname"), seed);

        let timeout = |state: &str| {
            programs::succeed(
                app.hosts[0]
                    .command("cat")
                    .arg(format!("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_{state}")),
            )
        };
        assert_eq!(
            timeout("close_wait"),
            timeout("established"),
            "half-closed connections are kept as long as open ones"
        );
    });
}

#[test]
fn a_connection_from_another_service_wakes_one_that_sleeps_and_keeps_it_awake() {
    on_nodes(2, |app| {
        app.deploy_as(
            "app",
            "services:
  api:
    <<: *web
    command: [sh, -c, 'sleep 1; exec httpd -f -h /etc']
    x-route: 'api.test=80,tls=off'
    x-autoscale: 'min=0,scale-down-delay=8s,warm-up=1s'
    deploy: {placement: {constraints: [node.hostname==n0]}}
  client: {<<: *web, deploy: {placement: {constraints: [node.hostname==n1]}}}",
        );
        let until_asleep = || {
            wait::until("it sleeps", TIMEOUT, || {
                let services = app.ctl("service ls");
                if services.contains("0/0 (asleep)") { Ok(()) } else { Err(services) }
            });
        };
        until_asleep();
        app.sees("app_client.1", "wget -qO- 1.api 2>&1 | grep -c 'bad address'", "1");
        let answers = app.sh("app_client.1", "for i in $(seq 20); do wget -qO- api/hostname; sleep 1; done");
        assert_eq!(answers.lines().collect::<Vec<_>>(), [answers.lines().next().unwrap(); 20]);
        until_asleep();
    });
}

#[test]
fn a_name_server_at_a_fixed_address_answers_a_service_on_another_node() {
    on_nodes(2, |app| {
        app.deploy_as(
            "app",
            "services:
  resolver:
    <<: *web
    command: [sh, -c, 'ln -s /usr/lib* /; exec /usr/sbin/dnsmasq -d -R -u root --host-record=nas.example,192.0.2.9']
    volumes: ['/usr:/usr:ro']
    networks: {default: {ipv4_address: 172.29.7.53}}
    deploy: {placement: {constraints: [node.hostname==n0]}}
  client: {<<: *web, dns: 172.29.7.53, deploy: {placement: {constraints: [node.hostname==n1]}}}
networks: {default: {ipam: {config: [subnet: 172.29.7.0/24]}}}",
        );
        app.sees("app_client.1", "nslookup -type=a nas.example | grep -o 192.0.2.9", "192.0.2.9");
    });
}
