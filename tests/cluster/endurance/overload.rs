//! A node that has more to do than it can stays a member, and keeps answering.

use itest::burst::Burst;
use itest::host::Lan;

#[test]
fn a_burst_comes_up_and_goes_away_while_others_are_answered() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = ["n0", "n1"].map(|name| lan.host(name));
    let burst = Burst::start(&hosts, dir.path());
    let bystander = burst.bystander();
    burst.deploy(itest::suite::sized(20, 200), 1);

    let oom_score = |pid: u32| {
        let text = std::fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).unwrap();
        text.trim().parse::<i32>().unwrap()
    };
    let of_containers = burst.containers().into_iter().map(oom_score).min().unwrap();
    let of_daemons = burst.daemons().into_iter().map(oom_score).max().unwrap();
    assert!(of_containers > of_daemons && of_containers >= 0, "{of_containers} and {of_daemons}");

    burst.remove();
    bystander.finish();
    assert_eq!(burst.failures(), "");
}
