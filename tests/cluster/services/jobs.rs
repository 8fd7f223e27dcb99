//! Tasks that end.

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::programs;

#[test]
fn a_job_is_done_once_everywhere_and_again_when_asked() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    let ctl = |line: &[&str]| cluster.ctl(line);
    let create = ["service", "create", "--name", "sum", "--mode", "replicated-job", "--replicas", "5"];
    ctl(&[&create[..], &["--max-concurrent", "2", &image, "echo", "done"]].concat());
    assert_eq!(ctl(&["service", "logs", "sum"]).matches("done").count(), 5);
    ctl(&["service", "update", "--force", "sum"]);
    let ended = cluster.json(&["service", "inspect", "sum"]);
    assert_eq!((&ended["completed"], &ended["running"]), (&5.into(), &0.into()), "{ended}");

    ctl(&["service", "create", "--name", "each", "--mode", "global-job", &image, "true"]);
    let create =
        ["service", "create", "--name", "never", "--mode", "replicated-job", "--restart-max-attempts", "1"];
    let failed = cluster.try_ctl(&[&create[..], &[&image, "false"]].concat());
    assert!(programs::said(&failed).contains("code 1"), "{failed:?}");
    ctl(&["service", "rm", "sum", "each"]);
}

#[test]
fn a_job_with_a_schedule_waits_for_it_and_runs_when_forced() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(1);
    let cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    let ctl = |line: &[&str]| cluster.ctl(line);
    let create = ["service", "create", "--name", "yearly", "--mode", "replicated-job", "--schedule"];
    let refused = cluster.try_ctl(&[&create[..], &["at night", &image, "true"]].concat());
    assert!(programs::said(&refused).contains("0 3 * * *"), "{refused:?}");

    ctl(&[&create[..], &["@yearly", &image, "echo", "done"]].concat());
    let inspect = || cluster.json(&["service", "inspect", "yearly"]);
    let waits = inspect();
    assert_eq!(waits["completed"], 0, "{waits}");
    assert!(waits["next_run"].as_str().is_some_and(|time| time.contains("-01-01T00:00:00")), "{waits}");
    ctl(&["service", "update", "--force", "yearly"]);
    assert_eq!(inspect()["completed"], 1);
    assert_eq!(ctl(&["service", "logs", "yearly"]).matches("done").count(), 1);
    ctl(&["service", "rm", "yearly"]);
}
