//! The parent's side of a creation: run the plan around one clone, and undo all of it when anything fails.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Instant;

use super::clone::{Cloned, Unfinished};
use super::init::{self, Prepared};
use super::report::{Ends, Report, hear, silent};
use super::visit::Visit;
use super::{CreateError, Gate, Spawned, Staging, failed};
use crate::cgroup::Cgroup;
use crate::channel::message::ToInit;
use crate::channel::{self, KeeperEnd};
use crate::container::ContainerSpec;
use crate::execute::Timings;
use crate::execute::host::Host;
use crate::execute::init::Init;
use crate::hook::HookState;
use crate::plan::{Plan, plan};

/// What a container gets beside its plan.
#[derive(Debug, Default)]
pub(crate) struct Given<'a> {
    /// Its network namespace.
    pub network: Option<BorrowedFd<'a>>,
    /// The mounts that its specification names by number.
    pub mounts: Vec<OwnedFd>,
    /// A listening socket at which it waits for its start, if its parent does not stay.
    pub gate: Option<OwnedFd>,
    /// What the hooks of a bundle are told.
    pub hook_state: Option<HookState>,
}

/// A container's first process, going through its steps. Dropped, it is killed and reaped.
#[derive(Debug)]
pub(crate) struct Making<'a> {
    pub pid: i32,
    pub process: Unfinished,
    pub channel: KeeperEnd,
    pub host: Host<'a>,
}

/// Does everything up to the child's own steps, and lets it begin them.
pub(crate) fn begin<'a>(
    plan: &Plan,
    given: Given<'_>,
    cgroup: &'a Cgroup,
    staging: &'a Staging,
    timings: &mut Timings,
) -> Result<Making<'a>, CreateError> {
    let prepared = Prepared::new(&plan.process, staging)?;
    let mut host = Host::new(cgroup, &staging.layers, plan.slots, crate::process::users::with_maps);
    host.given = given.mounts.into_iter().map(Some).collect();
    let (channel, init_end) =
        channel::pair().map_err(|error| failed("open-channel", "the container", error))?;

    // What the child is to inherit is opened in its namespaces, where the clone happens too.
    let mut visit = Visit::begin(&plan.namespaces, given.network)?;
    host.run(&plan.before, timings)?;
    let since = Instant::now();
    // From another view of the cgroups, the container's own may be out of sight.
    let into = plan.namespaces.joined.cgroup.is_none().then_some(cgroup);
    let (cloned, in_v2_cgroup) = visit
        .spawn(plan.namespaces.clone_flags(), into)
        .map_err(|error| failed("clone", plan.namespaces.to_string(), error))?;
    let Cloned::Parent { pid, pidfd } = cloned else {
        init::run(|| {
            drop(channel);
            visit.stay();
            let Ok(Some((ToInit::Prepared, root))) = init_end.receive() else { return };
            let Some(root) = root.into_iter().next() else { return };
            let mut timings = Timings::default();
            timings.add("wait-for-keeper", since);
            let mut init = Init::new(host, root, init_end);
            (init.gate, init.oci_state) = (given.gate, given.hook_state);
            prepared.go(init, timings)
        })
    };
    let process = Unfinished::new(pidfd);
    drop(init_end);
    visit.leave().map_err(|error| failed("leave-namespaces", "the container", error))?;
    timings.add("clone", since);

    host.set_child(pid, in_v2_cgroup).map_err(|error| failed("find-child", format!("/proc/{pid}"), error))?;
    host.run(&plan.process.after, timings)?;
    let root = host.root.as_ref().map(AsFd::as_fd);
    channel
        .send(&ToInit::Prepared, root.as_slice())
        .map_err(|error| failed("hand-over", "the root filesystem", error))?;
    Ok(Making { pid, process, channel, host })
}

/// A container of the keeper.
pub(super) fn create(
    spec: &ContainerSpec,
    network: Option<BorrowedFd<'_>>,
    mounts: Vec<OwnedFd>,
    staging: &Staging,
) -> Result<Spawned, CreateError> {
    let mut timings = Timings::default();
    let since = Instant::now();
    let plan = plan(spec, staging.facts(network.is_some()))?;
    timings.add("plan", since);
    let cgroup = staging.cgroup(&plan.cgroup)?;
    // Dropped after the child, because a cgroup with a process in it stays.
    let mut undo = Undo(Some(cgroup.clone()));
    let mut making =
        begin(&plan, Given { network, mounts, ..Given::default() }, &cgroup, staging, &mut timings)?;

    let since = Instant::now();
    let program = plan.process.program.name().to_owned();
    let mut ends = Ends::default();
    let steps = loop {
        match hear(&making.channel, &program)? {
            Report::Streams(made) => ends = made,
            Report::Ready(steps) => break Some(steps),
            Report::Hooks => break None,
            Report::Mounted | Report::Closed => return Err(silent(&spec.id)),
        }
    };
    timings.add("wait-for-child", since);
    let after_hooks = match steps {
        Some(steps) => {
            timings.extend(steps);
            making.host.run(&plan.process.at_gate, &mut timings)?;
            None
        }
        None => Some(plan.process.at_gate),
    };

    let Making { pid, process, channel, .. } = making;
    let pidfd = process.finish().map_err(|error| failed("clone", &spec.id, error))?;
    undo.0 = None;
    let Ends { stdin, stdout, stderr, terminal } = ends;
    let gate = Gate { channel, program, after_hooks };
    let cgroup = cgroup.clone();
    let namespaces = plan.namespaces;
    let timings = timings.into_inner();
    Ok(Spawned { pid, pidfd, stdin, stdout, stderr, terminal, gate, cgroup, namespaces, timings })
}

