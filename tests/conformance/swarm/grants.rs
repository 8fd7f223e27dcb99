//! A node's Docker socket has no rights in the cluster until an administrator grants them, and then those of one user.

use itest::controllers::Controllers;
use itest::host::{Host, Lan};
use itest::node::Node;
use itest::programs;

use super::{client, words};
use crate::scratch;

const CREATE: &str = "service create -d --no-resolve-image --replicas 0";

#[test]
fn a_socket_acts_as_the_user_that_lists_its_node() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = [lan.host("swa"), lan.host("swb")];
    let group = Controllers::start(&hosts, dir.path());
    let ctl = |line: &str| group.ctl(&words(line));
    // The node asks the controller that does not lead, so its calls are forwarded.
    let place = 1 - group.leader();
    let all = dir.path().join("all.sock");
    let read = dir.path().join("read.sock");
    let start = || {
        let sockets =
            format!("--docker-socket {} --docker-socket {},scope=read", all.display(), read.display());
        let _ = std::fs::remove_dir_all(dir.path().join("n1/data/identity"));
        let agent = Node::new(&group, &hosts[place], "n1")
            .via(group.address(place))
            .with_flags(&words(&sockets))
            .start();
        group.wait_for_nodes(1);
        agent
    };
    let agent = start();
    let docker = client(&all);
    let reader = client(&read);

    let grant = "user create docker-n1 --role operator --docker-socket n1";
    docker.refuses("service ls", &format!("ctl {grant}"));
    docker.refuses("network create -d overlay wide", grant);
    assert_eq!(crate::beside::http::ask(&all, "GET", "/nodes", "").status, 503);
    assert!(docker.line("info").contains("Is Manager: false"));
    docker.line("network create own");
    docker.line("network rm own");

    ctl(grant);
    docker.line(&format!("{CREATE} --name web roadstead/hello"));
    assert!(ctl("audit ls").lines().any(|line| line.contains("docker-n1") && line.contains("service web")));
    docker
        .refuses(&format!("{CREATE} --mount type=bind,src=/,dst=/h roadstead/hello"), "may not use mount=/");
    docker.refuses("node rm --force n1", "must be demoted");
    docker.refuses("swarm join-token --rotate worker", "needs the role admin");
    assert_eq!(docker.line("swarm join-token --quiet manager"), "");
    let value = dir.path().join("value");
    std::fs::write(&value, "hidden").expect("the test's directory is writable");
    docker.line(&format!("config create page {}", value.display()));
    let data =
        |docker: &crate::Docker| docker.json(&["config", "inspect", "page"])[0]["Spec"]["Data"].clone();
    assert_eq!(data(&docker), "aGlkZGVu");
    assert!(data(&reader).is_null());
    assert_eq!(reader.line("service ls --format {{.Name}}"), "web");
    reader.refuses("service rm web", "read-only");

    ctl("user role docker-n1 operator --service web*");
    docker.refuses(&format!("{CREATE} --name db roadstead/hello"), "may not change service db");
    let twice = programs::said(&group.try_ctl(&words("user create other --docker-socket n1")));
    assert!(twice.contains("already granted to user docker-n1"), "{twice}");
    ctl("user create everywhere --docker-socket *");
    docker.line("service scale -d web=0");

    // Another node under the same name has only what all nodes have.
    drop(agent);
    ctl("cluster update --lost-after 3s");
    // The last manager can be removed only while it is down.
    group.wait_for_nodes(0);
    ctl("node rm --force n1");
    let _agent = start();
    assert_eq!(docker.line("node ls --format {{.Hostname}}"), "n1");
    docker.refuses("service rm web", "user everywhere is viewer");
    assert!(data(&docker).is_null());
    ctl("user docker-socket everywhere");
    docker.refuses("service ls", "ctl user docker-socket docker-n1 n1");
    an_admin_removes_a_node(&group, &docker, &lan.host("swc"));
}

fn an_admin_removes_a_node(group: &Controllers<'_>, docker: &crate::Docker, host: &Host) {
    group.ctl(&words("user create root --role operator --docker-socket n1"));
    let _other = Node::new(group, host, "n2").start();
    group.wait_for_nodes(2);
    docker.refuses("node rm --force n2", "needs the role admin");
    group.ctl(&words("user role root admin"));
    assert_eq!(docker.line("node rm --force n2"), "n2");
    assert_eq!(docker.line("node ls --format {{.Hostname}}"), "n1");
}
