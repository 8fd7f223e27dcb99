//! A host: a network namespace with its own loopback, its own ports and, on a
//! [`Lan`], an address that others reach. The hosts of a test share the files and
//! processes of its sandbox, and the machine's cgroups.

mod internet;

use std::net::TcpListener;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

pub use self::internet::{Access, Internet, Site};
use crate::programs;

static COUNT: AtomicU32 = AtomicU32::new(0);

fn unique(label: &str) -> String {
    format!("rt{}-{}-{label}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed))
}

fn ip(arguments: &str) {
    programs::succeed(Command::new("ip").args(arguments.split(' ')));
}

/// What a cgroup of this machine shows after a memory reservation was written to it: new kernels ignore those of version 1.
///
/// # Panics
/// Without root.
pub fn shown_reservation(bytes: &str) -> String {
    let root = std::path::Path::new("/sys/fs/cgroup/memory");
    if !root.join("memory.soft_limit_in_bytes").exists() {
        return bytes.to_owned();
    }
    let group = root.join(unique("reservation"));
    std::fs::create_dir(&group).expect("we are root");
    let file = group.join("memory.soft_limit_in_bytes");
    let shown = std::fs::write(&file, bytes).and_then(|()| std::fs::read_to_string(&file));
    std::fs::remove_dir(&group).expect("it is empty");
    shown.expect("the kernel takes it").trim().to_owned()
}

/// One host.
#[derive(Debug)]
pub struct Host {
    name: String,
    address: Option<String>,
}

impl Host {
    /// A host of its own, without any link but loopback.
    ///
    /// # Panics
    /// Without root, iproute2 or nsenter.
    pub fn new(label: &str) -> Self {
        programs::need_root();
        programs::need("ip", "iproute2");
        programs::need("nsenter", "util-linux");
        let name = unique(label);
        ip(&format!("netns add {name}"));
        ip(&format!("-n {name} link set lo up"));
        Self { name, address: None }
    }

    /// Everything of the network is as after a restart of the host. What ran on it must have ended.
    ///
    /// # Panics
    /// When the namespace cannot be made again.
    pub fn restart(&self) {
        ip(&format!("netns del {}", self.name));
        ip(&format!("netns add {}", self.name));
        ip(&format!("-n {} link set lo up", self.name));
    }

    /// A command that runs on this host. `ip netns exec` would hide the cgroups
    /// behind a fresh /sys, so the namespace is entered alone.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.name)).arg("--").arg(program);
        command
    }

    /// Runs a shell script on this host, and returns its stdout.
    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        programs::succeed(self.command("sh").args(["-ec", script]))
    }

    /// Drops the packets that match one of these rules of nftables before they reach the host, in place of earlier rules.
    #[track_caller]
    pub fn block(&self, rules: &[&str]) {
        let rules: String = rules.iter().map(|rule| format!("{rule} drop; ")).collect();
        let chain = format!("chain in {{ type filter hook ingress device eth0 priority 0; {rules} }}");
        self.sh(&format!("nft 'add table netdev provider; delete table netdev provider; table netdev provider {{ {chain}; }}'"));
    }

    /// The file that keeps its network namespace.
    pub fn namespace(&self) -> std::path::PathBuf {
        format!("/run/netns/{}", self.name).into()
    }

    /// A socket of this process that listens on this host.
    ///
    /// # Panics
    /// When the address is taken.
    pub fn listen(&self, address: &str) -> TcpListener {
        let address = address.to_owned();
        // Where a socket was made it stays.
        let listening = self.spawn(move || TcpListener::bind(address).expect("the address is free"));
        listening.join().expect("a free address")
    }

    /// A thread of this process that is on this host, and so are those that it starts.
    ///
    /// # Panics
    /// When the host is gone.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> std::thread::JoinHandle<T> {
        let namespace = std::fs::File::open(format!("/run/netns/{}", self.name)).expect("the host exists");
        std::thread::spawn(move || {
            nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).expect("we are root");
            work()
        })
    }

    /// The address on the LAN.
    ///
    /// # Panics
    /// When the host is on none.
    pub fn address(&self) -> &str {
        self.address.as_deref().expect("the host was made by Lan::host")
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // What still runs in it keeps it alive without a name; the tests check for that by themselves.
        let _ = Command::new("ip").args(["netns", "del", &self.name]).output();
    }
}

/// A network that hosts are plugged into: a bridge in a namespace of its own,
/// with addresses from TEST-NET-1 that lead nowhere else.
#[derive(Debug)]
pub struct Lan {
    switch: Host,
    hosts: AtomicU32,
}

impl Lan {
    /// A network without hosts.
    ///
    /// # Panics
    /// Without root or iproute2.
    #[expect(clippy::new_without_default, reason = "it makes things on the machine; a default should not")]
    pub fn new() -> Self {
        let switch = Host::new("switch");
        ip(&format!("-n {} link add lan type bridge", switch.name));
        ip(&format!("-n {} link set lan up", switch.name));
        Self { switch, hosts: AtomicU32::new(0) }
    }

    /// A new host on this network.
    ///
    /// # Panics
    /// When the kernel refuses a link.
    pub fn host(&self, label: &str) -> Host {
        let number = self.hosts.fetch_add(1, Ordering::Relaxed) + 1;
        let mut host = Host::new(label);
        host.address = Some(format!("192.0.2.{number}"));
        self.connect(&host);
        host
    }

    /// So many new hosts on this network.
    pub fn hosts(&self, count: usize) -> Vec<Host> {
        (0..count).map(|number| self.host(&format!("n{number}"))).collect()
    }

    fn connect(&self, host: &Host) {
        let switch = &self.switch.name;
        let name = &host.name;
        let port = port(host);
        ip(&format!("-n {switch} link add {port} type veth peer name eth0 netns {name}"));
        ip(&format!("-n {switch} link set {port} master lan up"));
        ip(&format!("-n {name} addr add {}/24 dev eth0", host.address()));
        ip(&format!("-n {name} link set eth0 up"));
    }

    /// As [`Host::restart`]; the host is on this network again afterwards, with the same hardware address.
    ///
    /// # Panics
    /// When the host is not on this network.
    pub fn restart(&self, host: &Host) {
        let link = programs::succeed(host.command("ip").args(["-brief", "link", "show", "eth0"]));
        let mac = link.split_whitespace().nth(2).expect("it follows name and state");
        ip(&format!("-n {} link del {}", self.switch.name, port(host)));
        host.restart();
        self.connect(host);
        ip(&format!("-n {} link set eth0 address {mac}", host.name));
    }

    /// Where all its packets pass, and nothing else.
    pub fn switch(&self) -> &Host {
        &self.switch
    }

    /// Takes a host's cable out, or puts it in again.
    ///
    /// # Panics
    /// When the host is not on this network.
    pub fn plug(&self, host: &Host, is_in: bool) {
        let state = if is_in { "up" } else { "down" };
        ip(&format!("-n {} link set {} {state}", self.switch.name, port(host)));
    }
}

/// The switch's interface to a host.
fn port(host: &Host) -> String {
    format!("port{}", host.address().rsplit('.').next().expect("an address has dots"))
}
