//! `ctl status` finds real trouble, and each command that it suggests is one.

use itest::ctl::words;
use itest::dev::Dev;
use itest::host::Host;
use itest::wait::{self, SOON};
use itest::{programs, stand_ins};
use serde_json::Value;

use super::fixture::fields;
use crate::scratch;

#[test]
fn status_names_what_is_wrong_and_a_command_that_runs() {
    let host = Host::new("status");
    let dir = scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    stand_ins::provide(&dev, &[], "busybox");
    dev.ctl(&words("service create --name web roadstead/hello"));
    // The machine's own disk may be full.
    let findings = || -> Vec<Value> {
        let status: Value =
            serde_json::from_slice(&dev.try_ctl(&words("status --output json")).stdout).unwrap();
        status["findings"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|one| one["object_type"] != "node")
            .cloned()
            .collect()
    };
    assert_eq!(findings(), [""; 0]);

    dev.try_ctl(&words("service update --env PORT=none web"));
    for service in [
        "--name loop busybox false",
        "--name greedy --memory 16m busybox tail /dev/zero",
        "--name job --mode replicated-job --restart-condition none busybox false",
        "--name nowhere --constraint node.labels.a==b --route shop.test=80,tls=off,hold-timeout=0 roadstead/hello",
    ] {
        dev.ctl(&words(&format!("service create --detach {service}")));
    }
    std::fs::write(dir.path().join("password"), "RESTIC_PASSWORD=sesame").unwrap();
    dev.ctl(&["secret", "create", "key", &dir.path().join("password").display().to_string()]);
    let backups = format!("backup-to={}/password/below", dir.path().display());
    let volume = "volume create --driver cluster --opt size=256m --opt copies=1 --opt backup-secret=key";
    dev.ctl(&words(&format!("{volume} --opt backup-every=10s --opt {backups} data")));
    let expected = [
        "critical out-of-memory greedy",
        "critical crash-loop loop",
        "critical replicas nowhere",
        "critical http-errors shop.test",
        "warning deploy-failed web",
        "warning job-failed job",
        "warning volume-copy data",
        "warning backup data",
    ];
    let all = wait::until("everything is found", SOON, || {
        programs::output(
            host.command("curl").args(words("-sm5 --noproxy * -H Host:shop.test 127.0.0.1/[1-5]")),
        );
        let all = findings();
        let seen: Vec<String> = all.iter().map(|one| fields(one, "severity check object")).collect();
        if seen == expected { Ok(all) } else { Err(format!("{seen:#?}")) }
    });
    assert_eq!(dev.try_ctl(&["status"]).status.code(), Some(12));
    for finding in all {
        let command = fields(&finding, "command").replace("service update", "service update --detach");
        let output = dev.try_ctl(&words(&command)[1..]);
        let said = programs::said(&output);
        assert!(output.status.success() || said.contains("password/below"), "{command}: {said}");
    }

    // The higher limit is too low as well. A rollback changes the spec, which is a conflict for another update.
    wait::until("the advised update of greedy has ended", SOON, || {
        let update = dev.json(&words("service inspect greedy"))["update"].take();
        if update == "updating" { Err(update.to_string()) } else { Ok(()) }
    });
    dev.ctl(&words("service update --detach --label-add com.docker.stack.namespace=shop greedy"));
    wait::until("the advice for a stack is to change its file", SOON, || {
        let all: Vec<String> = findings().iter().map(|one| fields(one, "check command")).collect();
        let is_advised = all.iter().any(|one| one.starts_with("out-of-memory ctl deploy  # after raising"));
        if is_advised { Ok(()) } else { Err(format!("{all:#?}")) }
    });
    dev.ctl(&words("service rm web loop greedy job nowhere"));
    dev.ctl(&words("volume rm --force data"));
    assert_eq!(findings(), [""; 0]);
}
