//! `GET /containers/json` with 500 running containers, as dashboards and proxies ask for it again and again.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Instant;

use itest::registry::ADDRESS;
use itest::solo::Solo;

use crate::group::Group;

const CONTAINERS: usize = 500;
const LISTS: u32 = 2000;

/// Measures and prints.
pub(crate) fn print(solo: &Solo<'_>) {
    let image = format!("{ADDRESS}/{}", crate::IMAGE);
    let ids: Vec<String> =
        (0..CONTAINERS).map(|_| solo.ctl(&["container", "run", "--detach", &image])).collect();
    let socket = solo.root().join("data/run/docker.sock");
    let group = Group::new("lists");
    group.add(solo.agent_pid());
    let mut answer = Vec::new();
    let begun = Instant::now();
    for _ in 0..LISTS {
        let mut stream = UnixStream::connect(&socket).expect("the agent listens");
        stream.write_all(b"GET /containers/json HTTP/1.0\r\n\r\n").expect("it reads");
        answer.clear();
        stream.read_to_end(&mut answer).expect("it answers");
    }
    let [rate, per_core] = [begun.elapsed(), group.used()].map(|time| f64::from(LISTS) / time.as_secs_f64());
    assert_eq!(String::from_utf8_lossy(&answer).matches("\"ImageID\"").count(), CONTAINERS);
    println!("\nlists of {CONTAINERS} containers, {} KiB each", answer.len() / 1024);
    println!("{rate:.0} per second by one client, {per_core:.0} per second of the agent's processor time");
    let remove = ["container", "rm", "--force"].into_iter().chain(ids.iter().map(|id| id.trim()));
    solo.ctl(&remove.collect::<Vec<_>>());
}
