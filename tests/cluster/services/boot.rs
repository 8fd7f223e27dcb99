//! A host that boots while no controller answers.

use itest::cluster::{Cluster, PowerCuts};
use itest::ctl::{text, words};
use itest::host::Lan;
use itest::wait;

use crate::SOON;

#[test]
fn a_host_resumes_its_tasks_without_a_controller_which_then_adopts_them() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let mut cluster = Cluster::builder(&hosts[1..], dir.path())
        .controllers(&hosts[..1])
        .registry()
        .lost_after("3s")
        .power_cuts(PowerCuts::KeepWrites)
        .start();
    let image = cluster.image();

    let mount = "src=data,dst=/d,volume-driver=cluster,volume-opt=size=256m";
    let create = format!("service create --name web --init --publish 8080:80 --mount {mount} {image} sh -c");
    cluster
        .ctl(&[words(&create), vec!["echo start >>/d/starts; busybox sync; exec httpd -f -h /d"]].concat());
    cluster.run(&format!("service create --name job --mode replicated-job --detach {image}"));
    cluster.wait_for_tasks("job", 1);
    let web = text(&cluster.running("web")[0], "id");
    wait::until_true("the agent has noted the task", || {
        std::fs::read_to_string(cluster.nodes[0].data().join("resumable-tasks"))
            .is_ok_and(|ids| ids.trim() == web)
    });

    cluster.nodes[0].power_off(&lan);
    let shown = cluster.wait_for_output("node ps n0", "node down");
    assert_eq!(shown.matches("node down").count(), 2, "{shown}");

    cluster.controllers.kill(0, "KILL");
    cluster.nodes[0].power_on(&lan);
    let url = format!("http://{}:8080/starts", hosts[1].address());
    let starts = wait::until("the published port answers", SOON, || cluster.curl(&url));
    assert_eq!(starts.lines().count(), 2);

    let node = cluster.nodes[0].client();
    assert_eq!(node.run("ps --quiet").lines().count(), 1, "the job waits");
    node.run(&format!("exec web.1.{web} busybox wget -qO- http://web/starts"));

    cluster.controllers.restart_and_wait(0);
    cluster.wait_for_nodes(1);
    wait::until_true("the job runs again", || node.run("ps --quiet").lines().count() == 2);
    assert_eq!(text(&cluster.running("web")[0], "id"), web);
    assert_eq!(cluster.curl(&url), Ok(starts));
}
