//! Open connections through published ports and through a service's address, while the agents are killed and started
//! again: none is reset and none stands still.
//!
//! `NET_RESTARTS=1000` has that many restarts; a run of all tests has less time.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::Lan;
use itest::suite;
use itest::wait;

use crate::{SOON, scratch};

/// Each kind has so many streams.
const STREAMS: usize = 50;

/// What goes on until it is told to end.
#[derive(Default)]
struct Course {
    is_over: AtomicBool,
    answers: AtomicUsize,
}

impl Course {
    /// Asks on one connection, over and over; answers what went wrong.
    fn run(&self, to: &str) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("{to}: {error}");
        let stream = TcpStream::connect(to).map_err(failed)?;
        stream.set_read_timeout(Some(SOON)).map_err(failed)?;
        let mut writer = stream.try_clone().map_err(failed)?;
        let mut reader = BufReader::new(stream);
        while !self.is_over.load(Ordering::Relaxed) {
            writer.write_all(b"a line\n").map_err(failed)?;
            let mut line = String::new();
            reader.read_line(&mut line).map_err(failed)?;
            if line != "a line\n" {
                return Err(format!("{to}: {line:?} came back"));
            }
            self.answers.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }
}

/// A thread per stream, in the network namespace of this file. Each begins when the one before it was answered: the queue of
/// `nc` has room for one.
fn streams(course: &Arc<Course>, network: &Path, to: &str) -> Vec<JoinHandle<Result<(), String>>> {
    let stream = |_| {
        let for_thread = Arc::clone(course);
        let to = to.to_owned();
        let namespace = std::fs::File::open(network).expect("the network is there");
        let before = course.answers.load(Ordering::Relaxed);
        let stream = std::thread::spawn(move || {
            nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).expect("we are root");
            for_thread.run(&to)
        });
        std::thread::sleep(Duration::from_millis(20));
        wait::until("it is answered", SOON, || {
            let answers = course.answers.load(Ordering::Relaxed);
            if answers > before { Ok(()) } else { Err(format!("{answers} answers")) }
        });
        stream
    };
    (0..STREAMS).map(stream).collect()
}

#[test]
fn no_stream_notices_that_agents_are_killed_and_started_again() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(3);
    let outside = lan.host("outside");
    let mut cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    let echo = ["busybox", "nc", "-ll", "-p", "7", "-e", "cat"];
    let create = ["service", "create", "--name", "echo", "--replicas", "3", "--publish", "7007:7", &image];
    cluster.ctl(&[&create[..], &echo].concat());
    cluster.ctl(&["service", "create", "--name", "asking", &image]);

    let course = Arc::new(Course::default());
    let asking = &cluster.running("asking")[0];
    let name =
        String::from_utf8_lossy(&cluster.inside(asking, &["busybox", "nslookup", "-type=a", "echo"]).stdout)
            .into_owned();
    let address = name.lines().filter_map(|line| line.strip_prefix("Address: ")).next_back();
    let address = address.unwrap_or_else(|| panic!("echo has an address: {name}")).trim().to_owned();
    let inside = PathBuf::from(format!("/proc/{}/ns/net", asking["pid"]));
    let mut all = streams(&course, &inside, &format!("{address}:7"));
    all.extend(streams(&course, &outside.namespace(), &format!("{}:7007", hosts[1].address())));
    wait::until("all streams flow", SOON, || {
        let answers = course.answers.load(Ordering::Relaxed);
        if answers > 10 * STREAMS { Ok(()) } else { Err(format!("{answers} answers")) }
    });

    let restarts = suite::setting("NET_RESTARTS", suite::sized(3, 9));
    for restart in 0..restarts {
        cluster.nodes[restart % 3].kill_agent();
        cluster.nodes[restart % 3].start_agent();
        cluster.nodes[restart % 3].wait_for_log("in session");
    }
    course.is_over.store(true, Ordering::Relaxed);
    let lost: Vec<String> =
        all.into_iter().filter_map(|stream| stream.join().expect("a thread").err()).collect();
    assert!(lost.is_empty(), "{} of {} streams: {lost:#?}", lost.len(), 2 * STREAMS);
    eprintln!("{restarts} restarts, {} answers, no stream lost", course.answers.load(Ordering::Relaxed));
    assert_eq!(text(&cluster.running("asking")[0], "service"), "asking");
    cluster.ctl(&["service", "rm", "echo", "asking"]);
}
