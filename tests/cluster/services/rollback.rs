//! The way back to an earlier revision, by itself and as asked.

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::programs;

#[test]
fn a_service_returns_to_what_it_ran() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(1);
    let cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    let ctl = |line: &[&str]| cluster.ctl(line);
    ctl(&[
        "service",
        "create",
        "--name",
        "web",
        "--update-monitor",
        "1s",
        "--stop-grace-period",
        "1s",
        "--env",
        "V=1",
        &image,
    ]);
    ctl(&["service", "update", "--env-add", "V=2", "web"]);
    let version = || ctl(&["exec", "web.1", "sh", "-c", "echo $V"]);
    assert_eq!(version(), "2\n");

    let plan = ctl(&["service", "plan", "--env-add", "V=3", "web"]);
    assert!(plan.contains("stops") && plan.contains("starts"), "{plan}");
    assert_eq!(version(), "2\n", "a plan does nothing");

    let failed = cluster.try_ctl(&["service", "update", "--args", "false", "web"]);
    assert!(programs::said(&failed).contains("rolled back: the task in slot 1 failed"), "{failed:?}");
    assert_eq!(version(), "2\n");

    let revisions = cluster.json(&["service", "revisions", "web"]);
    let numbers: Vec<u64> =
        revisions.as_array().into_iter().flatten().filter_map(|row| row["revision"].as_u64()).collect();
    assert_eq!(numbers, [2, 3, 1], "{revisions}");
    ctl(&["service", "rollback", "--to", "1", "web"]);
    assert_eq!(version(), "1\n");
    ctl(&["service", "rollback", "web"]);
    assert_eq!(version(), "2\n", "the one before");
    ctl(&["service", "rm", "web"]);
}
