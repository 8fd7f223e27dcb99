//! The plan of a further process in a running container: who it is and what its streams are. What it joins is
//! given: the namespaces of the container's first process. Pure.

use super::request::ProcessRequest;
use super::step::{HostStep, IdMaps, InitStep};
use super::{PlanError, ProcessPlan, identity, policy, process};
use crate::container::ExecSpec;

/// Plans a process that the engine asks the keeper for.
pub(crate) fn of_keeper(spec: &ExecSpec, maps: Option<&IdMaps>) -> Result<ProcessPlan, PlanError> {
    policy::check_exec(spec)?;
    plan(&ProcessRequest::of(spec), maps)
}

/// Plans any further process; `maps` are those of the container's user namespace, if it has one.
pub(crate) fn plan(request: &ProcessRequest<'_>, maps: Option<&IdMaps>) -> Result<ProcessPlan, PlanError> {
    let identity = identity::plan(request, maps)?;
    let mut host = vec![HostStep::EnterCgroup];
    host.extend(identity.host.clone());
    let mut init = vec![InitStep::NewSession];
    init.extend(maps.map(|_| InitStep::BecomeRoot(Vec::new())));
    init.extend(process::streams(request.streams, identity.owner, false));
    process::finish(request, identity, host, init)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::{SeccompPolicy, WindowSize};
    use crate::defaults::{self, IdRange};
    use crate::plan::{HostFacts, namespace};

    #[test]
    fn a_joining_process_is_confined_like_the_first_and_makes_nothing() {
        let oci = defaults::spec(Some(IdRange { base: 1 << 20, size: 65_536 }));
        let linux = oci.linux().clone().expect("linux");
        let facts = HostFacts { network_given: true, cgroup_v1: false };
        let namespaces = namespace::plan(&linux, facts).expect("namespaces");
        let mut process = oci.process().clone().expect("a process");
        process.set_args(Some(vec!["sh".to_owned()]));
        let size = WindowSize { rows: 24, columns: 80 };
        let spec = ExecSpec {
            id: "e1".to_owned(),
            process,
            terminal: Some(size),
            open_stdin: true,
            seccomp: SeccompPolicy::Default,
            profile: None,
            supervised: false,
        };
        let plan = of_keeper(&spec, namespaces.user.as_ref()).expect("a plan");
        expect_test::expect![[r#"
            host: enter-cgroup
            init: new-session
            init: become-root
            init: open-terminal 80x24 owner=0:0
            init: change-directory /
            init: limit-capabilities CHOWN,DAC_OVERRIDE,FOWNER,FSETID,KILL,SETGID,SETUID,SETPCAP,NET_BIND_SERVICE,NET_RAW,SYS_CHROOT,MKNOD,AUDIT_WRITE,SETFCAP
            init: set-user 0:0 groups [0] umask 0022
            init: set-capabilities CHOWN,DAC_OVERRIDE,FOWNER,FSETID,KILL,SETGID,SETUID,SETPCAP,NET_BIND_SERVICE,NET_RAW,SYS_CHROOT,MKNOD,AUDIT_WRITE,SETFCAP
            init: no-new-privileges
            init: close-descriptors
            init: load-seccomp
            host: set-rlimit nofile 65536:1048576
            exec: ["sh"]
        "#]]
        .assert_eq(&plan.to_string());
    }
}
