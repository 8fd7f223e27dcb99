//! Tasks by their names, from a host that does not run them.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::processes;

use super::text;

#[test]
fn a_task_of_another_host_is_reached_by_its_name() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let cluster = Cluster::start(&hosts, dir.path());
    let ctl = |line: &[&str]| cluster.ctl(line);
    ctl(&["service", "create", "--name", "web", "--replicas", "2", "roadstead/hello"]);
    let tasks = cluster.running("web");
    let far = tasks.iter().find(|task| text(task, "node") == "n1").expect("one on each host");
    let name = format!("web.{}", far["slot"]);

    let sent = dir.path().join("sent");
    std::fs::write(&sent, "there and back").expect("it is writable");
    ctl(&["cp", &sent.display().to_string(), &format!("{name}:/sent")]);
    let got = dir.path().join("got");
    ctl(&["cp", &format!("{name}:/sent"), &got.display().to_string()]);
    assert_eq!(std::fs::read_to_string(got).expect("it was copied"), "there and back");

    let mut command = itest::ctl::ctl(&hosts[0], dir.path(), &["port-forward", &name, "0:80"]);
    let mut forward = command.stdout(Stdio::piped()).spawn().expect("ctl starts");
    let mut line = String::new();
    BufReader::new(forward.stdout.take().expect("a pipe")).read_line(&mut line).expect("text");
    let address = line.split_whitespace().next().expect("an address").to_owned();
    let answer = hosts[0].spawn(move || {
        let mut stream = TcpStream::connect(address).expect("ctl listens");
        stream.write_all(b"GET / HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n").expect("it reads");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        answer
    });
    let answer = answer.join().expect("an answer");
    assert!(answer.contains(&text(far, "id")), "{answer}");
    processes::kill(forward.id(), "INT");
    assert!(forward.wait().expect("it is our child").success());
    assert!(ctl(&["logs", &name]).contains("GET / 200"));

    ctl(&["service", "rm", "web"]);
}
