//! A client outside the cluster that uploads documents without pause, and remembers those that were acknowledged.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use itest::host::Host;
use itest::suite;
use itest::wait;
use parking_lot::Mutex;

use super::TIMEOUT;

pub(super) struct Client<'h> {
    host: &'h Host,
    nodes: Vec<SocketAddr>,
    /// The uploading thread ends when this is dropped.
    acknowledged: Arc<Mutex<Vec<u32>>>,
}

fn content(id: u32) -> String {
    format!("the text of document {id}")
}

fn post(node: SocketAddr, path: &str, body: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&node, Duration::from_secs(1))?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(
        format!("POST {path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes(),
    )?;
    let mut response = String::new();
    stream.read_to_string(&mut response).map(|_| response)
}

impl<'h> Client<'h> {
    /// Starts to upload, through each node in turn.
    pub(super) fn start(host: &'h Host, nodes: &[Host]) -> Self {
        let address = |node: &Host| format!("{}:8000", node.address()).parse().expect("an address");
        let client = Self { host, nodes: nodes.iter().map(address).collect(), acknowledged: Arc::default() };
        let nodes = client.nodes.clone();
        let acknowledged = Arc::downgrade(&client.acknowledged);
        host.spawn(move || {
            for (id, node) in (1..).zip(nodes.iter().cycle()) {
                let response = post(*node, &format!("/cgi-bin/upload?{id}"), &content(id));
                let Some(acknowledged) = acknowledged.upgrade() else { return };
                if response.is_ok_and(|response| response.ends_with(&format!("stored {id}\n"))) {
                    acknowledged.lock().push(id);
                }
                std::thread::sleep(Duration::from_millis(suite::sized(400, 100)));
            }
        });
        client
    }

    pub(super) fn acknowledged(&self) -> Vec<u32> {
        self.acknowledged.lock().clone()
    }

    /// The lines of the application's list, if it is complete.
    fn list(&self, node: SocketAddr) -> Result<BTreeSet<String>, String> {
        let response =
            self.host.spawn(move || post(node, "/cgi-bin/list", "")).join().expect("it does not panic");
        match response {
            Ok(text) if text.ends_with("\nend\n") => Ok(text.lines().map(str::to_owned).collect()),
            other => Err(format!("{node}: {other:?}")),
        }
    }

    /// Waits until every node serves the application with these settings, and a new upload has been indexed. Panics as soon
    /// as a list lacks something that was acknowledged.
    pub(super) fn verify(&self, settings: &[String]) {
        let earlier = self.acknowledged().len();
        for node in &self.nodes {
            wait::until("the application works", TIMEOUT, || {
                let acknowledged = self.acknowledged();
                let list = self.list(*node)?;
                let expected = |id: &u32| [format!("row {id}"), format!("{id}.txt:{}", content(*id))];
                let missing: Vec<_> =
                    acknowledged.iter().flat_map(expected).filter(|line| !list.contains(line)).collect();
                assert!(missing.is_empty(), "acknowledged, and lost: {missing:?}");
                if let Some(setting) = settings.iter().find(|setting| !list.contains(*setting)) {
                    return Err(format!("it does not have {setting:?}"));
                }
                let new = &acknowledged[earlier..];
                let is_indexed = new.iter().any(|id| list.contains(&format!("{id}.indexed")));
                if is_indexed { Ok(()) } else { Err(format!("the worker has indexed none of {new:?}")) }
            });
        }
    }
}
