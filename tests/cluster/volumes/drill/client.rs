//! The clients of the drill's services. Each request adds a row, and its answer has all rows.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use itest::host::Host;

use super::Drill;

/// Each row, with the time at which it was acknowledged.
pub(super) type Rows = BTreeMap<u64, Instant>;

/// A service's acknowledgement.
pub(super) struct Answer {
    pub(super) row: u64,
    pub(super) rows: BTreeSet<u64>,
    /// Another task has started on its volume since it did.
    pub(super) has_rival: bool,
}

pub(super) fn parse(text: &str) -> BTreeSet<u64> {
    text.lines().filter_map(|line| line.strip_prefix("row ")?.parse().ok()).collect()
}

fn request(routers: &[SocketAddr], stack: &str) -> io::Result<Answer> {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let row = NEXT.fetch_add(1, Ordering::Relaxed);
    let router = routers[usize::try_from(row).unwrap_or_default() % routers.len()];
    let mut stream = TcpStream::connect_timeout(&router, Duration::from_millis(300))?;
    stream.set_read_timeout(Some(Duration::from_secs(3)))?;
    stream.write_all(format!("GET /cgi-bin/add?{row} HTTP/1.0\r\nHost: {stack}.test\r\n\r\n").as_bytes())?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    match text.ends_with("synced\n") {
        true => Ok(Answer { row, rows: parse(&text), has_rival: text.contains("rival") }),
        false => Err(io::Error::other(text.lines().next().unwrap_or_default())),
    }
}

/// Asks the router at an IP address, which may be another cluster's.
pub(super) fn ask_at(client: &Host, router: &str, stack: &'static str) -> io::Result<Answer> {
    let router = format!("{router}:80").parse().expect("an address");
    client.spawn(move || request(&[router], stack)).join().expect("the client does not panic")
}

impl Drill<'_, '_> {
    fn routers(&self) -> Vec<SocketAddr> {
        self.app
            .cluster
            .nodes
            .iter()
            .map(|node| format!("{}:80", node.host.address()).parse().expect("an address"))
            .collect()
    }

    pub(super) fn ask(&self, stack: &'static str) -> io::Result<Answer> {
        let routers = self.routers();
        self.app
            .laptop
            .host
            .spawn(move || request(&routers, stack))
            .join()
            .expect("the client does not panic")
    }

    /// The stack `shop` is written to meanwhile; the other one may fall asleep.
    pub(super) fn while_writing(&mut self, work: impl FnOnce(&mut Self)) {
        let routers = self.routers();
        let volume = self.mounts.get("shop").cloned();
        let (running, stopped) = mpsc::channel::<()>();
        let client = self.app.laptop.host.spawn(move || {
            let mut rows = Rows::new();
            while stopped.recv_timeout(Duration::from_millis(300)) == Err(mpsc::RecvTimeoutError::Timeout) {
                rows.extend(request(&routers, "shop").map(|answer| (answer.row, Instant::now())));
            }
            rows
        });
        work(self);
        drop(running);
        let rows = client.join().expect("the client does not panic");
        if let Some(volume) = volume {
            self.data(&volume).rows.extend(rows);
        }
    }
}
