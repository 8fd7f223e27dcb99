//! Volumes on two nodes: how long a move keeps PostgreSQL from taking writes, beside stopping it, `rsync` and starting it;
//! pgbench on each kind of volume, beside a directory of the host; and the memory of a move at ten times the files.
//! `ROADSTEAD_BENCH_VOLUMES` selects among `moves commits memory backups clones`.

mod snapshots;

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use itest::dev::Dev;
use itest::host::{Host, Lan};
use itest::node::Node;
use itest::{databases, processes, programs, wait};

use crate::measure::{self, Row};

const IMAGE: &str = "localhost/zoo/postgres:1";
/// pgbench's scale for 2 GB, and for its own runs.
const LARGE: u32 = 135;
const SMALL: u32 = 10;
const TURNS: usize = 3;
/// Between two writes of the light load.
const PACE: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_secs(600);

struct Site<'a> {
    dev: Dev<'a>,
    host: &'a Host,
}

pub(crate) fn print(dir: &Path) {
    programs::need("rsync", "rsync");
    std::fs::create_dir_all(dir).expect("/tmp is writable");
    let lan = Lan::new();
    let hosts = [lan.host("one"), lan.host("two")];
    let address = |host: &Host, port: u16| format!("{}:{port}", host.address());
    let controller = address(&hosts[0], 7443);
    let dev =
        Dev::start(&hosts[0], dir, &["--controller", &controller, "--agent", &address(&hosts[0], 7444)]);
    let mut second = Node::new(&dev, &hosts[1], "two").start();
    let site = Site { dev, host: &hosts[0] };
    site.dev.wait_for_nodes(2);
    let archive =
        programs::succeed(Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/zoo/build")).arg("postgres"));
    for name in site.nodes() {
        site.ctl(&format!("image load -q --node {name} -i {}", archive.trim()));
    }

    let chosen = std::env::var("ROADSTEAD_BENCH_VOLUMES").unwrap_or_default();
    for part in ["moves", "commits", "memory", "backups", "clones"] {
        match part {
            _ if !chosen.is_empty() && !chosen.contains(part) => {}
            "moves" => site.print_pauses(),
            "commits" => site.print_pgbench(),
            "memory" => site.print_memory(),
            "backups" => site.print_backups(),
            _ => site.print_clone(&lan.host("three")),
        }
    }
    second.stop();
}

impl Site<'_> {
    fn ctl(&self, line: &str) -> String {
        self.dev.ctl(&line.split(' ').collect::<Vec<_>>())
    }

    fn nodes(&self) -> Vec<String> {
        let all = self.dev.json(&["node", "ls"]);
        let ready = all.as_array().into_iter().flatten().filter(|node| node["status"] == "ready");
        ready.filter_map(|node| node["name"].as_str().map(str::to_owned)).collect()
    }

    /// Moves a volume to the node that does not have it.
    fn move_over(&self, name: &str) {
        let all = self.dev.json(&["volume", "ls", "--all-nodes"]);
        let row = all.as_array().into_iter().flatten().find(|row| row["name"] == name).expect("it is listed");
        let to = self.nodes().into_iter().find(|node| row["node"] != node.as_str()).expect("there are two");
        self.ctl(&format!("volume move {name} --to {to}"));
    }

    /// A PostgreSQL on the first node, with pgbench's tables.
    fn create_database(&self, name: &str, mount: &str, scale: u32) {
        self.ctl(&format!(
            "service create --name {name} --constraint node.hostname!=two --env POSTGRES_PASSWORD=sesame \
             --stop-grace-period 1m --mount {mount},target=/var/lib/postgresql/data {IMAGE}"
        ));
        let script = format!(
            "until pg_isready -qh 127.0.0.1; do sleep 0.2; done; echo 'local all all trust\nhost all all all trust' \
             >$PGDATA/pg_hba.conf; pgbench -U postgres -qis {scale} postgres; psql -U postgres -c checkpoint -c 'select pg_reload_conf()'"
        );
        let mut command = itest::ctl::ctl(
            self.host,
            self.dev.root(),
            &["exec", &format!("{name}.1"), "sh", "-ec", &script],
        );
        programs::succeed(&mut command);
    }

    fn remove_database(&self, name: &str) {
        self.ctl(&format!("service rm {name}"));
        wait::until("its volume is free", TIMEOUT, || {
            let removed = self.dev.try_ctl(&["volume", "rm", "--force", name]);
            removed.status.success().then_some(()).ok_or_else(|| programs::said(&removed))
        });
    }

    /// The longest time between two acknowledged writes while `work` is done, in a database of this scale.
    fn pause(&self, scale: u32, work: impl FnOnce()) -> Duration {
        let address: SocketAddr = format!("{}:5432", self.host.address()).parse().expect("an address");
        let is_done = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&is_done);
        let load = self.host.spawn(move || {
            let mut longest = Duration::ZERO;
            let mut last = Instant::now();
            for turn in 0_u64.. {
                let account = turn * 7_654_321 % (u64::from(scale) * 100_000) + 1;
                let query =
                    format!("update pgbench_accounts set abalance = abalance + 1 where aid = {account}");
                let is_last = seen.load(Ordering::Relaxed);
                if databases::postgres(address, &query).is_ok() {
                    longest = longest.max(std::mem::replace(&mut last, Instant::now()).elapsed());
                    if is_last {
                        break;
                    }
                }
                std::thread::sleep(PACE);
            }
            longest
        });
        std::thread::sleep(Duration::from_secs(2));
        work();
        is_done.store(true, Ordering::Relaxed);
        load.join().expect("it does not panic")
    }

    fn print_pauses(&self) {
        println!(
            "\nPostgreSQL with 2 GB of tables, under a write every {PACE:?}: the longest time without one"
        );
        let stopped = |work: &dyn Fn()| {
            self.pause(LARGE, || {
                self.ctl("service scale db=0");
                work();
                self.ctl("service scale db=1");
            })
        };
        let moves = |options: &str, before: &mut dyn FnMut()| {
            self.create_database("db", &format!("source=db,volume-driver=cluster{options}"), LARGE);
            self.ctl("service update --publish-add 5432:5432 --constraint-rm node.hostname!=two db");
            before();
            let pauses: Vec<Duration> =
                (0..TURNS).map(|_| self.pause(LARGE, || self.move_over("db"))).collect();
            self.remove_database("db");
            pauses
        };
        let mut restarts = Vec::new();
        let mut by_hand = Vec::new();
        let directory = moves("", &mut || {
            let copy = self.dev.root().join("copy");
            let data = self.dev.root().join("data/agent/volumes/all/db/data");
            let rsync = || {
                let script = r#"rsync -aHAXS --numeric-ids "$0" "$1" && sync -f "$1""#;
                programs::succeed(Command::new("sh").args(["-c", script]).arg(&data).arg(&copy));
            };
            for _ in 0..TURNS {
                restarts.push(stopped(&|| ()));
                by_hand.push(stopped(&rsync));
                std::fs::remove_dir_all(&copy).expect("rsync has made it");
            }
        });
        let image = moves(",volume-opt=size=8g", &mut || ());
        measure::head();
        for (what, ours) in
            [("a move with a size", image), ("a move of a directory", directory), ("a restart", restarts)]
        {
            measure::print(&Row {
                what: what.to_owned(),
                ours,
                peer: "stop, rsync, start",
                theirs: by_hand.clone(),
            });
        }
    }

    fn pgbench(&self, name: &str, clients: u32, seconds: u32) -> f64 {
        let said =
            self.ctl(&format!("exec {name}.1 pgbench -U postgres -n -T {seconds} -c {clients} postgres"));
        let rate = said.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next()?.parse().ok());
        rate.expect("pgbench says its rate")
    }

    fn print_pgbench(&self) {
        let folder = self.dev.root().join("plain");
        std::fs::create_dir(&folder).expect("/tmp is writable");
        let sized = |name: &str| format!("source={name},volume-driver=cluster,volume-opt=size=4g");
        let kinds = [
            ("plain", format!("type=bind,source={}", folder.display())),
            ("directory", "source=directory,volume-driver=cluster".to_owned()),
            ("xfs", sized("xfs")),
            ("btrfs", sized("btrfs")),
        ];
        kinds.iter().for_each(|(name, mount)| self.create_database(name, mount, SMALL));
        self.ctl("volume convert btrfs --filesystem btrfs");
        wait::until("the server is back", TIMEOUT, || {
            let ready = self.dev.try_ctl(&["exec", "btrfs.1", "pg_isready"]);
            if ready.status.success() { Ok(()) } else { Err(programs::said(&ready)) }
        });
        for name in ["xfs", "btrfs"] {
            self.ctl(&format!("volume snapshot {name}@bench"));
        }

        println!(
            "\npgbench, transactions per second; the middle of 7 turns, and its ratio to a directory of the host"
        );
        for clients in [1, 4] {
            let mut rates = [const { Vec::new() }; 4];
            for _ in 0..7 {
                for ((name, _), rates) in kinds.iter().zip(&mut rates) {
                    rates.push(self.pgbench(name, clients, 2));
                }
            }
            let middle = rates.map(|mut rates: Vec<f64>| {
                rates.sort_by(f64::total_cmp);
                rates[rates.len() / 2]
            });
            for ((name, _), rate) in kinds.iter().zip(middle) {
                println!("{clients} at a time   {name:<10} {rate:>7.0}   {:.2}x", rate / middle[0]);
            }
        }

        // One turn is as long as the time between two updates of the copy.
        self.create_database("copied", &format!("{},volume-opt=copies=1", sized("copied")), SMALL);
        let [plain, copied] = ["plain", "copied"].map(|name| self.pgbench(name, 4, 60));
        println!("4 at a time for a minute, with a copy   {copied:>7.0}   {:.2}x", copied / plain);

        kinds.iter().map(|(name, _)| *name).chain(["copied"]).for_each(|name| self.remove_database(name));
    }

    fn print_memory(&self) {
        println!("\nthe most private memory during a move, of both agents and of the programs that they run");
        for (kind, option) in [("directory", ""), ("sized", " --opt size=2g")] {
            for folders in [20, 200] {
                self.ctl(&format!("volume create --node two --driver cluster{option} files"));
                let script = format!(
                    "for d in $(seq {folders}); do mkdir /v/$d; cd /v/$d; seq 1000 | split -l 1 -a 3; done"
                );
                self.dev
                    .ctl(&["run", "--rm", "--node", "two", "-v", "files:/v", IMAGE, "sh", "-ec", &script]);
                let [agents, tools] = peak_memory(self.dev.root(), || self.move_over("files"));
                println!(
                    "{kind:<10} {folders:>4},000 files   agents {:>4} MiB   programs {:>4} MiB",
                    agents >> 10,
                    tools >> 10
                );
                self.ctl("volume rm files");
            }
        }
    }
}

/// In KiB: of the agents below `root`, and of rsync and btrfs.
fn peak_memory(root: &Path, work: impl FnOnce()) -> [u64; 2] {
    let private = |(pid, _): (u32, Vec<String>)| -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next()?.parse().ok())
    };
    let runs = |names: &'static [&str]| {
        move |(_, line): &(u32, Vec<String>)| {
            line.first().is_some_and(|first| names.iter().any(|name| first.ends_with(name)))
        }
    };
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let watch = scope.spawn(|| {
            let mut peak = [0, 0];
            while !is_done.load(Ordering::Relaxed) {
                let agents = processes::processes_of(root)
                    .into_iter()
                    .filter(runs(&["agent"]))
                    .filter_map(private)
                    .sum();
                let tools =
                    processes::processes().filter(runs(&["rsync", "btrfs"])).filter_map(private).sum();
                peak = [peak[0].max(agents), peak[1].max(tools)];
                std::thread::sleep(Duration::from_millis(50));
            }
            peak
        });
        work();
        is_done.store(true, Ordering::Relaxed);
        watch.join().expect("it does not panic")
    })
}