/// Removes the cgroup of a creation that failed.
struct Undo(Option<Cgroup>);

impl Drop for Undo {
    fn drop(&mut self) {
        if let Some(cgroup) = self.0.take() {
            // The error to report is the one that led here; what stays behind is found by its name later.
            let _ = cgroup.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::sync::Arc;

    use rustix::process::{WaitId, WaitIdOptions};

    use super::*;
    use crate::cgroup::Layout;
    use crate::container::{LogPolicy, Rootfs, SeccompPolicy};
    use crate::defaults;

    /// Most hosts where this runs have version 1 hierarchies that hold the controllers; the version 2 one beside
    /// them still takes processes, namespaces and device programs.
    #[test]
    fn on_version_2_alone_a_container_is_cloned_into_its_cgroup_and_kept_from_devices() {
        assert!(rustix::process::geteuid().is_root(), "this test makes a container and must run as root");
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).expect("a mount namespace");
        let private =
            rustix::mount::MountPropagationFlags::PRIVATE | rustix::mount::MountPropagationFlags::REC;
        rustix::mount::mount_change("/", private).expect("private mounts");
        let scratch = tempfile::Builder::new().prefix("runtime-").tempdir_in("/tmp").expect("a directory");
        let mut staging = Staging::open(&scratch.path().join("staging")).expect("a staging directory");
        let layout = Layout::detect().expect("cgroups").without_v1();
        assert!(layout.v2().is_some(), "this test needs a mounted cgroup2");
        staging.layout = Arc::new(layout);

        let root = scratch.path().join("root");
        std::fs::create_dir_all(root.join("bin")).expect("a directory");
        std::fs::copy("/bin/busybox", root.join("bin/sh")).expect("busybox-static is installed");
        let script = "cat /proc/self/cgroup; ls -d /sys/fs/cgroup/cgroup.procs; mknod /mem c 1 1; \
                      head -c 1 /mem; head -c 1 /dev/zero | wc -c";
        let name = format!("/runtime-v2-{}", std::process::id());
        let mut oci = defaults::spec(None);
        if let Some(process) = oci.process_mut() {
            process.set_args(Some(vec!["/bin/sh".to_owned(), "-c".to_owned(), script.to_owned()]));
        }
        if let Some(linux) = oci.linux_mut() {
            linux.set_cgroups_path(Some(name.clone().into()));
            if let Some(resources) = linux.resources_mut() {
                // Its controller is where version 1 has it.
                resources.set_pids(None);
            }
        }
        let spec = ContainerSpec {
            id: "v2".to_owned(),
            oci,
            rootfs: Rootfs::Directory { path: root, read_only: false },
            state_dir: scratch.path().to_owned(),
            terminal: None,
            open_stdin: false,
            log: LogPolicy::default(),
            seccomp: SeccompPolicy::Default,
            init: false,
            throw_away: false,
            host_files: None,
            traceparent: None,
        };
        let Spawned { pidfd, stdout, stderr, gate, cgroup, .. } =
            create(&spec, None, Vec::new(), &staging).unwrap_or_else(|error| panic!("create: {error}"));
        gate.open().expect("it starts");
        let mut text = [String::new(), String::new()];
        for (end, text) in [stdout, stderr].into_iter().flatten().zip(&mut text) {
            std::fs::File::from(end).read_to_string(text).expect("output");
        }
        rustix::process::waitid(WaitId::PidFd(pidfd.as_fd()), WaitIdOptions::EXITED).expect("it ended");
        cgroup.remove().expect("removed");
        let [out, err] = text;
        assert!(out.contains("0::/\n") && out.contains("/sys/fs/cgroup/cgroup.procs\n1\n"), "{out}{err}");
        assert!(err.contains("/mem: Operation not permitted"), "{out}{err}");
    }
}
