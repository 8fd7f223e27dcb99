//! Programs of two versions in one cluster, as there are while it is upgraded. `tests/upgrade/run` builds the earlier
//! ones and names their folder in `ROADSTEAD_BEFORE`.

mod data;
mod recovery;
mod stacks;
mod volumes;

use std::path::PathBuf;

use controller_core::generation;
use itest::controllers::Controllers;
use itest::host::Lan;
use itest::node::Node;
use itest::programs;
use itest::wait::{self, SOON};

fn before() -> PathBuf {
    let folder = std::env::var_os("ROADSTEAD_BEFORE");
    folder
        .expect("ROADSTEAD_BEFORE names the folder of the earlier programs: use `make upgrade FROM=COMMIT`")
        .into()
}

/// The earlier controllers' generation of commands: where it is this one's, they know all that can be asked for.
fn generation_before() -> u32 {
    let text = std::env::var("ROADSTEAD_GENERATION_BEFORE").unwrap_or_default();
    text.parse().expect("ROADSTEAD_GENERATION_BEFORE is a number: use `make upgrade FROM=COMMIT`")
}

/// What people do, with `ctl` of both versions.
#[track_caller]
fn works(group: &Controllers<'_>, step: &str) {
    for (version, folder) in [("before", Some(before())), ("now", None)] {
        programs::take("ctl", folder.as_deref());
        eprintln!("{step}: ctl of {version}");
        let name = format!("{version}-{}", step.replace(' ', "-"));
        let config = format!("{name}-config");
        let file = group.data(0).join("admin/root.pem").display().to_string();
        group.ctl(&["config", "create", &config, &file]);
        group.ctl(&[
            "service",
            "create",
            "--name",
            &name,
            "--replicas",
            "2",
            "--config",
            &config,
            "--publish",
            "8080:80",
            "roadstead/hello",
        ]);
        let mut answers = std::collections::BTreeSet::new();
        wait::closely("both tasks answer on one node", SOON, || {
            answers.extend(
                group
                    .curl("127.0.0.1:8080")?
                    .lines()
                    .find(|line| line.starts_with("task "))
                    .map(str::to_owned),
            );
            if answers.len() == 2 { Ok(()) } else { Err(format!("{answers:?}")) }
        });
        group.ctl(&["service", "scale", &format!("{name}=3")]);
        group.ctl(&["service", "update", "--env-add", "A=1", "--update-parallelism", "0", &name]);
        assert_eq!(ids(group, &name).len(), 3);
        assert!(group.ctl(&["service", "logs", &name]).contains(&name), "its tasks say what they are");
        group.ctl(&["service", "rollback", &name]);
        group.ctl(&["service", "rm", &name]);
        group.ctl(&["config", "rm", &config]);
        group.ctl(&[
            "user",
            "create",
            "--role",
            "viewer",
            &name,
            "--out",
            &group.data(0).join(&name).display().to_string(),
        ]);
        group.ctl(&["user", "rm", &name]);
    }
}

fn ids(group: &Controllers<'_>, service: &str) -> Vec<String> {
    let mut ids: Vec<_> = group
        .try_running(service)
        .unwrap_or_else(|said| panic!("{said}"))
        .iter()
        .map(|task| task["id"].to_string())
        .collect();
    ids.sort();
    ids
}

/// What the earlier version does not know waits until all controllers are of this one. `place` is the one that is asked.
#[track_caller]
fn follow_tag(group: &Controllers<'_>, place: usize, expected: Result<(), &str>) {
    attempt(
        group,
        place,
        &["service", "update", "--update-canary", "1", "--follow-tag", "1h", "stays"],
        expected,
    );
}

#[track_caller]
fn replace_root(group: &Controllers<'_>, place: usize) {
    attempt(group, place, &["cluster", "rotate-root"], Ok(()));
}

/// Asks one controller, with the `ctl` of now.
#[track_caller]
fn attempt(group: &Controllers<'_>, place: usize, line: &[&str], expected: Result<(), &str>) {
    programs::take("ctl", None);
    group.ask_only(Some(place));
    let output = group.try_ctl(line);
    let said = programs::said(&output);
    eprintln!("{}: {said}", line.join(" "));
    group.ask_only(None);
    match expected {
        Ok(()) => assert!(output.status.success(), "{said}"),
        Err(words) => assert!(!output.status.success() && said.contains(words), "{said}"),
    }
}

