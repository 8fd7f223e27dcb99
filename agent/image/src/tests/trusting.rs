//! Certificates and what is done without them: the one that Docker's instructions make, registries that are called insecure,
//! and Debian's docker-registry as the plain one behind either.

use std::process::Command;

use super::pushing::push;
use super::real_registry::Registry;
use super::server::{Answer, Certificate, Server, properly};
use super::*;
use crate::RegistrySettings;

fn trusting(certs: &Path) -> RegistryOptions {
    let settings = RegistrySettings::default().with_certs_dir(certs.to_path_buf());
    RegistryOptions { settings, ..RegistryOptions::default() }
}

/// `openssl req -x509`, as in <https://distribution.github.io/distribution/about/insecure/>.
fn self_signed(dir: &Path, name: &str) {
    let status = Command::new("openssl")
        .args(["req", "-newkey", "rsa:2048", "-nodes", "-sha256", "-x509", "-days", "365"])
        .args(["-keyout", "domain.key", "-out", "domain.crt", "-subj", "/CN=registry"])
        .args(["-addext", &format!("subjectAltName = {name}")])
        .current_dir(dir)
        .stderr(std::process::Stdio::null())
        .status();
    assert!(status.expect("openssl is missing: install the package openssl").success());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_certificate_of_dockers_instructions_is_trusted_for_its_host() {
    let dir = tempfile::tempdir().unwrap();
    self_signed(dir.path(), "IP:127.0.0.1");
    let tls = format!("tls: {{certificate: {0}/domain.crt, key: {0}/domain.key}}", dir.path().display());
    let registry = Registry::start_with(&tls).await;
    let certs = dir.path().join("certs.d");
    let own = certs.join(&registry.address);
    fs::create_dir_all(&own).unwrap();
    fs::copy(dir.path().join("domain.crt"), own.join("ca.crt")).unwrap();
    let host = Host::with(trusting(&certs)).await;
    let name = reference(&format!("{}/app:1", registry.address));
    let layers = vec![tar_of(&[("a", b"small")]), tar_of(&[("b", &noise(5 << 20))])];
    host.images.import(&name, layers, json!({"config": {"Cmd": ["/x"]}})).await.unwrap();
    let (pushed, _) = push(&host, &name).await.unwrap();
    let other = Host::with(trusting(&certs)).await;
    assert_eq!(other.pull(&name.to_string()).await.unwrap().manifest_digest, pushed.digest);
    // Nobody else is who it names, whatever directory it lies in.
    self_signed(dir.path(), "DNS:registry.example");
    fs::copy(dir.path().join("domain.crt"), own.join("ca.crt")).unwrap();
    let fault = Host::with(trusting(&certs)).await.pull(&name.to_string()).await.unwrap_err();
    assert!(matches!(fault, PullError::Untrusted { .. }), "{fault}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_that_vouches_for_itself_has_its_dates_and_its_host() {
    let authority = |params: &mut rcgen::CertificateParams| {
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    };
    let dated = |from: i32, to: i32| {
        move |params: &mut rcgen::CertificateParams| {
            params.not_before = rcgen::date_time_ymd(from, 1, 1);
            params.not_after = rcgen::date_time_ymd(to, 1, 1);
        }
    };
    for (what, certificate, works) in [
        ("an authority", Certificate::with(&["127.0.0.1"], authority), true),
        ("none", Certificate::new(&["127.0.0.1"]), true),
        ("expired", Certificate::with(&["127.0.0.1"], dated(2001, 2002)), false),
        ("of the future", Certificate::with(&["127.0.0.1"], dated(2901, 2902)), false),
        ("of another host", Certificate::with(&["127.0.0.2"], authority), false),
    ] {
        let image = Pushed::small();
        let certs = tempfile::tempdir().unwrap();
        let server =
            Server::start_at("127.0.0.1", Some(&certificate), move |seen| properly(&image, seen)).await;
        certificate.trust(certs.path(), &server.address);
        let outcome =
            Host::with(trusting(certs.path())).await.pull(&format!("{}/app:1", server.address)).await;
        match outcome {
            Ok(_) => assert!(works, "{what}"),
            Err(PullError::Untrusted { .. }) => assert!(!works && server.seen().is_empty(), "{what}"),
            Err(fault) => panic!("{what}: {fault}"),
        }
    }
}

/// `--insecure-registry` is TLS with any certificate, and plain http where there is no TLS
/// (<https://docs.docker.com/reference/cli/dockerd/#insecure-registries>).
#[tokio::test(flavor = "multi_thread")]
async fn an_insecure_registry_is_spoken_to_in_whatever_way_it_can() {
    let certificate = Certificate::new(&["somebody.example"]);
    for certificate in [Some(&certificate), None] {
        let image = Pushed::small();
        let serve = move |seen: &super::server::Seen| match seen.path.as_str() {
            "/v2/" => Answer::ok(b"{}"),
            _ => properly(&image, seen),
        };
        let server = Server::start_at("127.0.0.4", certificate, serve).await;
        let name = format!("{}/app:1", server.address);
        for insecure in [server.address.clone(), "127.0.0.4/32".to_owned()] {
            let settings = RegistrySettings::default().with_insecure([insecure]);
            let settings = settings.with_certs_dir("/nonexistent".into());
            let host = Host::with(RegistryOptions { settings, ..RegistryOptions::default() }).await;
            host.pull(&name).await.unwrap();
        }
        let asked = server.seen().iter().filter(|seen| seen.path == "/v2/").count();
        assert_eq!(asked, if certificate.is_some() { 2 } else { 0 }, "once by each host");
    }
}
