//! A router for one test, and ways to talk to it.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread::JoinHandle;
use std::time::Duration;

use agent_router::{Backend, Certificate, Client, Config, Error, Route, Status, Timeouts};
use serde_json::Value;
use testkit::wait::eventually;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

pub(crate) const HOST: &str = "shop.test";

pub(crate) struct Router {
    pub(crate) dir: testkit::Scratch,
    pub(crate) client: Client,
    pub(crate) config: Config,
    pub(crate) http: SocketAddr,
    pub(crate) https: SocketAddr,
    pub(crate) thread: JoinHandle<Result<(), Error>>,
}

/// A route for all of [`HOST`].
pub(crate) fn route(addresses: &[SocketAddr]) -> Route {
    Route { host: HOST.into(), backends: vec![backend("web", 1, addresses)], ..Route::default() }
}

pub(crate) fn backend(service: &str, weight: u32, addresses: &[SocketAddr]) -> Backend {
    Backend { service: service.into(), weight, addresses: addresses.into(), ..Backend::default() }
}

pub(crate) fn certificate(name: &str) -> Certificate {
    let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    Certificate { names: vec![name.into()], chain: made.cert.pem(), key: made.signing_key.serialize_pem() }
}

pub(crate) fn spawn(socket: PathBuf) -> JoinHandle<Result<(), Error>> {
    std::thread::spawn(move || agent_router::run(&socket))
}

impl Router {
    pub(crate) async fn start(routes: Vec<Route>) -> Self {
        let dir = testkit::scratch();
        let socket = dir.path().join("router.sock");
        let client = Client::new(&socket);
        let thread = spawn(socket);
        eventually("the router runs", async || client.status().await.unwrap().is_some()).await;
        let any = vec!["127.0.0.1:0".parse().unwrap()];
        let certificates = vec![certificate(HOST)];
        // Only the tests of holding requests wait for a task.
        let timeouts = Timeouts { hold_ms: 0, ..Timeouts::default() };
        let config =
            Config { http: any.clone(), https: any, certificates, routes, timeouts, ..Config::default() };
        client.configure(&config).await.unwrap();
        let Status { http, https, .. } = client.status().await.unwrap().unwrap();
        Self { dir, client, config, http: http[0], https: https[0], thread }
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.dir.path().join("router.sock")
    }

    pub(crate) async fn change(&mut self, change: impl FnOnce(&mut Config)) {
        change(&mut self.config);
        self.client.configure(&self.config).await.unwrap();
    }

    /// curl, which reaches this router whatever the URL's host, and trusts its certificates.
    pub(crate) fn curl_command(&self) -> Command {
        let roots = self.dir.path().join("roots.pem");
        let chains: String = self.config.certificates.iter().map(|own| own.chain.as_str()).collect();
        std::fs::write(&roots, chains).unwrap();
        let mut curl = Command::new("curl");
        curl.args(["-q", "-sS", "--noproxy", "*", "--path-as-is", "--max-time", "120", "--cacert"])
            .arg(roots);
        curl.args(["--connect-to", &format!(":80:{}", self.http)]);
        curl.args(["--connect-to", &format!(":443:{}", self.https)]);
        curl.current_dir(self.dir.path()).kill_on_drop(true);
        curl
    }

    /// What curl prints, errors included.
    pub(crate) async fn curl(&self, args: &[&str]) -> String {
        let output = self.curl_command().args(args).output().await.expect("curl is installed");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }

    /// The status of each response.
    pub(crate) async fn codes(&self, args: &[&str]) -> String {
        self.curl(&[&["-o", "/dev/null", "-w", "%{http_code} "], args].concat()).await.trim().into()
    }

    /// The request as the backend saw it.
    pub(crate) async fn seen(&self, args: &[&str]) -> Value {
        let text = self.curl(args).await;
        serde_json::from_str(&text).unwrap_or_else(|_| panic!("{args:?}: {text}"))
    }

    /// Sends bytes to the HTTP port.
    pub(crate) async fn send(&self, request: impl AsRef<[u8]>) -> TcpStream {
        let mut stream = TcpStream::connect(self.http).await.unwrap();
        stream.write_all(request.as_ref()).await.unwrap();
        stream
    }

    /// Sends bytes to the HTTP port, and reads until the router closes the connection.
    pub(crate) async fn raw(&self, request: impl AsRef<[u8]>) -> String {
        rest(&mut self.send(request).await).await
    }
}

pub(crate) async fn rest(stream: &mut TcpStream) -> String {
    let mut response = Vec::new();
    let reading = tokio::time::timeout(Duration::from_secs(120), stream.read_to_end(&mut response));
    let _ = reading.await.expect("the router closes the connection");
    String::from_utf8_lossy(&response).into_owned()
}

/// Reads the head of a request or response, and nothing beyond it. Empty if the connection ends first.
pub(crate) async fn head(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let byte =
            tokio::time::timeout(Duration::from_secs(120), stream.read_u8()).await.expect("a head arrives");
        let Ok(byte) = byte else { return String::new() };
        head.push(byte);
    }
    String::from_utf8(head).unwrap()
}

/// The JSON in a raw response.
pub(crate) fn body(response: &str) -> Value {
    let json = response.split_once("\r\n\r\n").and_then(|(_, body)| serde_json::from_str(body).ok());
    json.unwrap_or_else(|| panic!("{response:?}"))
}

impl Drop for Router {
    fn drop(&mut self) {
        let client = self.client.clone();
        let stop = move || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap()
                .block_on(client.stop())
        };
        let _ = std::thread::spawn(stop).join();
    }
}
