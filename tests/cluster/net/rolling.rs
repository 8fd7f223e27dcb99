//! A rolling update under load: no request fails, neither of clients that keep their connection nor of those that open one
//! for each.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use itest::cluster::Cluster;
use itest::host::{Host, Lan};
use itest::image::busybox_tree;
use itest::wait;

/// Answers requests of one connection. Once its task is to end it says so, and closes.
const ANSWER: &str = r#"#!/bin/sh
while read -r line; do
    while read -r header && [ ${#header} -gt 1 ]; do :; done
    connection=keep-alive
    [ -e /tmp/leaving ] && connection=close
    printf 'HTTP/1.1 200 OK\r\nContent-Length: 3\r\nConnection: %s\r\n\r\nok\n' $connection
    [ $connection = close ] && exit
done
"#;
/// Serves until it is told to end and everybody has an answer.
const SERVE: &str = r#"#!/bin/sh
trap 'echo > /tmp/leaving' TERM
busybox nc -ll -p 80 -e /bin/answer &
wait
while ps | grep -q '[s]h /bin/answer'; do sleep 0.05; done
"#;

/// Sends requests until it is told to stop; answers how many were served and what went wrong.
fn client(
    host: &Host,
    address: String,
    keeps: bool,
    stop: &Arc<AtomicBool>,
    served: &Arc<AtomicUsize>,
) -> JoinHandle<Vec<String>> {
    let stop = Arc::clone(stop);
    let served = Arc::clone(served);
    host.spawn(move || {
        let mut faults = Vec::new();
        let mut kept = None;
        while !stop.load(Ordering::Relaxed) {
            match request(&address, kept.take()) {
                Ok(connection) => {
                    served.fetch_add(1, Ordering::Relaxed);
                    kept = connection.filter(|_| keeps);
                }
                Err(error) => faults.push(error.to_string()),
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        faults
    })
}

/// One request; the connection, unless the server closes it.
fn request(
    address: &str,
    kept: Option<BufReader<TcpStream>>,
) -> std::io::Result<Option<BufReader<TcpStream>>> {
    let mut connection = match kept {
        Some(connection) => connection,
        None => BufReader::new(TcpStream::connect(address)?),
    };
    connection.get_ref().set_read_timeout(Some(crate::SOON))?;
    connection.get_mut().write_all(b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")?;
    let mut line = String::new();
    let mut closes = false;
    while line != "ok\n" {
        line.clear();
        if connection.read_line(&mut line)? == 0 {
            return Err(std::io::Error::other("the connection ended before the answer"));
        }
        closes |= line == "Connection: close\r\n";
    }
    Ok((!closes).then_some(connection))
}

/// Waits until the clients have had a hundred more answers, however slow the machine is.
#[track_caller]
fn wait_for_answers(served: &AtomicUsize) {
    let before = served.load(Ordering::Relaxed);
    wait::closely("clients get answers", crate::SOON, || match served.load(Ordering::Relaxed) - before {
        100.. => Ok(()),
        few => Err(format!("{few} so far")),
    });
}

/// Ten tasks that serve on port 8080 of every node.
fn serve(cluster: &Cluster<'_>) {
    let mut tree = busybox_tree(&[]);
    tree.file("bin/answer", 0o755, ANSWER.as_bytes());
    tree.file("bin/serve", 0o755, SERVE.as_bytes());
    let image = cluster.push("serve", &tree.image(&["/bin/serve"]));
    let create = ["service", "create", "--name", "web", "--replicas", "10", "--publish", "8080:80", &image];
    cluster.ctl(&create);
}

#[test]
fn an_update_of_ten_tasks_fails_no_request() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let outside = lan.host("client");
    let cluster = Cluster::start(&hosts, dir.path());
    serve(&cluster);
    let stop = Arc::new(AtomicBool::new(false));
    let served = Arc::new(AtomicUsize::new(0));
    let clients: Vec<_> = (0..6)
        .map(|number| {
            let address = format!("{}:8080", hosts[number % 3].address());
            client(&outside, address, number < 3, &stop, &served)
        })
        .collect();
    wait_for_answers(&served);
    let before = cluster.running("web");
    cluster.ctl(&["service", "update", "--env-add", "VERSION=2", "web"]);
    let after = cluster.running("web");
    wait_for_answers(&served);
    stop.store(true, Ordering::Relaxed);
    let faults: Vec<String> =
        clients.into_iter().flat_map(|client| client.join().expect("a client ends")).collect();
    assert!(faults.is_empty(), "{} of {} failed: {faults:?}", faults.len(), served.load(Ordering::Relaxed));
    assert_eq!(after.len(), 10);
    assert!(after.iter().all(|task| !before.iter().any(|old| old["id"] == task["id"])), "all are new");
    cluster.ctl(&["service", "rm", "web"]);
}

#[test]
fn a_restart_of_an_agent_fails_no_request() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let outside = lan.host("client");
    let mut cluster = Cluster::start(&hosts, dir.path());
    serve(&cluster);
    let stop = Arc::new(AtomicBool::new(false));
    let served = Arc::new(AtomicUsize::new(0));
    let address = |number: usize| format!("{}:8080", hosts[number % 2].address());
    let clients: Vec<_> =
        (0..6).map(|number| client(&outside, address(number), false, &stop, &served)).collect();
    wait_for_answers(&served);
    for _ in 0..4 {
        cluster.nodes[1].kill_agent();
        cluster.nodes[1].start_agent();
        cluster.nodes[1].wait_for_log("in session");
        wait_for_answers(&served);
    }
    stop.store(true, Ordering::Relaxed);
    let faults: Vec<String> =
        clients.into_iter().flat_map(|client| client.join().expect("a client ends")).collect();
    assert!(faults.is_empty(), "{} of {} failed: {faults:?}", faults.len(), served.load(Ordering::Relaxed));
    cluster.ctl(&["service", "rm", "web"]);
}

#[test]
fn a_switch_to_encryption_and_to_a_trusted_network_fails_no_request() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let outside = lan.host("client");
    let cluster = Cluster::start(&hosts, dir.path());
    cluster.run("cluster update --encrypt=false");
    serve(&cluster);
    let stop = Arc::new(AtomicBool::new(false));
    let served = Arc::new(AtomicUsize::new(0));
    // A node's own connections are translated otherwise than those of its clients.
    let start = |number: usize| {
        client(
            if number.is_multiple_of(2) { &outside } else { &hosts[0] },
            format!("{}:8080", hosts[number % 3].address()),
            number < 10,
            &stop,
            &served,
        )
    };
    let clients: Vec<_> = (0..12).map(start).collect();
    wait_for_answers(&served);
    for (setting, is_encrypted) in
        [("--encrypt", true), ("--trusted-network=192.0.2.0/24", false), ("--trusted-network=", true)]
    {
        cluster.ctl(&["cluster", "update", setting]);
        (0..3).for_each(|node| {
            drop(super::fleet::path(&cluster, node, (node + 1) % 3, |path| {
                path["encrypted"] == is_encrypted
            }));
        });
        wait_for_answers(&served);
    }
    stop.store(true, Ordering::Relaxed);
    let faults: Vec<String> =
        clients.into_iter().flat_map(|client| client.join().expect("a client ends")).collect();
    assert_eq!(faults, [""; 0], "of {}", served.load(Ordering::Relaxed));
}
