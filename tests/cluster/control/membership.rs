//! Controllers join, lose their vote, leave, and are known by numbers that nobody has again.

use itest::controllers::Controllers;
use itest::host::Lan;
use itest::{programs, wait};

use crate::SOON;

#[test]
fn a_controller_is_demoted_promoted_removed_and_replaced() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let mut group = Controllers::start(&hosts, dir.path());
    let leader = group.leader();
    let second = (leader + 1) % 3;
    // With one of three away, neither of the others can be spared.
    group.kill(second, "KILL");
    wait::until("its silence is noticed", SOON, || {
        let list = group.list()?;
        let silent = list.iter().any(|one| one["name"] == format!("c{second}") && one["reachable"] == false);
        if silent { Ok(()) } else { Err(format!("{list:?}")) }
    });
    let refused = group.try_ctl(&["controller", "rm", &format!("c{leader}")]);
    assert!(programs::said(&refused).contains("would lose its quorum"), "{}", programs::said(&refused));
    group.restart(second);
    group.wait_for_voters(3);
    // The leader itself: it hands over first.
    let leader = group.leader();
    let name = format!("c{leader}");
    group.ctl(&["controller", "demote", &name]);
    wait::until("it has no vote", SOON, || {
        let list = group.list()?;
        let is = list.iter().any(|one| one["name"] == *name && one["status"] == "learner");
        if is { Ok(()) } else { Err(format!("{list:?}")) }
    });
    group.ctl(&["controller", "promote", &name]);
    group.wait_for_voters(3);
    group.ctl(&["controller", "rm", &name]);
    assert_eq!(group.wait_for_end(leader), Some(8), "it learns that it was removed");
    group.wait_for_voters(2);
    // With its old directory it is refused; as a new one it is welcome, and has a new number.
    group.restart(leader);
    assert_eq!(group.wait_for_end(leader), Some(8));
    std::fs::remove_dir_all(group.data(leader)).expect("it was a data directory");
    group.join(leader);
    group.wait_for_voters(3);
    let list = group.list().expect("the cluster answers");
    assert!(list.iter().any(|one| one["number"] == 4), "{list:?}");
}
