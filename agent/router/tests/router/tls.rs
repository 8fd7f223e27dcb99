//! Certificates and TLS versions.

use agent_router::Certificate;

use crate::backends::echo;
use crate::harness::{HOST, Router, certificate, route};

/// What OpenSSL's client prints.
async fn handshake(router: &Router, args: &[&str]) -> String {
    let mut openssl = tokio::process::Command::new("openssl");
    openssl.args(["s_client", "-connect", &router.https.to_string()]).args(args);
    String::from_utf8_lossy(&openssl.stdin(std::process::Stdio::null()).output().await.unwrap().stdout).into()
}

#[tokio::test]
async fn the_server_name_chooses_the_certificate_in_tls_1_2_and_1_3() {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    router.change(|config| config.certificates.push(certificate("*.shop.test"))).await;
    for version in [["--tls-max", "1.2"], ["--tlsv1.3", "--http2"]] {
        assert_eq!(router.codes(&[version[0], version[1], "https://shop.test/"]).await, "200");
        assert_eq!(router.codes(&[version[0], version[1], "https://www.shop.test/"]).await, "404");
    }
    assert!(
        handshake(&router, &["-servername", "a.b.shop.test"]).await.contains("no peer certificate available")
    );
    let nameless = handshake(&router, &["-noservername"]).await;
    assert!(
        nameless.contains("BEGIN CERTIFICATE") && !nameless.contains(&router.config.certificates[0].chain)
    );
    router.change(|config| config.certificates[0] = certificate(HOST)).await;
    assert!(handshake(&router, &["-servername", HOST]).await.contains(&router.config.certificates[0].chain));
    assert!(!format!("{:?}", router.config).contains("PRIVATE"));
}

#[tokio::test]
async fn only_an_acme_server_gets_the_certificate_of_a_challenge() {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    let mut params = rcgen::CertificateParams::new([HOST.to_owned()]).unwrap();
    params.custom_extensions.push(rcgen::CustomExtension::new_acme_identifier(&[7; 32]));
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let chain = params.self_signed(&key).unwrap().pem();
    let challenge = Certificate { names: vec![HOST.into()], chain: chain.clone(), key: key.serialize_pem() };
    router.change(|config| config.tls_challenges = vec![challenge]).await;
    let shown = handshake(&router, &["-servername", HOST, "-alpn", "acme-tls/1"]).await;
    assert!(shown.contains(&chain) && shown.contains("ALPN protocol: acme-tls/1"), "{shown}");
    assert_eq!(router.codes(&["https://shop.test/"]).await, "200");
}
