//! A node loses its network and its tasks are replaced: whoever waits for one of them is told, although it sends nothing.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::names::Asking;
use itest::{programs, wait};
use serde_json::Value;

use crate::{SOON, scratch};

/// Answers the first line with the start of a stream, then sends nothing. `/socket` gets a WebSocket, and `/never` nothing.
const SERVER: &str = r#"read -r _ path _; : >"/asked-${path#/}"; case $path in
/socket) printf 'HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n';;
/stream) printf 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n';;
esac; exec cat >/dev/null"#;

/// Works in the network namespace of this file.
fn within<T: Send>(namespace: &Path, work: impl FnOnce() -> T + Send) -> T {
    let namespace = std::fs::File::open(namespace).expect("the namespace exists");
    let work = || {
        nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).expect("we are root");
        work()
    };
    std::thread::scope(|scope| scope.spawn(work).join().expect("it does not panic"))
}

fn namespace_of(container: &Value) -> PathBuf {
    format!("/proc/{}/ns/net", container["pid"]).into()
}

/// A connection on which a request was sent, and its response has begun unless it is for `/never`.
#[track_caller]
fn request(from: &Path, to: &str, path: &str) -> TcpStream {
    let attempt = || -> io::Result<TcpStream> {
        let mut stream = TcpStream::connect(to)?;
        stream.set_read_timeout(Some(SOON))?;
        let upgrade = if path == "/socket" { "Connection: upgrade\r\nUpgrade: websocket\r\n" } else { "" };
        // The router would send a GET that has no response yet to the next task.
        let method = if path == "/never" { "POST" } else { "GET" };
        stream
            .write_all(format!("{method} {path} HTTP/1.1\r\nHost: queue.test\r\n{upgrade}\r\n").as_bytes())?;
        let mut status = *b"HTTP/1.1 200";
        if path != "/never" {
            stream.read_exact(&mut status)?;
        }
        match &status {
            b"HTTP/1.1 200" | b"HTTP/1.1 101" => Ok(stream),
            other => Err(io::Error::other(String::from_utf8_lossy(other))),
        }
    };
    wait::until(&format!("{to} answers"), SOON, || within(from, attempt).map_err(|error| error.to_string()))
}

/// Reads until the connection ends. Without a reset that takes two minutes, or for ever.
#[track_caller]
fn assert_ends(what: &str, mut stream: &TcpStream) {
    stream.set_read_timeout(Some(SOON)).expect("it is a socket");
    let ended = stream.read_to_end(&mut Vec::new());
    assert!(!ended.is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "{what} is still open");
}

/// Creates a service whose task starts on none of the `others`, but may move there.
fn create_queue(cluster: &Cluster<'_>, others: &[&str]) -> Value {
    others.iter().for_each(|node| drop(cluster.run(&format!("node pause {node}"))));
    let create = format!(
        "service create --name queue --init --network back --publish 7007:7 --route queue.test=7,tls=off {} \
         busybox nc -ll -p 7 -e sh -c",
        cluster.image()
    );
    cluster.ctl(&create.split(' ').chain([SERVER]).collect::<Vec<_>>());
    others.iter().for_each(|node| drop(cluster.run(&format!("node activate {node}"))));
    cluster.running("queue").remove(0)
}

