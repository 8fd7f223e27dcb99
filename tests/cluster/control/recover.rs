//! The majority is lost for good, or everything is: the cluster goes on from one log, or from a backup.

use itest::controllers::Controllers;
use itest::host::{Host, Lan};
use itest::programs;

use super::create;

fn controller(host: &Host, arguments: &[&str]) -> (bool, String) {
    let output = programs::output(host.command(programs::ours("controller")).args(arguments));
    (output.status.success(), programs::said(&output))
}

#[test]
fn one_of_three_goes_on_and_refuses_the_others() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let mut group = Controllers::start(&hosts, dir.path());
    group.ctl(&create("kept"));
    let data = group.data(0).display().to_string();
    let slip = format!("{data}x");
    let (done, said) = controller(&hosts[0], &["recover", "--data-dir", &slip]);
    assert!(
        !done && said.contains("contains no cluster state") && !std::path::Path::new(&slip).exists(),
        "{said}"
    );
    group.kill(0, "KILL");
    let (done, said) = controller(&hosts[0], &["recover", "--data-dir", &data]);
    assert!(!done && (said.contains("has a quorum") || said.contains("has a longer log")), "{said}");
    group.kill(1, "KILL");
    group.kill(2, "KILL");
    let (done, said) = controller(&hosts[0], &["recover", "--data-dir", &data]);
    assert!(done && said.contains("now controller 4"), "{said}");
    group.restart(0);
    group.wait_for_voters(1);
    group.ctl(&["service", "inspect", "kept"]);
    // Together the others would be a majority of what was.
    group.restart(1);
    group.restart(2);
    assert_eq!((group.wait_for_end(1), group.wait_for_end(2)), (Some(8), Some(8)));
    std::fs::remove_dir_all(group.data(1)).expect("it was a data directory");
    group.join(1);
    group.wait_for_voters(2);
}

#[test]
fn a_backup_is_a_cluster_for_who_has_the_passphrase() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(1);
    let mut group = Controllers::start(&hosts, dir.path());
    group.ctl(&create("kept"));
    let file = |name: &str| dir.path().join(name).display().to_string();
    std::fs::write(file("right"), "correct horse\n").expect("the test's directory is writable");
    std::fs::write(file("wrong"), "battery staple\n").expect("the test's directory is writable");
    group.ctl(&["cluster", "backup", &file("backup"), "--passphrase-file", &file("right")]);
    group.kill(0, "KILL");
    let data = group.data(0).display().to_string();
    let restore = |passphrase: &str| {
        let passphrase = file(passphrase);
        controller(
            &hosts[0],
            &["restore", &file("backup"), "--passphrase-file", &passphrase, "--data-dir", &data],
        )
    };
    let (done, said) = restore("right");
    assert!(!done && said.contains("holds a cluster already"), "{said}");
    std::fs::remove_dir_all(&data).expect("it was a data directory");
    let (done, said) = restore("wrong");
    assert!(!done && said.contains("the passphrase is wrong"), "{said}");
    let (done, said) = restore("right");
    assert!(done, "{said}");
    group.restart(0);
    group.wait_for_voters(1);
    group.ctl(&["service", "inspect", "kept"]);
}

/// Its log may end between the removal of the other and the change of Raft's group.
#[test]
fn the_last_of_two_can_be_recovered() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let mut group = Controllers::start(&hosts, dir.path());
    group.ctl(&create("kept"));
    group.ctl(&["controller", "rm", "c1"]);
    group.wait_for_end(1);
    group.kill(0, "KILL");
    let (done, said) =
        controller(&hosts[0], &["recover", "--data-dir", &group.data(0).display().to_string()]);
    assert!(done, "{said}");
    group.restart(0);
    group.wait_for_voters(1);
    group.ctl(&["service", "inspect", "kept"]);
}
