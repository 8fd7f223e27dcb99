//! Docker's client on another machine: over TLS, with a certificate, and not without.

use std::path::Path;
use std::process::Command;

use itest::host::Host;
use itest::programs;
use itest::solo::Solo;

use crate::{clients, scratch};

/// An authority, and certificates of it for both sides, made as Docker's guide makes them.
fn certificates(folder: &Path) {
    let made = |words: &str| {
        let mut command = Command::new("openssl");
        programs::succeed(command.args(words.split(' ')).current_dir(folder));
    };
    made("req -x509 -newkey rsa:2048 -nodes -keyout ca-key.pem -out ca.pem -days 2 -subj /CN=harbour");
    for (name, file) in [("server", "server-"), ("client", "")] {
        let uses = if name == "server" { "serverAuth" } else { "clientAuth" };
        let extensions = format!("subjectAltName=IP:127.0.0.1\nextendedKeyUsage={uses}\n");
        std::fs::write(folder.join(name), extensions).expect("a file");
        made(&format!("req -newkey rsa:2048 -nodes -keyout {file}key.pem -out {name}.csr -subj /CN={name}"));
        made(&format!(
            "x509 -req -in {name}.csr -CA ca.pem -CAkey ca-key.pem -CAcreateserial -days 2 -extfile {name} -out {file}cert.pem"
        ));
    }
}

#[test]
fn clients_of_other_machines_need_a_certificate() {
    programs::need("openssl", "openssl");
    let host = Host::new("remote");
    let dir = scratch();
    certificates(dir.path());
    let socket = format!("tcp://127.0.0.1:2376,certs={}", dir.path().display());
    let solo = Solo::start_with(&host, dir.path(), &["--docker-socket", &socket]);
    solo.ctl(&["container", "create", "--name", "afar", "roadstead/hello"]);

    for client in clients() {
        let ask = |words: &[&str]| {
            let mut command = host.command(&client);
            command
                .env("DOCKER_CERT_PATH", dir.path())
                .env_remove("DOCKER_HOST")
                .env_remove("DOCKER_CONTEXT");
            programs::output(command.args(["-H", "tcp://127.0.0.1:2376"]).args(words))
        };
        let seen = ask(&["--tlsverify", "ps", "-a", "--format", "{{.Names}}"]);
        assert_eq!(String::from_utf8_lossy(&seen.stdout).trim(), "afar", "{}", programs::said(&seen));
        let output = ask(&["--tlsverify", "run", "--rm", "--env", "PORT=none", "roadstead/hello"]);
        assert_eq!(output.status.code(), Some(1), "{}", programs::said(&output));
        assert!(programs::said(&output).contains("not a number"), "{}", programs::said(&output));
        let ca = dir.path().join("ca.pem").display().to_string();
        for words in [&["ps"][..], &["--tls", "--tlscacert", &ca, "--tlscert", "", "--tlskey", "", "ps"]] {
            let refused = ask(words);
            assert!(!refused.status.success(), "{words:?}: {}", programs::said(&refused));
        }
    }
}
