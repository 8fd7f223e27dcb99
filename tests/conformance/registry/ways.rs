//! Ways to a registry that an administrator prescribes: through a proxy, and with a certificate of the host's own.

use itest::host::Lan;
use itest::registry::Registry;
use itest::relay::Relay;

use super::*;

/// Pulls an image and answers what was said, and whether it worked.
fn pull(solo: &Solo<'_>, name: &str) -> (bool, String) {
    let output = solo.try_ctl(&["image", "pull", "--quiet", name]);
    (output.status.success(), programs::said(&output))
}

/// A registry, a proxy and an agent, each on its own host, which all reach each other: that the proxy is asked is the
/// agent's doing.
#[test]
fn the_proxies_of_the_environment_are_asked_but_for_hosts_that_are_excepted() {
    let lan = Lan::new();
    let dir = scratch();
    let [store, gate, node] = ["store", "gate", "node"].map(|name| lan.host(name));
    let guarded_at = dir.path().join("guarded");
    std::fs::create_dir(&guarded_at).expect("a scratch directory");
    let plain = Registry::start(&store, dir.path());
    let guarded = Guarded::start_as(&store, &guarded_at, &[store.address()], false);
    let image = image::busybox(&["true"]);
    plain.push("app", "1", &image);
    guarded.put("app:1", &image);
    let at = |port: &str| format!("{}:{port}", store.address());
    let _outside = [("5000", "127.0.0.1:5000"), ("5443", ADDRESS)]
        .map(|(port, to)| Relay::between(&store, &at(port), to));
    let proxy_at = format!("{}:3128", gate.address());
    let proxy = Relay::proxy(&gate, &proxy_at);
    let settings = dir.path().join("registries.toml");
    let text = format!("[registry.{:?}]\nca = {:?}\n", at("5443"), guarded.ca());
    std::fs::write(&settings, text).expect("a scratch directory");
    let settings = settings.display().to_string();
    let flags = ["--registries", &settings, "--insecure-registry", &at("5000")];
    let through = format!("http://dora:secret@{proxy_at}");
    let variables = [("HTTP_PROXY", through.as_str()), ("HTTPS_PROXY", through.as_str()), ("NO_PROXY", "")];
    let login = |solo: &Solo<'_>| {
        let mut command = solo.command(&["login", "-u", USER, "--password-stdin", &at("5443")]);
        command.env("DOCKER_CONFIG", dir.path().join("docker"));
        let output = programs::output_of(&mut command, PASSWORD.as_bytes());
        assert!(output.status.success(), "{}", programs::said(&output));
        let mut command = solo.command(&["image", "pull", "--quiet", &format!("{}/app:1", at("5443"))]);
        programs::succeed(command.env("DOCKER_CONFIG", dir.path().join("docker")));
    };
    {
        let root = dir.path().join("through");
        std::fs::create_dir(&root).expect("a scratch directory");
        let solo = Solo::start_among(&node, &root, &flags, &variables);
        let (worked, said) = pull(&solo, &format!("{}/app:1", at("5000")));
        assert!(worked, "{said}");
        login(&solo);
        let heads = proxy.heads();
        let asked = |start: String| heads.iter().any(|head| head.starts_with(&start));
        assert!(asked(format!("GET http://{}/v2/app/manifests/1 ", at("5000"))), "{heads:?}");
        assert!(asked(format!("CONNECT {} ", at("5443"))), "{heads:?}");
        // The password of the proxy is the proxy's, and that of the registry went inside TLS.
        let basic = "proxy-authorization: basic zg9yytpzzwnyzxq=";
        assert!(heads.iter().all(|head| head.to_lowercase().contains(basic)), "{heads:?}");
        assert!(!heads.iter().any(|head| head.to_lowercase().contains("\nauthorization:")), "{heads:?}");
    }
    let before = proxy.heads().len();
    let root = dir.path().join("past");
    std::fs::create_dir(&root).expect("a scratch directory");
    let excepted = [variables[0], variables[1], ("NO_PROXY", store.address())];
    let solo = Solo::start_among(&node, &root, &flags, &excepted);
    let (worked, said) = pull(&solo, &format!("{}/app:1", at("5000")));
    assert!(worked, "{said}");
    login(&solo);
    assert_eq!(proxy.heads().len(), before, "the registry is excepted");
}

#[test]
fn a_registry_that_wants_a_certificate_gets_the_one_that_is_set_for_it() {
    let host = Host::new("mtls");
    let dir = scratch();
    let registry = Guarded::start_as(&host, dir.path(), &[], true);
    let settings = dir.path().join("registries.toml");
    let write = |more: &str| {
        let text = format!("[registry.{ADDRESS:?}]\nca = {:?}\n{more}", registry.ca());
        std::fs::write(&settings, text).expect("a scratch directory");
    };
    let login = |solo: &Solo<'_>| {
        let mut command = solo.command(&["login", "-u", USER, "--password-stdin", ADDRESS]);
        command.env("DOCKER_CONFIG", dir.path().join("docker"));
        let output = programs::output_of(&mut command, PASSWORD.as_bytes());
        (output.status.success(), programs::said(&output))
    };
    write("");
    let flag = settings.display().to_string();
    let mut solo = Solo::start_with(&host, dir.path(), &["--registries", &flag]);
    let (worked, said) = login(&solo);
    // It hangs up without a word that our side would get to see.
    assert!(!worked && said.contains("cannot reach registry"), "{said}");
    solo.stop();
    let [certificate, key] = ["client.pem", "client-key.pem"].map(|name| dir.path().join(name));
    write(&format!("client_certificate = {certificate:?}\nclient_key = {key:?}\n"));
    solo.start_again();
    let (worked, said) = login(&solo);
    assert!(worked, "{said}");
}
