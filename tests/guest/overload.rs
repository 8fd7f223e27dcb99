//! Containers that use up the whole machine, which only a guest can afford.

use std::time::Duration;

use itest::burst::Burst;
use itest::host::Lan;
use itest::wait;

const TIMEOUT: Duration = Duration::from_secs(900);

#[test]
fn a_node_stays_a_member_while_its_containers_use_all_cores_and_all_memory() {
    let _alone = crate::MACHINE.write();
    crate::require_guest();
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("n0")];
    let burst = Burst::start(&hosts, dir.path());
    let oom_score = |pid: u32| std::fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).unwrap();
    assert_eq!(burst.containers().into_iter().map(oom_score).collect::<String>(), "0\n");

    let bystander = burst.bystander();
    // Together they want twice the guest's memory, and each then computes for ever.
    burst.run_script(16, "exec /bin/busybox dd if=/dev/zero of=/dev/null bs=512M");
    wait::until("the kernel has killed some of them", TIMEOUT, || {
        std::thread::sleep(Duration::from_secs(2));
        let failures = burst.failures();
        if failures.contains("load") { Ok(()) } else { Err(failures) }
    });
    // Several heartbeat timeouts.
    std::thread::sleep(Duration::from_secs(30));
    println!("{:?}", bystander.finish());

    let failures = burst.failures();
    assert!(failures.lines().all(|line| line.contains("load")), "{failures}");
    assert_eq!(burst.daemons().into_iter().map(oom_score).collect::<String>(), "-900\n-999\n");
}
