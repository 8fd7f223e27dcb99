//! `ctl dashboard` in Chromium. The scenarios are in `tests/browser`; this starts what they look at.

use std::path::Path;
use std::process::Command;

use itest::controllers::Controllers;
use itest::host::{Host, Lan};
use itest::node::Node;
use itest::solo::Solo;
use itest::{image, programs};
use serde_json::json;

use crate::scratch;

/// A scenario on a host that runs no containers: Chromium drops its requests whenever a network interface appears.
fn scenario(desk: &Host, root: &Path, script: &str) -> Command {
    programs::need("chromium", "chromium");
    programs::need("node", "nodejs");
    let tests = std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs the tests");
    let scripts = Path::new(&tests).join("browser");
    assert!(scripts.join("node_modules").exists(), "run tests/browser/install, and build again");
    std::fs::write(root.join("layer.tar"), image::busybox(&["sh"]).layer).unwrap();
    let mut command = desk.command("node");
    command.arg(scripts.join(script)).current_dir(root).env_remove("RUST_LOG");
    command.env("CTL", programs::ours("ctl")).env("ROADSTEAD_CONFIG", root.join("config.json"));
    command
}

/// Runs a scenario against three controllers and two nodes.
fn on_a_cluster(script: &str) {
    let root = scratch();
    let lan = Lan::new();
    let hosts = ["c0", "c1", "c2"].map(|name| lan.host(name));
    let desk = lan.host("desk");
    let mut group = Controllers::start(&hosts, root.path());
    group.kill(2, "TERM");
    group.restart_with(2, &["--dashboard", "team.test"]);
    group.wait_for_voters(hosts.len());
    let agents = [0, 1].map(|place| group.node(place));
    group.wait_for_nodes(agents.len());
    // A busy machine must not make tasks move.
    group.ctl(&["cluster", "update", "--lost-after", "120s"]);

    let status = scenario(&desk, root.path(), script)
        .env("CONTROLLER_PIDS", json!([0, 1, 2].map(|place| group.pid(place))).to_string())
        .env("AGENT_PIDS", json!(agents.each_ref().map(Node::pid)).to_string())
        .env("NODE_ADDRESSES", json!([0, 1].map(|place| hosts[place].address())).to_string())
        .env("DESK_ADDRESS", desk.address())
        .env("TEAM_ADDRESS", hosts[2].address())
        .status();
    assert!(status.unwrap().success());
}

#[test]
fn every_page_of_a_cluster_is_accessible_and_shows_markup_as_text() {
    on_a_cluster("pages.js");
}

#[test]
fn actions_follow_their_plans_and_roles_and_outlast_a_leader() {
    on_a_cluster("actions.js");
}

#[test]
fn a_backup_is_restored_and_the_files_and_the_trash_of_volumes_are_reached() {
    on_a_cluster("data.js");
}

#[test]
fn canaries_secrets_silences_and_failed_requests_need_no_command_line() {
    on_a_cluster("daily.js");
}

#[test]
fn one_variable_is_changed_and_deployed_and_a_stack_leads_with_its_live_commit() {
    on_a_cluster("variables.js");
}

#[test]
fn a_person_signs_on_restores_a_backup_and_is_thrown_out_with_their_user() {
    on_a_cluster("sign_on.js");
}

#[test]
fn a_single_engine_is_managed_by_its_user_and_by_no_other_origin() {
    let root = scratch();
    let host = Host::new("engine");
    let desk = Host::new("desk");
    let _agent = Solo::start(&host, root.path());
    let socket = root.path().join("data/run/agent.sock");
    assert!(
        scenario(&desk, root.path(), "engine.js").env("ROADSTEAD_AGENT", socket).status().unwrap().success()
    );
}
