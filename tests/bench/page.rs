//! A client that waits for a web page.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use itest::host::Host;

const TIMEOUT: Duration = Duration::from_secs(180);
/// A first packet that is dropped would only be repeated after a second.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(50);

/// The whole response to `GET /`.
pub(crate) fn get(server: SocketAddr, name: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&server, CONNECT_TIMEOUT)?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(format!("GET / HTTP/1.1\r\nHost: {name}\r\nConnection: close\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// Asks from `client`, with a `pause` after each try, until the page has this text. The thread returns when that was.
pub(crate) fn watch(client: &Host, server: SocketAddr, text: String, pause: Duration) -> JoinHandle<Instant> {
    client.spawn(move || {
        let began = Instant::now();
        loop {
            match get(server, "localhost") {
                Ok(response) if response.contains(&text) => return Instant::now(),
                other => assert!(began.elapsed() < TIMEOUT, "{server} does not show {text:?}: {other:?}"),
            }
            std::thread::sleep(pause);
        }
    })
}
