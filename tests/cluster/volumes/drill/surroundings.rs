//! What happens around the cluster: mounts that vanish, disks that fill, clocks that jump, and a job whose effect is seen from outside.

use std::net::TcpListener;
use std::path::PathBuf;

use super::faults::Fault;
use super::{DISK_MIB, Drill, NODES};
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

    /// The share with the cluster's backups is not mounted one night.
    pub(super) fn lose_backup_store(&mut self) {
        let store = PathBuf::from(self.store()).join("all");
        if self.ctl(&format!("backup enable {} --secret-file keys --keep 7d", store.display())).is_none() {
            return;
        }
        let said = self.ctl("backup create");
        self.note_backups(said);

        self.note(format!("# {} is an empty mount point", store.display()));
        let away = store.with_file_name("unmounted");
        std::fs::rename(&store, &away).expect("it has backups");
        std::fs::create_dir(&store).expect("/tmp is writable");
        assert!(self.ctl("backup create").is_none(), "a backup succeeds without its destination");
        std::fs::remove_dir(&store).expect("nothing was written below the mount point");

        self.note("# it is mounted again".to_owned());
        std::fs::rename(&away, &store).expect("it was moved away");
        let said = self.ctl("backup create");
        self.note_backups(said);
        self.is_settled = false;
    }

    /// A restore on a disk that is nearly full is refused, or keeps its promise that it can be undone.
    pub(super) fn restore_on_short_disk(&mut self) {
        let volume = self.any_volume();
        let row = self.row(&volume);
        let Some(node) = self.app.cluster.nodes.iter().position(|node| row["node"] == node.name) else {
            return;
        };
        let said = self.ctl(&format!("backup create --volume {volume}"));
        if said.is_none() {
            return;
        }
        self.note_backups(said);
        let backed_up = self.data(&volume).rows.clone();
        self.is_settled = false;
        self.settle();
        let current = self.data(&volume).rows.clone();

        // Each of these leaves more than the 2 % below which the trash gives way.
        let per_mille = *self.rng.pick(&[25, 40, 80]);
        self.note(format!("# the disk of n{node} has {per_mille} per mille left"));
        let trash_before = self.trash_keys();
        self.disks[node].leave((DISK_MIB << 20) / 1000 * per_mille);
        let is_restored = self.ctl(&format!("backup restore --yes --volume {volume}")).is_some();
        std::thread::sleep(std::time::Duration::from_secs(5));
        self.disks[node].free();

        let trash = self.trash_keys();
        assert!(trash_before.iter().all(|key| trash.contains(key)), "a restore has pushed out the trash");
        if is_restored {
            self.expect(&volume, backed_up);
            self.settle();
            assert!(self.ctl(&format!("volume undelete {volume}")).is_some(), "the restore cannot be undone");
            self.expect(&volume, current);
        }
    }

    fn trash_keys(&self) -> Vec<String> {
        self.list("volume trash").iter().map(|entry| itest::ctl::text(entry, "key")).collect()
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
