//! A manager returns after the cluster has gone on without it.

use itest::ctl::text;
use itest::{programs, wait};

use super::site::{Server, Site, with_site};
use crate::volumes::TIMEOUT;

/// The managers `one` and `three`, and the worker `two` with the database.
fn start_with_two_managers<'h>(site: &mut Site<'h>) -> [Server<'h>; 3] {
    let [one, two] = site.start_cluster("two");
    let three = site.new_server("three");
    three.join(&one, "");
    one.run("node promote three");
    one.wait_for_output("status", "controllers 2/2");
    one.run("backup create");

    // The context that `ctl` finds by itself on a real manager.
    let root = three.agent.root();
    wait::until("the new manager has its context", TIMEOUT, || {
        std::fs::copy(root.join("data/run/ctl.json"), root.join("config.json"))
            .map_err(|error| error.to_string())
    });
    [one, two, three]
}

/// The command of the finding about a split, which is all that the status advises.
#[track_caller]
fn advice_for_split(manager: &Server<'_>) -> String {
    let command = text(&manager.wait_for_finding("split"), "command");
    let said = programs::said(&manager.try_ctl(&["status", "--all"]));
    assert!(!said.contains("ctl cluster init") && !said.contains("ctl node add"), "{said}");
    assert!(said.matches("ssh root@").count() <= 1, "{said}");
    command
}

#[test]
fn an_old_manager_that_returns_and_its_successor_name_each_other_until_it_has_left() {
    with_site(|site| {
        let [one, two] = site.start_cluster("two");
        let spare = site.new_server("spare");
        site.lan.plug(one.host, false);
        spare.agent.wait_for_success(&format!("cluster init --restore {}", site.destination()));

        site.lan.plug(one.host, true);
        let advice = text(&spare.wait_for_finding("recovery"), "command");
        assert_eq!(advice, format!("ssh root@{} ctl cluster leave --force", one.host.address()));
        wait::until("the old manager knows", TIMEOUT, || {
            let said = programs::said(&one.try_ctl(&["status"]));
            if said.contains(&format!("runs at {}", spare.host.address())) { Ok(()) } else { Err(said) }
        });

        one.agent.run("cluster leave --force");
        one.join(&spare, "");
        spare.wait_for_success("status");
        assert_ne!(two.containers(), "");
    });
}

#[test]
fn a_removed_manager_that_returns_after_a_restore_is_the_one_that_both_sides_ask_to_end() {
    with_site(|site| {
        let [one, two, three] = start_with_two_managers(site);
        site.lan.plug(three.host, false);
        site.lose(one, &two);
        site.restore(&two, "");
        two.run("node rm --force --yes one three");
        two.wait_for_success("status");
        let running = two.containers();

        site.lan.plug(three.host, true);
        let end_old = format!("ssh root@{} ctl cluster leave --force", three.host.address());
        assert_eq!(advice_for_split(&three), end_old);
        assert_eq!(text(&two.wait_for_finding("recovery"), "command"), end_old);

        // A user may have been quicker than the status.
        three.agent.run("cluster init --force-new-cluster");
        assert_eq!(advice_for_split(&three), end_old);

        three.agent.run("cluster leave --force");
        three.join(&two, "");
        two.wait_for_success("status");
        assert_eq!(two.containers(), running);
    });
}

#[test]
fn two_managers_that_have_both_gone_on_alone_name_each_other() {
    with_site(|site| {
        let [one, _two, three] = start_with_two_managers(site);
        site.lan.plug(three.host, false);
        for manager in [&one, &three] {
            manager.agent.run("cluster init --force-new-cluster");
        }

        site.lan.plug(three.host, true);
        for (manager, other) in [(&one, &three), (&three, &one)] {
            assert!(advice_for_split(manager).ends_with(other.host.address()));
        }

        three.agent.run("cluster leave --force");
        three.join(&one, "--replace three ");
        one.wait_for_success("status");
        one.expect_rows("monday");
    });
}
