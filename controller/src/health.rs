//! Health over plain HTTP, for whoever starts this program and watches it: a kubelet, a load balancer, a person with curl.
//!
//! | path | 200 means |
//! |---|---|
//! | `/livez` | the program's event loop turns. Nothing about other controllers: whoever restarts what is not alive would turn a broken network into an outage |
//! | `/startupz` | the log is read and the state rebuilt |
//! | `/readyz` | this controller knows who leads, so calls to it get answers |
//!
//! Anything else is 503 with the reason in a line, or 404. There is nothing secret in it and nothing can be changed by it.
//! Deliberately absent: TLS (kubelets hold no certificate of ours), and connections that stay open.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};

use crate::store::Store;

/// Questions at a time; more wait.
const AT_ONCE: usize = 16;
/// For one question and its answer.
const LIMIT: Duration = Duration::from_secs(5);
/// The longest request that is looked at, in bytes.
const MAX_REQUEST_BYTES: usize = 4096;

/// Answers until it is dropped. `store` is `None` until the state is there.
pub async fn serve(listener: TcpListener, store: watch::Receiver<Option<Store>>) {
    let places = Arc::new(Semaphore::new(AT_ONCE));
    loop {
        // The semaphore is never closed.
        let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
        let Ok((stream, _)) = listener.accept().await else {
            // No descriptors, most likely: they come back, and until then this must not spin.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let store = store.clone();
        tokio::spawn(async move {
            // Who asks too slowly, or goes away, gets no answer.
            let _ = tokio::time::timeout(LIMIT, answer(stream, &store)).await;
            drop(place);
        });
    }
}

async fn answer(mut stream: TcpStream, store: &watch::Receiver<Option<Store>>) -> std::io::Result<()> {
    let mut request = Vec::new();
    while !request.windows(4).any(|end| end == b"\r\n\r\n") {
        if request.len() > MAX_REQUEST_BYTES || stream.read_buf(&mut request).await? == 0 {
            return Ok(());
        }
    }
    let line = String::from_utf8_lossy(&request);
    let (status, words) = judge(line.lines().next().unwrap_or_default(), store.borrow().as_ref());
    let head = "Content-Type: text/plain\r\nConnection: close\r\nContent-Length";
    stream
        .write_all(format!("HTTP/1.1 {status}\r\n{head}: {}\r\n\r\n{words}\n", words.len() + 1).as_bytes())
        .await?;
    stream.shutdown().await
}

/// What the first line of a request gets.
fn judge(line: &str, store: Option<&Store>) -> (&'static str, &'static str) {
    const FINE: (&str, &str) = ("200 OK", "ok");
    let unfit = |why| ("503 Service Unavailable", why);
    let mut words = line.split(' ');
    if words.next() != Some("GET") {
        return ("405 Method Not Allowed", "only GET");
    }
    match (words.next(), store) {
        (Some("/livez"), _) | (Some("/startupz"), Some(_)) => FINE,
        (Some("/startupz" | "/readyz"), None) => unfit("the log is being read"),
        (Some("/readyz"), Some(store)) if store.status().leader.is_some() => FINE,
        (Some("/readyz"), Some(_)) => unfit("no leader is known; most controllers cannot be reached"),
        _ => ("404 Not Found", "not found; use /livez, /startupz or /readyz"),
    }
}

#[cfg(test)]
mod tests {
    use controller_core::State;

    use super::*;
    use crate::store::{self, RaftStatus};

    async fn ask(address: std::net::SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes()).await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text.split(' ').nth(1).unwrap().to_owned()
    }

    #[tokio::test]
    async fn each_question_is_about_something_else() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (set, seen) = watch::channel(None);
        tokio::spawn(serve(listener, seen));
        let all = async || {
            [ask(address, "/livez").await, ask(address, "/startupz").await, ask(address, "/readyz").await]
        };
        assert_eq!(all().await, ["200", "503", "503"]);
        let (store, publisher, _requests) = store::open(State::default(), RaftStatus::default());
        set.send_replace(Some(store));
        assert_eq!(all().await, ["200", "200", "503"], "no leader is no reason to be restarted");
        publisher.advance(RaftStatus { leader: Some(1), ..RaftStatus::default() });
        assert_eq!(all().await, ["200", "200", "200"]);
        assert_eq!(ask(address, "/").await, "404");
    }

    #[tokio::test]
    async fn who_says_nothing_keeps_nobody_waiting() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, watch::channel(None).1));
        let _silent = TcpStream::connect(address).await.unwrap();
        assert_eq!(ask(address, "/livez").await, "200");
        let mut endless = TcpStream::connect(address).await.unwrap();
        let _ = endless.write_all(&[b'x'; 3 * MAX_REQUEST_BYTES]).await;
        let mut rest = Vec::new();
        let _ = endless.read_to_end(&mut rest).await;
        assert!(rest.is_empty(), "a request without end is not answered");
    }
}