/// Its containers go on meanwhile.
fn replace_agent(group: &Controllers<'_>, agents: &mut [Node<'_>], place: usize) {
    agents[place].kill_agent();
    agents[place].start_agent();
    group.wait_for_nodes(2);
}

/// Controllers first, then agents, but for one that comes before all others; with a leader of either version over followers of the other, and with containers
/// that never notice.
#[test]
fn a_cluster_works_at_every_step_of_an_upgrade_and_its_containers_stay() {
    let lan = Lan::new();
    let dir = itest::scratch();
    let hosts: Vec<_> = (0..3).map(|number| lan.host(&format!("u{number}"))).collect();
    let old = before();
    data::take_all(Some(&old));
    let mut group = Controllers::start(&hosts, dir.path());
    let mut agents: Vec<_> = (0..2).map(|place| group.node(place)).collect();
    group.wait_for_nodes(2);
    group.ctl(&["service", "create", "--name", "stays", "--replicas", "4", "roadstead/hello"]);
    let tasks = ids(&group, "stays");
    works(&group, "all as before");

    // Somebody begins at the wrong end.
    programs::take("agent", None);
    replace_agent(&group, &mut agents, 1);
    works(&group, "an agent before all controllers");

    let first = (group.leader() + 1) % 3;
    programs::take("controller", None);
    group.kill(first, "TERM");
    group.restart(first);
    group.wait_for_voters(3);
    works(&group, "one controller follows");

    programs::take("controller", Some(&old));
    wait::until("the new controller leads", SOON, || {
        let leader = group.leader();
        if leader == first {
            return Ok(());
        }
        group.kill(leader, "TERM");
        group.restart(leader);
        group.wait_for_voters(3);
        Err(format!("{leader} led"))
    });
    works(&group, "one controller leads");
    if generation_before() < generation::REGISTRY {
        follow_tag(&group, first, Err("an earlier version"));
    }
    if generation_before() < generation::PROTECTION {
        attempt(&group, first, &["backup", "disable"], Err("an earlier version"));
    }

    programs::take("controller", None);
    for place in (0..3).filter(|place| *place != first) {
        group.kill(place, "TERM");
        group.restart(place);
        group.wait_for_voters(3);
    }
    works(&group, "all controllers");
    follow_tag(&group, first, Ok(()));
    let autoscale = ["service", "update", "--autoscale", "min=4,max=8,cpu=70%", "stays"];
    if generation_before() < generation::STEERING {
        attempt(&group, first, &autoscale, Err("too old for autoscaling"));
    }

    if generation_before() < generation::REGISTRY {
        attempt(&group, first, &["registry", "enable", "registry.test"], Err("too old for the registry"));
    }

    programs::take("agent", None);
    for place in 0..2 {
        replace_agent(&group, &mut agents, place);
        works(&group, &format!("agent {place}"));
    }
    attempt(&group, first, &autoscale, Ok(()));
    if generation_before() < generation::UNDERLAY {
        group.wait_for_output("status", "traffic between nodes is not encrypted");
    }
    attempt(&group, first, &["cluster", "update", "--encrypt"], Ok(()));
    group.wait_for_output("node inspect n0", r#""encrypted": true"#);
    works(&group, "encrypted");
    let events = group.ctl(&["events", "--cluster", "--since", "1h"]);
    assert!(
        events.contains("service stays was created"),
        "what the earlier version did is history: {events}"
    );
    assert!(
        group.ctl(&["service", "logs", "--grep", ".", "stays"]).contains("stays.1"),
        "of its containers too"
    );
    replace_root(&group, first);
    wait::until("the administrator has a certificate of the new root", SOON, || {
        group.keep_admin();
        group.try_json(&["service", "ps", "stays"]).map(drop)
    });
    assert_eq!(ids(&group, "stays"), tasks, "no container was replaced");
    group.ctl(&["service", "rm", "stays"]);
}
