//! A published port of a service, asked on every node from outside: tasks on all nodes answer, and each sees the address
//! of who asks, whichever node the request came by.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::dev::create_web;
use itest::host::Lan;
use itest::{programs, wait};
use rustix::net::{AddressFamily, SocketType, bind, connect, socket, sockopt};

use crate::{SOON, scratch};

#[test]
fn every_node_serves_every_task_and_tasks_see_their_clients() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(3);
    let outside = lan.host("outside");
    let cluster = Cluster::start(&hosts, dir.path());
    cluster.ctl(&create_web("3"));
    let tasks: BTreeSet<String> = cluster.running("web").iter().map(|task| text(task, "id")).collect();
    for host in &hosts {
        let url = format!("http://{}:8080", host.address());
        let mut seen = BTreeSet::new();
        wait::closely(&format!("all tasks answer on {url}"), SOON, || {
            let said = programs::succeed(outside.command("curl").args(["-sS", "--max-time", "30", &url]));
            seen.extend(said.lines().filter_map(|line| line.strip_prefix("task ")).map(str::to_owned));
            if seen == tasks { Ok(()) } else { Err(format!("{seen:?} of {tasks:?}")) }
        });
    }
    // Each request is a line: GET / 200 0.2ms ADDRESS:PORT.
    let logs = cluster.ctl(&["service", "logs", "web"]);
    let client =
        |line: &str| line.rsplit(' ').next().and_then(|end| end.rsplit_once(':')).map(|end| end.0.to_owned());
    let clients: BTreeSet<String> =
        logs.lines().filter(|line| line.contains("GET /")).filter_map(client).collect();
    assert_eq!(clients, BTreeSet::from([outside.address().to_owned()]), "{logs}");
    cluster.ctl(&["service", "rm", "web"]);
}

/// A connection from this port, which others may have too.
fn connection(from: u16, to: SocketAddr) -> std::io::Result<TcpStream> {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    bind(&socket, &SocketAddr::from(([0, 0, 0, 0], from)))?;
    sockopt::set_socket_timeout(&socket, sockopt::Timeout::Send, Some(itest::wait::SOON))?;
    connect(&socket, &to)?;
    let stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(itest::wait::SOON))?;
    Ok(stream)
}

#[test]
fn a_client_may_use_one_port_towards_all_nodes_at_once() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(4);
    let outside = lan.host("outside");
    let cluster = Cluster::start(&hosts, dir.path());
    cluster.ctl(&[&create_web("1")[..8], &["--constraint", "node.hostname==n3", "roadstead/hello"]].concat());
    let nodes: Vec<SocketAddr> =
        hosts.iter().map(|host| format!("{}:8080", host.address()).parse().expect("an address")).collect();
    let asked = outside.spawn(move || -> std::io::Result<()> {
        for port in 40_000..40_020 {
            let connected: std::io::Result<Vec<_>> =
                nodes.iter().map(|node| connection(port, *node)).collect();
            for mut stream in connected? {
                stream.write_all(b"GET / HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n")?;
                let mut said = String::new();
                stream.read_to_string(&mut said)?;
                assert!(said.contains("task "), "{said}");
            }
        }
        Ok(())
    });
    asked.join().expect("it does not panic").expect("every node answers");
    cluster.ctl(&["service", "rm", "web"]);
}
