//! Against a server that speaks TLS and HTTP as Kubernetes' API does, for as many calls as the test makes.

use std::net::TcpListener;
use std::thread::JoinHandle;

use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::{ServerConfig, ServerConnection};

use super::*;

/// Answers each connection with the next of `answers`, and returns what it was asked.
fn server(answers: Vec<(u16, Value)>) -> (Api, JoinHandle<Vec<String>>) {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let certificate =
        CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap().self_signed(&key).unwrap();
    let account = tempfile::tempdir().unwrap();
    for (name, text) in
        [("ca.crt", certificate.pem()), ("token", "t0ken\n".into()), ("namespace", "apps".into())]
    {
        std::fs::write(account.path().join(name), text).unwrap();
    }
    let provider = Arc::new(tls_provider::ring());
    let tls = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let tls = tls.with_no_client_auth().with_single_cert(vec![certificate.der().clone()], key).unwrap();
    let tls = Arc::new(tls);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let asked = std::thread::spawn(move || {
        let one = |(status, body)| answer(&listener, Arc::clone(&tls), status, &body);
        answers.into_iter().map(one).collect()
    });
    (Api::new("127.0.0.1".into(), port, account.path()).unwrap(), asked)
}

fn answer(listener: &TcpListener, tls: Arc<ServerConfig>, status: u16, body: &Value) -> String {
    let (socket, _) = listener.accept().unwrap();
    let mut stream = StreamOwned::new(ServerConnection::new(tls).unwrap(), socket);
    let mut request = String::new();
    let mut buffer = [0; 4096];
    let is_whole = |request: &str| {
        let length = request.lines().find_map(|line| line.strip_prefix("Content-Length: "));
        let body = request.split_once("\r\n\r\n").map(|(_, body)| body.len().to_string());
        body.is_some() && body.as_deref() == length
    };
    while !is_whole(&request) {
        let read = stream.read(&mut buffer).unwrap();
        assert!(read > 0, "half a request: {request}");
        request.push_str(std::str::from_utf8(&buffer[..read]).unwrap());
    }
    write!(stream, "HTTP/1.0 {status} Word\r\nContent-Type: application/json\r\n\r\n{body}").unwrap();
    stream.conn.send_close_notify();
    stream.flush().unwrap();
    request
}

#[test]
fn a_secret_is_made_once() {
    let (api, asked) = server(vec![(201, json!({})), (409, json!({ "message": "already exists" }))]);
    assert!(api.create("keys", &[("token", "x")]).unwrap());
    assert!(!api.create("keys", &[("token", "y")]).unwrap());
    let asked = asked.join().unwrap();
    assert!(asked[0].starts_with("POST /api/v1/namespaces/apps/secrets HTTP/1.0\r\n"), "{}", asked[0]);
    assert!(asked[0].contains("\r\nAuthorization: Bearer t0ken\r\n"));
    assert!(asked[0].contains(r#""stringData":{"token":"x"}"#));
}

#[test]
fn a_secret_that_is_there_is_read() {
    let data = json!({ "data": { "keys.json": BASE64_STANDARD.encode("[1,2]") } });
    let (api, asked) = server(vec![(200, data.clone()), (200, data)]);
    assert_eq!(api.read::<Vec<u8>>("keys", "keys.json").unwrap(), [1, 2]);
    let foreign = api.read::<Vec<u8>>("keys", "other").unwrap_err().to_string();
    assert!(foreign.contains("keys") && foreign.contains("other"), "{foreign}");
    assert!(asked.join().unwrap()[0].starts_with("GET /api/v1/namespaces/apps/secrets/keys HTTP/1.0\r\n"));
}

#[test]
fn a_refusal_is_told_in_kubernetes_words() {
    let (api, asked) = server(vec![(403, json!({ "message": "secrets is forbidden" }))]);
    let refused = api.create("keys", &[]).unwrap_err().to_string();
    assert_eq!(refused, "Kubernetes refuses the Secret keys: 403 secrets is forbidden");
    asked.join().unwrap();
}

#[test]
fn only_the_servers_own_certificate_is_trusted() {
    let (stranger, _never_asked) = server(Vec::new());
    let (mut api, asked) = server(vec![(201, json!({}))]);
    api.tls = stranger.tls;
    let error = api.create("keys", &[]).unwrap_err().to_string();
    assert!(error.contains("cannot be reached"), "{error}");
    // Its handshake fails, too.
    assert!(asked.join().is_err());
}

#[test]
fn outside_of_a_pod_it_says_so() {
    let missing = Api::new("127.0.0.1".into(), 443, Path::new("/nonexistent")).unwrap_err().to_string();
    assert!(
        missing.starts_with("not running in a pod with a service account: /nonexistent/ca.crt"),
        "{missing}"
    );
}
