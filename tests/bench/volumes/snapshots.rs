//! What snapshots cost: the wait of a write during a backup, the bytes that the update of a copy reads, and a clone.

use std::time::Instant;

use itest::disk::Disk;
use itest::host::Host;
use itest::node::Node;
use itest::{processes, wait};

use super::{IMAGE, PACE, Site, TIMEOUT};

/// pgbench's scales for about 1 GB and 10 GB.
const SCALES: [u32; 2] = [68, 680];
/// The bytes of WAL and of pages that the server has written since it began.
const WRITTEN: &str = "select pg_current_wal_lsn() - '0/0' + 8192 * (buffers_checkpoint + buffers_clean + buffers_backend) \
                       from pg_stat_bgwriter";

impl Site<'_> {
    pub(super) fn print_backups(&self) {
        let keys = self.dev.root().join("keys");
        std::fs::write(&keys, "RESTIC_PASSWORD=sesame\n").expect("/tmp is writable");
        self.ctl(&format!("secret create keys {}", keys.display()));
        println!("\nPostgreSQL on XFS, under a write every {PACE:?}: the longest time without one");

        for scale in SCALES {
            let name = format!("db{scale}");
            let store = self.dev.root().join("store");
            let options = format!(
                "--opt backup-to={} --opt backup-secret=keys --opt backup-every=365d",
                store.display()
            );
            let size = 2 + scale / 40;
            let node = self.nodes().into_iter().find(|node| node != "two").expect("there are two");
            self.ctl(&format!(
                "volume create --node {node} --driver cluster --opt size={size}g {options} {name}"
            ));
            self.create_database(&name, &format!("source={name}"), scale);
            self.ctl(&format!("service update --publish-add 5432:5432 {name}"));

            let pause = self.pause(scale, || drop(self.ctl(&format!("volume backup {name}"))));
            println!("{:>2} GB   during a backup   {pause:.0?}", scale / SCALES[0]);
            if scale == SCALES[1] {
                self.print_copy(&name, size);
            }
            self.remove_database(&name);
            self.ctl("volume purge --all --force");
        }
    }

    fn sql(&self, service: &str, query: &str) -> String {
        self.dev.ctl(&["exec", &format!("{service}.1"), "psql", "-U", "postgres", "-Atc", query])
    }

    fn print_copy(&self, name: &str, size: u32) {
        let mount = format!(
            "source={name},target=/var/lib/postgresql/data,volume-driver=cluster,volume-opt=size={size}g,volume-opt=copies=1"
        );
        self.ctl(&format!("service update --constraint-rm node.hostname!=two --mount-add {mount} {name}"));
        let settle = || {
            self.sql(name, "checkpoint");
            let began = Instant::now();
            wait::until("the copy is updated", TIMEOUT, || {
                let elapsed = began.elapsed().as_millis();
                let volumes = self.dev.json(&["volume", "ls", "--cluster"]);
                let row = volumes.as_array().into_iter().flatten().find(|row| row["name"] == name);
                let age = row.and_then(|row| row["cluster"]["copies"][0]["age_ms"].as_u64());
                if age.is_some_and(|age| u128::from(age) < elapsed) {
                    Ok(())
                } else {
                    Err(volumes.to_string())
                }
            });
            let written: f64 = self.sql(name, WRITTEN).trim().parse().expect("it is a number");
            [written, self.bytes_read_by_agents()]
        };

        self.pgbench(name, 1, 1);
        let before = settle();
        self.pgbench(name, 4, 10);
        let after = settle();

        let [changed, read] = [0, 1].map(|index| (after[index] - before[index]) / 1e6);
        println!(
            "10 GB   a copy's update reads {read:.0} MB for {changed:.0} MB that were written   {:.1}x",
            read / changed
        );
    }

    fn bytes_read_by_agents(&self) -> f64 {
        let mut bytes = 0.0;
        for (pid, line) in processes::processes_of(self.dev.root()) {
            if line.first().is_some_and(|program| program.ends_with("agent")) {
                let counters = std::fs::read_to_string(format!("/proc/{pid}/io")).unwrap_or_default();
                let read =
                    counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse::<f64>().ok());
                bytes += read.unwrap_or_default();
            }
        }
        bytes
    }

    /// On a third node, whose disk has reflinks.
    pub(super) fn print_clone(&self, host: &Host) {
        let node = Node::new(&self.dev, host, "three");
        let _disk = Disk::make_xfs(&self.dev.root().join("three.xfs"), &node.data(), 14 << 10);
        let mut node = node.start();
        self.dev.wait_for_nodes(3);

        self.ctl("volume create --node three --driver cluster large");
        let image = self.ctl(&format!("image distribute --node two {IMAGE}"));
        let fill = "for n in $(seq 10); do head -c 1G /dev/zero >/v/$n; done; sync -f /v";
        self.ctl(&format!(
            "service create --name holder --mount source=large,target=/v --init {} sleep 999",
            image.trim()
        ));
        self.dev.ctl(&["exec", "holder.1", "sh", "-ec", fill]);

        let began = Instant::now();
        self.ctl("volume clone large clone");
        println!("\nthe clone of a directory with 10 GB on XFS, as for a preview   {:.2?}", began.elapsed());
        node.stop();
    }
}
