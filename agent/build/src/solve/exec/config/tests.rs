//! From a `RUN` and the build's flags to a container.

use super::*;
use crate::graph::Work;
use crate::graph::tests::{last_node, step};

fn exec(instructions: &str, options: &str) -> ExecOp {
    match &step(&last_node(&format!("FROM os\n{instructions}"), options)).work {
        Work::Exec(exec) => *exec.clone(),
        Work::Files(_) => panic!("not a RUN: {instructions}"),
    }
}

fn configured(instructions: &str, options: &str) -> ContainerConfig {
    container(&exec(instructions, options), &Options::from_list(options), Vec::new())
}

fn missing(run: &str, options: &str, allowed: &[&str]) -> Option<String> {
    let exec = exec(run, options);
    let allowed: Vec<_> = allowed.iter().map(ToString::to_string).collect();
    missing_entitlement(&exec, &Options::from_list(options), &devices(&exec.cdi_devices, &[]), &allowed)
}

#[test]
fn each_privilege_needs_its_own_entitlement() {
    let all = ["security.insecure", "network.host", "device=example.com/gpu=0"];
    let flags = ["--security=insecure", "--network=host", "--device=example.com/gpu=0,required"];
    for (flag, needed) in flags.into_iter().zip(all) {
        let run = format!("RUN {flag} make");
        let others: Vec<_> = all.into_iter().filter(|name| *name != needed).collect();
        assert_eq!(missing(&run, "", &others).as_deref(), Some(needed));
        assert_eq!(missing(&run, "", &[needed]), None);
    }
    assert_eq!(missing("RUN make", "", &[]), None);
}

#[test]
fn broader_flags_imply_an_entitlement() {
    assert_eq!(missing("RUN make", "force-network-mode=host", &[]), None);
    assert_eq!(missing("RUN --device=example.com/gpu=0,required make", "", &["device"]), None);
}

#[test]
fn a_device_is_named_in_full_by_its_kind_or_with_a_wildcard() {
    let known = ["a.com/gpu=0", "a.com/gpu=1", "a.com/gpus=0"].map(String::from);
    let resolve = |name: &str, optional| devices(&[CdiDevice { name: name.into(), optional }], &known);
    assert_eq!(resolve("a.com/gpu=1", false), ["a.com/gpu=1"]);
    assert_eq!(resolve("a.com/gpu", false), ["a.com/gpu=0"]);
    assert_eq!(resolve("a.com/gpu=*", false), ["a.com/gpu=0", "a.com/gpu=1"]);
    assert_eq!(resolve("b.com/tpu", false), ["b.com/tpu"]);
    assert!(resolve("b.com/tpu", true).is_empty());
}

#[test]
fn a_command_runs_unprivileged_as_the_user_in_the_workdir() {
    let config = configured("USER app\nWORKDIR /src\nRUN make", "");
    assert_eq!(config.command, ["/bin/sh", "-c", "make"]);
    assert_eq!([config.user, config.working_dir, config.hostname], ["app", "/src", "buildkitsandbox"]);
    assert!(!config.isolation.confinement.privileged);
    assert!(configured("RUN --security=insecure make", "").isolation.confinement.privileged);
}

#[test]
fn a_proxy_is_set_in_both_cases_and_env_comes_later() {
    let config = configured("ENV HTTP_PROXY=own\nRUN make", "build-arg:http_proxy=given");
    assert_eq!(config.env, ["http_proxy=given", "HTTP_PROXY=given", "PATH=/bin", "HTTP_PROXY=own"]);
}

#[test]
fn a_named_network_is_joined_unless_the_step_has_none() {
    assert_eq!(configured("RUN make", "force-network-mode=backend").networks[0].network, "backend");
    assert!(configured("RUN make", "force-network-mode=default").networks.is_empty());
    let isolated = configured("RUN --network=none make", "force-network-mode=backend");
    assert!(isolated.networks.is_empty());
    assert_eq!(isolated.isolation.namespaces.network, NetworkMode::None);
}

#[test]
fn hosts_and_ulimits_of_the_build_reach_the_container() {
    let isolation = configured("RUN make", "add-hosts=db=2001:db8::1,ulimit=nofile=1024").isolation;
    assert_eq!(Vec::from_iter(isolation.names.hosts), [("db".to_owned(), "2001:db8::1".to_owned())]);
    assert_eq!(isolation.resources.ulimits, [Ulimit { name: "nofile".into(), soft: 1024, hard: 1024 }]);
}
