//! The options of a route and of the agent arrive at the router.

use itest::host::Lan;
use itest::{node, programs, wait};

use super::HELLO;
use crate::SOON;
use crate::two_nodes::Controller;

#[test]
fn limits_cookies_ports_and_the_access_log_are_as_asked() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let host = lan.host("one");
    let root = dir.path();
    let address = format!("{}:7443", host.address());
    let controller = Controller::start(&host, root, &address);
    let read = |file: &str, text: &str| {
        wait::until(&format!("{file} says {text}"), SOON, || {
            let log = std::fs::read_to_string(root.join(file)).unwrap_or_default();
            if log.contains(text) { Ok(()) } else { Err(log) }
        });
    };
    let options = format!(
        "--router-http 127.0.0.1:8080 --router-https 127.0.0.1:8443 --router-trusted-proxy 127.0.0.1/32 \
         --router-access-log {}",
        root.join("access.log").display()
    );
    let options = options.split(' ').collect::<Vec<_>>();
    let listen = format!("{}:7444", host.address());
    let mut agent = node::agent_with(&host, root, "n0", &address, &listen, &options);
    controller.wait_for_nodes(1);
    let squatter = host.listen("127.0.0.1:8080");
    let create = format!(
        "service create --name web --route a.test=80,allow-http,sticky=pin,max-body=4 --route b.test=80,tls=off,rate=2/h \
         --route c.test=80 --route d.test,tls=off,redirect=https://a.test,redirect-status=302 {HELLO}"
    );
    controller.ctl(&create.split(' ').collect::<Vec<_>>());
    read("n0/agent.log", "not all routes are served on this node");
    drop(squatter);
    read("n0/agent.log", "the router has recovered");

    let curl = |name: &str, more: &[&str]| {
        let mut curl = host.command("curl");
        curl.args(["-si", "--noproxy", "*", "-H", &format!("Host: {name}"), "http://127.0.0.1:8080/"]);
        programs::said(&programs::output(curl.args(more))).to_lowercase()
    };
    wait::until("a task answers with a cookie", SOON, || {
        let response = curl("a.test", &["-H", "X-Forwarded-For: 198.51.100.7"]);
        if response.contains("set-cookie: pin=") { Ok(()) } else { Err(response) }
    });
    let status =
        |name: &str, more: &[&str]| curl(name, more).split(' ').nth(1).unwrap_or_default().to_owned();
    assert_eq!(status("a.test", &["-d", "12345"]), "413");
    assert_eq!([(); 3].map(|()| status("b.test", &[])), ["200", "200", "429"]);
    assert!(curl("c.test", &["--interface", "127.0.0.2"]).contains("location: https://c.test:8443/"));
    assert!(curl("c.test", &[]).contains("location: https://c.test/"), "a proxy's clients use its port");
    assert_eq!(status("d.test", &[]), "302");
    read("access.log", "198.51.100.7");
    drop(agent.stdin.take());
    agent.wait().expect("it was our child");
}
