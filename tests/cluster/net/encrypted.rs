//! An encrypted network between the nodes of a cluster, seen from the wire between them: tasks reach each other, nobody
//! reads along, also while an agent or its tunnel is away.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::num::NonZeroU32;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::Lan;
use itest::{processes, wait};
use rustix::net::{AddressFamily, Protocol, RecvFlags, SocketFlags, SocketType, recv, socket_with, sockopt};
use serde_json::Value;

use crate::{SOON, scratch};

/// What tasks say.
const CANARY: &str = "nobody on the wire may read this canary";
/// Where encrypted packets go.
const PORT: u16 = 4790;
const TIMEOUT: Duration = Duration::from_secs(2);

/// Every frame that passes between the hosts.
struct Wire(OwnedFd);

impl Wire {
    fn tap(lan: &Lan) -> Self {
        let tap = lan.switch().spawn(|| {
            let all = NonZeroU32::new(3_u16.to_be().into()).map(Protocol::from_raw);
            let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
            let socket = socket_with(AddressFamily::PACKET, SocketType::RAW, flags, all)?;
            sockopt::set_socket_recv_buffer_size_force(&socket, 64 << 20).map(|()| socket)
        });
        Self(tap.join().expect("a thread").expect("we are root"))
    }

    /// Since the last call: packets to the port of encrypted ones, and whether anything could be read.
    fn seen(&self) -> (usize, bool) {
        let mut encrypted = 0;
        let mut is_open = false;
        let mut frame = [0; 9000];
        while let Ok((length, _)) = recv(&self.0, &mut frame, RecvFlags::empty()) {
            let frame = &frame[..length];
            encrypted += usize::from(frame.get(36..38) == Some(&PORT.to_be_bytes()) && frame[23] == 17);
            is_open |= frame.windows(CANARY.len()).any(|part| part == CANARY.as_bytes());
        }
        (encrypted, is_open)
    }
}

/// Says the canary to a task from the network of another one; it says it back.
fn tell(from: &Value, to: SocketAddr) -> io::Result<()> {
    let namespace = std::fs::File::open(PathBuf::from(format!("/proc/{}/ns/net", from["pid"])))?;
    let telling = std::thread::spawn(move || {
        nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET)?;
        // Whether anybody hears it or not.
        let _ = UdpSocket::bind("0.0.0.0:0")?.send_to(CANARY.as_bytes(), to);
        let mut stream = TcpStream::connect_timeout(&to, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        writeln!(stream, "{CANARY}")?;
        let mut said = String::new();
        BufReader::new(stream).read_line(&mut said)?;
        if said.trim() == CANARY { Ok(()) } else { Err(ErrorKind::InvalidData.into()) }
    });
    telling.join().expect("a thread")
}

#[test]
fn tasks_on_an_encrypted_network_are_heard_by_each_other_alone() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let mut cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    // Everything else is plain.
    cluster.run("cluster update --trusted-network 192.0.2.0/24");
    cluster.ctl(&["network", "create", "--driver", "overlay", "--opt", "encrypted", "secret"]);
    let create = ["service", "create", "--network", "secret", "--replicas", "2", "--name"];
    let echo = ["busybox", "nc", "-ll", "-p", "7", "-e", "cat"];
    cluster.ctl(&[&create[..], &["ears", &image], &echo].concat());
    cluster.ctl(&[&create[..], &["mouth", &image]].concat());
    let on = |service: &str, node: &str| {
        let tasks = cluster.running(service);
        tasks.into_iter().find(|task| text(task, "node") == node).expect("one on each node")
    };
    let mouth = on("mouth", "n0");
    let ears = on("ears", "n1");
    let to = SocketAddr::new(text(&ears, "address").parse().expect("an address"), 7);
    let heard = || tell(&mouth, to).map_err(|error| error.to_string());

    let wire = Wire::tap(&lan);
    wait::until("they hear each other", SOON, heard);
    let (encrypted, is_open) = wire.seen();
    assert!(encrypted > 0 && !is_open, "{encrypted} encrypted packets, canary seen: {is_open}");

    cluster.nodes[0].kill_agent();
    wait::until("they hear each other without an agent", SOON, heard);
    // Only a kernel without WireGuard has such processes.
    for (pid, _) in processes::processes_of(dir.path())
        .iter()
        .filter(|(_, line)| line.iter().any(|word| word == "tunnel"))
    {
        processes::kill(*pid, "KILL");
    }
    let _ = tell(&mouth, to);
    assert!(!wire.seen().1, "nothing leaves the host in clear");
    cluster.nodes[0].start_agent();
    wait::until("they hear each other again", SOON, heard);
    assert!(!wire.seen().1, "nor in clear afterwards");

    cluster.ctl(&["service", "rm", "ears"]);
    wait::until("who is gone is known to be gone", SOON, || {
        let begun = Instant::now();
        match tell(&mouth, to) {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(()),
            other => Err(format!("{other:?} after {:?}", begun.elapsed())),
        }
    });
    cluster.ctl(&["service", "rm", "mouth"]);
    cluster.ctl(&["network", "rm", "secret"]);
}
