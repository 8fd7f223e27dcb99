//! Names: what one answer from the directory costs, beside Debian's `aardvark-dns`, the server of podman's networks.
//! What the client uses is not counted.

use std::{
    net::{Ipv4Addr, UdpSocket},
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use itest::{host::Host, registry::ADDRESS, solo::Solo};

use crate::measure::least_and_middle;

/// Where Debian has it.
const THEIRS: &str = "/usr/lib/podman/aardvark-dns";
const THEIR_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 89, 7, 1);
const QUESTIONS: u32 = 50_000;

/// Measures and prints.
pub(crate) fn print(dir: &Path, ours: &Host, solo: &Solo<'_>, theirs: &Host) {
    let image = format!("{ADDRESS}/{}", crate::IMAGE);
    solo.ctl(&["container", "run", "--detach", "--name", "web", &image]);
    let resolv_conf = solo.ctl(&["container", "exec", "web", "cat", "/etc/resolv.conf"]);
    let gateway = resolv_conf.lines().find_map(|line| line.strip_prefix("nameserver ")?.parse().ok());
    let gateway = gateway.expect("a name server of the container");
    let aardvark = Aardvark::start(theirs, &dir.join("aardvark"));
    println!("\nnames of containers, asked from the host");
    println!("{:<36} {:>14} {:>12} {:>12} {:>12}", "", "per cpu second", "cpu", "least", "middle");
    for window in [1, 64] {
        let agent = solo.agent_pid();
        line("ours", window, ours, gateway, &|| busy(agent, Some("dns")));
        line("aardvark-dns", window, theirs, THEIR_ADDRESS, &|| busy(aardvark.0, None));
    }
    solo.ctl(&["container", "rm", "--force", "web"]);
}

fn line(name: &str, window: usize, host: &Host, server: Ipv4Addr, busy: &dyn Fn() -> Duration) {
    let before = busy();
    let times = host.spawn(move || ask(server, window)).join().expect("answers to all questions");
    let cpu = (busy() - before) / QUESTIONS;
    let (least, middle) = least_and_middle(&times);
    println!(
        "{:<36} {:>14.0} {:>9.1} us {:>9.1} us {:>9.1} us",
        format!("{name}, {window} at a time"),
        1.0 / cpu.as_secs_f64(),
        micros(cpu),
        micros(least),
        micros(middle)
    );
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}

/// Asks for `web` with so many questions under way; the time between answers, each with as many questions before it.
fn ask(server: Ipv4Addr, window: usize) -> Vec<Duration> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).expect("a socket");
    socket.connect((server, 53)).expect("a way to the server");
    socket.set_read_timeout(Some(Duration::from_secs(1))).expect("a time");
    let question = b"\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x03web\x00\x00\x01\x00\x01";
    let mut buffer = [0; 512];
    let mut times = Vec::new();
    for _ in 0..window {
        socket.send(question).expect("a question sent");
    }
    for _ in 0..QUESTIONS {
        let asked = Instant::now();
        let length = socket.recv(&mut buffer).expect("an answer within a second");
        assert!(length > question.len() && buffer[7] == 1, "no address in {:?}", &buffer[..length]);
        socket.send(question).expect("a question sent");
        times.push(asked.elapsed());
    }
    times
}

/// Processor time of a process, or of its threads with this name.
fn busy(pid: u32, thread: Option<&str>) -> Duration {
    let tasks = std::fs::read_dir(format!("/proc/{pid}/task")).expect("a process that runs");
    let nanoseconds = tasks.flatten().filter_map(|task| {
        let name = std::fs::read_to_string(task.path().join("comm")).ok()?;
        let is_meant = thread.is_none_or(|thread| name.trim() == thread);
        let text = std::fs::read_to_string(task.path().join("schedstat")).ok().filter(|_| is_meant)?;
        text.split_whitespace().next()?.parse::<u64>().ok()
    });
    Duration::from_nanos(nanoseconds.sum())
}

/// The peer, on an address of its own.
struct Aardvark(u32);

impl Aardvark {
    fn start(host: &Host, dir: &Path) -> Self {
        std::fs::create_dir_all(dir).expect("/tmp is writable");
        let id = "a".repeat(64);
        let names = format!("{THEIR_ADDRESS}\n{id} 10.89.7.2  web,aaaaaaaaaaaa\n");
        std::fs::write(dir.join("podman"), names).expect("/tmp is writable");
        let address = THEIR_ADDRESS.to_string();
        itest::programs::succeed(host.command("ip").args(["address", "add", &address, "dev", "lo"]));
        itest::programs::need(THEIRS, "aardvark-dns");
        let mut serve = host.command(THEIRS);
        serve
            .arg("--config")
            .arg(dir)
            .args(["--port", "53", "run"])
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        assert!(serve.status().expect("aardvark-dns starts").success());
        // It is another process by then, and says nothing when it is ready.
        std::thread::sleep(Duration::from_secs(1));
        let pid = std::fs::read_to_string(dir.join("aardvark.pid")).expect("aardvark-dns runs");
        Self(pid.trim().parse().expect("a number"))
    }
}

impl Drop for Aardvark {
    fn drop(&mut self) {
        let _ = std::process::Command::new("kill").arg(self.0.to_string()).status();
    }
}
