//! What happens around the cluster: mounts that vanish, clocks that jump, and a job whose effect is seen from outside.

use std::net::TcpListener;

use super::faults::Fault;
use super::{Drill, NODES};
use crate::volumes::mounts::{self, Disk};

/// Counts the runs of a job that is to run once: each connects to the drill.
pub(super) struct JobRuns {
    listener: TcpListener,
    count: usize,
}

impl Drill<'_, '_> {
    pub(super) fn run_job(&mut self) {
        let laptop = self.app.laptop.host;
        let listener =
            laptop.spawn(|| TcpListener::bind("0.0.0.0:0")).join().unwrap().expect("a port is free");
        listener.set_nonblocking(true).expect("it is a socket");
        let port = listener.local_addr().expect("it is bound").port();
        self.job = Some(JobRuns { listener, count: 0 });

        let command = format!("timeout 1 nc {} {port}; true", laptop.address());
        let service =
            format!("{{image: busybox, command: [sh, -c, '{command}'], deploy: {{mode: replicated-job}}}}");
        self.write("seed.yaml", &format!("services: {{job: {service}}}"));
        self.ctl("deploy --yes -p seed -f seed.yaml").expect("the job completes");
    }

    pub(super) fn expect_one_job_run(&mut self) {
        let job = self.job.as_mut().expect("the job runs when the drill is set up");
        while job.listener.accept().is_ok() {
            job.count += 1;
        }
        assert_eq!(job.count, 1, "the runs of a job that had completed");
    }

    /// A node reboots without the disk that a service writes to, and gets it later.
    pub(super) fn lose_mount(&mut self) {
        let node = self.rng.index(NODES);
        let stack = format!("media{}", self.script.len());
        let disk = Disk::new(self.app, node, &stack);
        let service = format!(
            "{{image: busybox, init: true, restart: always, command: [sh, -c, 'touch /data/started; exec sleep 9999'], \
             volumes: ['{}:/data'], deploy: {{placement: {{constraints: [node.hostname==n{node}]}}}}}}",
            disk.mount_point.display()
        );
        self.write("media.yaml", &format!("services: {{files: {service}}}"));

        if self.ctl(&format!("deploy --yes -p {stack} -f media.yaml")).is_some() {
            self.note(format!("# n{node} reboots, and {} is not mounted", disk.mount_point.display()));
            self.app.cluster.nodes[node].power_off(self.app.lan);
            self.app.cluster.nodes[node].power_on(self.app.lan);
            mounts::advice_for(self.app, &disk.mount_point);
            assert_eq!(disk.stray_files(), 0, "a task has started on the empty mount point");

            self.note("# it is mounted again".to_owned());
            disk.mount(self.app);
            self.app.laptop.wait_for_success(&format!("exec {stack}_files.1 test -d /data/db"));
        }
        self.ctl(&format!("stack rm {stack}"));
        self.is_settled = false;
    }

    /// A node's agent runs with a wrong clock until the next judgement.
    pub(super) fn set_clock(&mut self) {
        self.heal();
        let index = self.any_holder();
        let offset = *self.rng.pick(&["+20h", "+400d", "-5h"]);
        self.note(format!("# the clock of n{index} is off by {offset}"));

        let node = &mut self.app.cluster.nodes[index];
        node.kill_agent();
        node.start_agent_with_clock(offset);
        self.fault = Some(Fault::WrongClock(index));
    }
}
