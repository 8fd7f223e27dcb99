//! Health checks over plain HTTP, for a kubelet, a load balancer or curl.
//!
//! | path | 200 means |
//! |---|---|
//! | `/livez` | the event loop runs. Other controllers do not count: a restart would turn a network fault into an outage |
//! | `/startupz` | the log is read and the state rebuilt |
//! | `/readyz` | this controller knows the leader, so it can serve calls |
//!
//! A failing check is 503 with a one-line reason. The checks reveal no secret and change nothing. There is no TLS, because
//! kubelets have no certificate of the cluster, and no keep-alive.

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use controller_consensus::store::Store;
use http::StatusCode;
use tokio::net::TcpListener;
use tokio::sync::watch;

/// `None` until the log is read.
type Opened = watch::Receiver<Option<Store>>;
type Check = Result<&'static str, (StatusCode, &'static str)>;

const OK: &str = "ok\n";
const STARTING: (StatusCode, &str) = (StatusCode::SERVICE_UNAVAILABLE, "the log is being read\n");

/// Serves the checks until it is dropped. `store` is `None` until the log is read.
pub async fn serve(listener: TcpListener, store: Opened) {
    let router = Router::new()
        .route("/livez", get(OK))
        .route("/startupz", get(started))
        .route("/readyz", get(ready))
        .fallback((StatusCode::NOT_FOUND, "not found; use /livez, /startupz or /readyz\n"))
        .with_state(store);
    metrics::serve_routes(listener, router).await;
}

async fn started(State(store): State<Opened>) -> Check {
    store.borrow().as_ref().map(|_| OK).ok_or(STARTING)
}

async fn ready(State(store): State<Opened>) -> Check {
    let leader = store.borrow().as_ref().ok_or(STARTING)?.status().leader;
    let no_leader =
        (StatusCode::SERVICE_UNAVAILABLE, "no leader is known; most controllers cannot be reached\n");
    leader.map(|_| OK).ok_or(no_leader)
}

#[cfg(test)]
mod tests {
    use controller_core::State;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;
    use controller_consensus::store::{self, RaftStatus};

    async fn ask(address: std::net::SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes()).await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text.split(' ').nth(1).unwrap().to_owned()
    }

    #[tokio::test]
    async fn the_checks_pass_one_after_another_during_a_start() {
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
    async fn silent_and_endless_requests_block_no_other() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, watch::channel(None).1));
        let _silent = TcpStream::connect(address).await.unwrap();
        assert_eq!(ask(address, "/livez").await, "200");
        let mut endless = TcpStream::connect(address).await.unwrap();
        let _ = endless.write_all(&[b'x'; 24 << 10]).await;
        let mut rest = Vec::new();
        let _ = endless.read_to_end(&mut rest).await;
        // The reset of the connection may overtake the refusal.
        assert!(rest.is_empty() || rest.starts_with(b"HTTP/1.1 4"), "{}", rest.escape_ascii());
    }
}
