//! Secrets of Kubernetes, as a pod with a service account may make them: two calls of its API, one connection each.
//!
//! Deliberately absent: a client library, and anything but Secrets.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Where a pod finds who it is.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const LIMIT: Duration = Duration::from_secs(30);
/// The largest answer: a Secret holds 1 MiB at most.
const MAX_RESPONSE_BYTES: u64 = 4 << 20;

/// Why a Secret could not be made or read.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// Not in a pod, or in one without a service account.
    #[error("not running in a pod with a service account: {0}")]
    NoPod(String),
    /// The API cannot be reached.
    #[error("the Kubernetes API cannot be reached at {0}: {1}")]
    Unreachable(String, #[source] io::Error),
    /// It says no.
    #[error("Kubernetes refuses the Secret {name}: {status} {message}")]
    Refused {
        /// The Secret.
        name: String,
        /// HTTP's number.
        status: u16,
        /// Its reason.
        message: String,
    },
    /// The Secret is another one's.
    #[error("the Secret {0} exists, but has no {1}; remove it, or choose another name")]
    Foreign(String, String),
}

/// The API as this pod reaches it.
#[derive(Debug)]
pub struct Api {
    host: String,
    port: u16,
    token: String,
    namespace: String,
    tls: Arc<ClientConfig>,
}

impl Api {
    /// As the pod's environment and its service account say.
    pub fn from_pod() -> Result<Self, SecretError> {
        let variable =
            |name: &str| std::env::var(name).map_err(|_| SecretError::NoPod(format!("{name} is not set")));
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        let port = port.parse().map_err(|_| SecretError::NoPod(format!("{port:?} is not a port")))?;
        Self::new(variable("KUBERNETES_SERVICE_HOST")?, port, Path::new(ACCOUNT))
    }

    /// With the files of an account.
    pub fn new(host: String, port: u16, account: &Path) -> Result<Self, SecretError> {
        let unreadable =
            |path: PathBuf| move |error| SecretError::NoPod(format!("{}: {error}", path.display()));
        let read = |name: &str| {
            let path = account.join(name);
            std::fs::read_to_string(&path).map(|text| text.trim().to_owned()).map_err(unreadable(path))
        };
        let invalid = |error: &dyn std::fmt::Display| SecretError::NoPod(format!("ca.crt: {error}"));
        let mut roots = RootCertStore::empty();
        for root in CertificateDer::pem_slice_iter(read("ca.crt")?.as_bytes()) {
            roots.add(root.map_err(|error| invalid(&error))?).map_err(|error| invalid(&error))?;
        }
        let provider = Arc::new(tls_provider::ring());
        let tls = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let tls = tls.map_err(|error| invalid(&error))?.with_root_certificates(roots).with_no_client_auth();
        Ok(Self { host, port, token: read("token")?, namespace: read("namespace")?, tls: Arc::new(tls) })
    }

    /// Makes a Secret; `false` if there is one of this name, which stays as it is.
    pub fn create(&self, name: &str, entries: &[(&str, &str)]) -> Result<bool, SecretError> {
        match self.call("POST", "", &secret(name, entries).to_string())? {
            (200..=299, _) => Ok(true),
            (409, _) => Ok(false),
            (status, answer) => Err(refused(name, status, &answer)),
        }
    }

    /// Reads what an entry of a Secret holds.
    pub fn read<T: DeserializeOwned>(&self, name: &str, entry: &str) -> Result<T, SecretError> {
        let (status, answer) = self.call("GET", &format!("/{name}"), "")?;
        if status != 200 {
            return Err(refused(name, status, &answer));
        }
        let bytes = answer["data"][entry].as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
        let value = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        value.ok_or_else(|| SecretError::Foreign(name.to_owned(), entry.to_owned()))
    }

    fn call(&self, method: &str, below: &str, body: &str) -> Result<(u16, Value), SecretError> {
        let address = format!("{}:{}", self.host, self.port);
        self.exchange(method, below, body).map_err(|error| SecretError::Unreachable(address, error))
    }

    fn exchange(&self, method: &str, below: &str, body: &str) -> io::Result<(u16, Value)> {
        let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
        let socket = TcpStream::connect((self.host.as_str(), self.port))?;
        socket.set_read_timeout(Some(LIMIT))?;
        socket.set_write_timeout(Some(LIMIT))?;
        let client = ClientConnection::new(Arc::clone(&self.tls), name).map_err(io::Error::other)?;
        let mut stream = StreamOwned::new(client, socket);
        let host = match self.host.parse() {
            Ok(IpAddr::V6(address)) => format!("[{address}]"),
            _ => self.host.clone(),
        };
        let namespace = &self.namespace;
        let token = &self.token;
        let length = body.len();
        // Version 1.0, so that the answer comes in one piece and ends with the connection.
        let request = format!(
            "{method} /api/v1/namespaces/{namespace}/secrets{below} HTTP/1.0\r\nHost: {host}\r\n\
             Authorization: Bearer {token}\r\nAccept: application/json\r\nContent-Type: application/json\r\n\
             Content-Length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes())?;
        let mut answer = Vec::new();
        match stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut answer) {
            // Some close without a goodbye; whether the answer is whole shows when it is read.
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
            _ => {}
        }
        parse(&answer).ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidData, "its response is not valid HTTP with JSON")
        })
    }
}

/// The manifest of a Secret.
pub(super) fn secret(name: &str, entries: &[(&str, &str)]) -> Value {
    let entries: BTreeMap<_, _> = entries.iter().copied().collect();
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": name, "labels": { "app.kubernetes.io/name": "roadstead" } },
        "stringData": entries,
    })
}

fn parse(answer: &[u8]) -> Option<(u16, Value)> {
    let text = std::str::from_utf8(answer).ok()?;
    let (head, body) = text.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    Some((status, serde_json::from_str(body).ok()?))
}

fn refused(name: &str, status: u16, answer: &Value) -> SecretError {
    let message = answer["message"].as_str().unwrap_or("without a reason").to_owned();
    SecretError::Refused { name: name.to_owned(), status, message }
}

#[cfg(test)]
mod tests;