#[test]
fn idle_connections_of_a_lost_task_are_reset_and_no_others() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let outside = lan.host("outside");
    let cluster = Cluster::builder(&hosts, dir.path()).registry().loses_nodes().start();
    let image = cluster.image();
    cluster.run("network create --driver overlay --attachable --ipv6 back");
    let queue = create_queue(&cluster, &["n0"]);
    cluster.run(&format!(
        "service create --name worker --init --network back --constraint node.hostname==n0 {image}"
    ));
    cluster.run(&format!("container run --node n0 --detach --init --name attached --network back {image}"));
    cluster.run(&format!("container run --node n0 --detach --init --name bridged {image}"));
    let plain =
        |name| namespace_of(&cluster.json(&["container", "inspect", "--node", "n0", name])[0]["state"]);
    let worker = cluster.running("worker").remove(0);
    let names = Asking::from(&worker["pid"]);
    let address = |name| IpAddr::from(names.find(name).expect("an answer").expect("an address"));
    let ipv6 = programs::said(
        &cluster.inside(&queue, &["busybox", "ip", "-6", "-o", "address", "show", "scope", "global"]),
    );
    let ipv6 = ipv6.split([' ', '/']).find(|word| word.starts_with("fd")).expect("an IPv6 address");
    let node = hosts[0].address();

    let cases = [
        ("a task by virtual IP", namespace_of(&worker), format!("{}:7", address("queue"))),
        ("a task by address", namespace_of(&worker), format!("{}:7", address("1.queue"))),
        ("a task by IPv6", namespace_of(&worker), format!("[{ipv6}]:7")),
        ("a task by published port", namespace_of(&worker), format!("{node}:7007")),
        ("an attached container", plain("attached"), format!("{}:7", address("queue"))),
        ("a container on the bridge", plain("bridged"), format!("{node}:7007")),
        ("an outside client", outside.namespace(), format!("{node}:7007")),
        ("the node by 127.0.0.1", hosts[0].namespace(), "127.0.0.1:7007".to_owned()),
        ("the node by ::1", hosts[0].namespace(), "[::1]:7007".to_owned()),
        ("a stream through the router", outside.namespace(), format!("{node}:80")),
    ];
    let mut waiting: Vec<_> =
        cases.iter().map(|(what, from, to)| (*what, request(from, to, "/stream"))).collect();
    waiting.push(("a WebSocket", request(&outside.namespace(), &format!("{node}:80"), "/socket")));
    let mut in_flight = request(&outside.namespace(), &format!("{node}:80"), "/never");
    wait::closely("the request has arrived", SOON, || {
        let output = cluster.inside(&queue, &["busybox", "ls", "/asked-never"]);
        if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
    });
    let server = within(&namespace_of(&worker), || TcpListener::bind("0.0.0.0:8").expect("a free port"));
    let connect = |from: &Path| {
        let to = (address("1.worker"), 8);
        let client = within(from, || TcpStream::connect(to).expect("it listens"));
        (client, server.accept().expect("a client").0)
    };
    let (_lost_client, accepted) = connect(&namespace_of(&queue));
    waiting.push(("a server whose client is lost", accepted));
    let (mut client, mut accepted) = connect(&plain("attached"));

    lan.plug(&hosts[1], false);
    for (what, stream) in &waiting {
        assert_ends(what, stream);
    }
    let mut status = [0; 12];
    in_flight.read_exact(&mut status).expect("the router answers");
    assert_eq!(&status, b"HTTP/1.1 502");
    client.write_all(b"x").and_then(|()| accepted.read_exact(&mut [0])).expect("other connections go on");
    lan.plug(&hosts[1], true);
}

#[test]
fn the_router_of_a_node_without_an_agent_refuses_connections_once_its_tasks_are_replaced() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let outside = lan.host("outside");
    let mut cluster = Cluster::builder(&hosts, dir.path()).registry().loses_nodes().start();
    cluster.run("network create --driver overlay back");
    create_queue(&cluster, &["n1"]);
    let router = format!("{}:80", hosts[1].address());
    let mut stream = request(&outside.namespace(), &router, "/stream");
    stream.set_nonblocking(true).expect("it is a socket");

    cluster.nodes[1].kill_agent();
    let open = stream.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
    assert_eq!(open, Err(ErrorKind::WouldBlock), "it serves without its agent");
    cluster.run("service update --force queue");
    wait::until("it refuses", SOON, || {
        let mut curl = outside.command("curl");
        let output = programs::output(curl.args(["-sS", "-m", "9", "-H", "Host: queue.test", &router]));
        // Could not connect.
        if output.status.code() == Some(7) { Ok(()) } else { Err(programs::said(&output)) }
    });
    cluster.nodes[1].start_agent();
    request(&outside.namespace(), &router, "/stream");
}
