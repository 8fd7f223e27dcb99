//! Durable writes beside etcd: three processes of each on one disk, one side after the other, under the same clients.
//! A write is a call over the program's own interface that is on the disks of a majority when it returns. Ours is a join
//! token over mutual TLS, which the cluster has to make, hash and index; etcd's is a value of 200 bytes over plain HTTP/2.

mod etcd;
mod own;

use std::path::Path;
use std::pin::Pin;
use std::process::Child;
use std::sync::Arc;
use std::time::{Duration, Instant};

use itest::calls::Attached;
use itest::processes;
use tonic::transport::Channel;

/// How long each row is measured.
const RUN: Duration = Duration::from_secs(5);
/// Clients share so many connections.
const CONNECTIONS: usize = 8;
/// How long nothing is asked of them when that is measured.
const IDLE: Duration = Duration::from_secs(10);

/// One call of one client over a connection; whether it succeeded.
type Call = Arc<dyn Fn(usize, Channel) -> Pin<Box<dyn Future<Output = bool> + Send>> + Send + Sync>;

/// Three processes, and how to write to them.
struct Side {
    name: &'static str,
    children: Vec<Child>,
    channels: Vec<Channel>,
    write: Call,
    /// The same way, and nothing is written: what the calls alone cost.
    ask: Option<Call>,
}

/// Prints the table.
pub(crate) fn print(dir: &Path) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.expect("threads can be started");
    println!("durable writes of three processes");
    println!(
        "{:<10} {:>8} {:>10} {:>14} {:>14}",
        "", "clients", "writes/s", "CPU per write", "syncs per write"
    );
    for is_ours in [true, false] {
        let side =
            runtime.block_on(async { if is_ours { own::start(dir).await } else { etcd::start(dir).await } });
        for clients in [1, 64, 1_000] {
            row(&runtime, &side, side.name, &side.write, clients, dir);
        }
        if let Some(ask) = &side.ask {
            row(&runtime, &side, "  (read)", ask, 1_000, dir);
        }
        let written = side.bytes_written();
        std::thread::sleep(IDLE);
        println!(
            "{:<10} idle: {} bytes written in {} s; {} MB of memory in one process",
            side.name,
            side.bytes_written() - written,
            IDLE.as_secs(),
            side.memory() / 1_000
        );
    }
}

fn row(runtime: &tokio::runtime::Runtime, side: &Side, name: &str, call: &Call, clients: usize, dir: &Path) {
    runtime.block_on(side.calls(call, clients, Duration::from_secs(1)));
    let before = side.processor_time();
    let begun = Instant::now();
    let writes = runtime.block_on(side.calls(call, clients, RUN));
    let seconds = begun.elapsed().as_secs_f64();
    let processor = side.processor_time() - before;
    // Tracing slows everything down, so it has a run of its own.
    let pids: Vec<u32> = side.children.iter().map(Child::id).collect();
    let attached = Attached::to(dir, &pids);
    let traced = runtime.block_on(side.calls(call, clients, Duration::from_secs(2)));
    let syncs = attached.end().of(&["fsync", "fdatasync"]);
    println!(
        "{:<10} {clients:>8} {:>10.0} {:>11.0} us {:>15.2}",
        name,
        writes as f64 / seconds,
        processor.as_secs_f64() * 1e6 / writes as f64,
        syncs as f64 / traced as f64
    );
}

impl Side {
    /// All clients call, each one call after the other, until the time is up.
    async fn calls(&self, call: &Call, clients: usize, time: Duration) -> u64 {
        let until = Instant::now() + time;
        let client = |number: usize| {
            let call = Arc::clone(call);
            let channel = self.channels[number % CONNECTIONS].clone();
            tokio::spawn(async move {
                let mut done = 0;
                while Instant::now() < until {
                    assert!(call(number, channel.clone()).await, "a call failed");
                    done += 1;
                }
                done
            })
        };
        let mut sum = 0;
        for client in (0..clients).map(client).collect::<Vec<_>>() {
            sum += client.await.expect("no write fails");
        }
        sum
    }

    fn sum(&self, file: &str, read: impl Fn(&str) -> u64) -> u64 {
        let read = |child: &Child| {
            let text = std::fs::read_to_string(format!("/proc/{}/{file}", child.id()));
            read(&text.expect("it runs"))
        };
        self.children.iter().map(read).sum()
    }

    fn processor_time(&self) -> Duration {
        // utime and stime, in hundredths of a second, counted behind the name.
        let ticks = self.sum("stat", |text| {
            let fields = text.rsplit(')').next().unwrap_or_default().split_whitespace();
            fields.skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum()
        });
        Duration::from_millis(ticks * 10)
    }

    fn bytes_written(&self) -> u64 {
        self.sum("io", |text| field(text, "write_bytes:"))
    }

    /// Of one process, in kilobytes.
    fn memory(&self) -> u64 {
        self.sum("status", |text| field(text, "VmRSS:")) / 3
    }
}

fn field(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

impl Drop for Side {
    fn drop(&mut self) {
        for child in &mut self.children {
            processes::kill(child.id(), "KILL");
            let _ = child.wait();
        }
    }
}
