//! A cluster of three is made, every one of them answers every call, and it is the same after all of them restarted.

use itest::controllers::Controllers;
use itest::host::Lan;
use itest::programs;

use super::create;

#[test]
fn three_controllers_are_one_cluster_and_any_of_them_answers() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let mut group = Controllers::start(&hosts, dir.path());
    group.ctl(&create("one"));
    // A context that knows one of them only, whoever leads.
    let config = std::fs::read_to_string(dir.path().join("config.json")).expect("the harness wrote it");
    let mut config: serde_json::Value = serde_json::from_str(&config).expect("JSON");
    for place in 0..3 {
        config["contexts"]["test"]["controllers"] = serde_json::json!([group.address(place)]);
        let file = dir.path().join("single.json");
        std::fs::write(&file, config.to_string()).expect("the test's directory is writable");
        let mut ctl = itest::ctl::ctl(&hosts[0], dir.path(), &create(&format!("at{place}")));
        programs::succeed(ctl.env("ROADSTEAD_CONFIG", &file));
        let mut ctl = itest::ctl::ctl(&hosts[0], dir.path(), &["controller", "ls", "--stale"]);
        assert!(programs::succeed(ctl.env("ROADSTEAD_CONFIG", &file)).contains("c2"));
    }
    for place in 0..3 {
        group.kill(place, "TERM");
    }
    for place in 0..3 {
        group.restart(place);
    }
    group.wait_for_voters(3);
    for service in ["one", "at0", "at1", "at2"] {
        group.ctl(&["service", "inspect", service]);
    }
}

#[test]
fn a_directory_that_has_a_cluster_founds_no_other() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(1);
    let mut group = Controllers::start(&hosts, dir.path());
    group.kill(0, "TERM");
    let mut again = hosts[0].command(programs::ours("controller"));
    let output = programs::output(again.args(["init", "--data-dir"]).arg(group.data(0)));
    assert!(programs::said(&output).contains("holds a cluster already"), "{}", programs::said(&output));
}
