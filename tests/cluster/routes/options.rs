//! The options of a route and of the agent arrive at the router.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use itest::controllers::Controllers;
use itest::host::Lan;
use itest::node::Node;
use itest::{programs, wait};

use super::HELLO;
use crate::SOON;

#[test]
fn limits_cookies_ports_and_the_access_log_are_as_asked() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let host = lan.host("one");
    let root = dir.path();
    let controller = Controllers::start(std::slice::from_ref(&host), root);
    let read = |file: &str, text: &str| {
        wait::until(&format!("{file} says {text}"), SOON, || {
            let log = std::fs::read_to_string(root.join(file)).unwrap_or_default();
            if log.contains(text) { Ok(()) } else { Err(log) }
        });
    };
    let options = format!(
        "--router-http 127.0.0.1:8080 --router-https 127.0.0.1:8443 --router-trusted-proxy 127.0.0.1/32 \
         --router-client-header CF-Connecting-IP --router-health-path /up --router-idle-timeout 1s \
         --router-access-log {}",
        root.join("access.log").display()
    );
    let options = options.split(' ').collect::<Vec<_>>();
    let _node = Node::new(&controller, &host, "n0").with_flags(&options).start();
    controller.wait_for_nodes(1);
    let squatter = host.listen("127.0.0.1:8080");
    let create = format!(
        "service create --name web --route a.test=80,allow-http,sticky=pin,max-body=4 --route b.test=80,tls=off,rate=2/h \
         --route c.test=80 --route d.test,tls=off,redirect=https://a.test,redirect-status=302 \
         --route e.test=80,tls=off,response-timeout=300ms {HELLO}"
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
        let response =
            curl("a.test", &["-H", "X-Forwarded-For: 198.51.100.9", "-H", "CF-Connecting-IP: 198.51.100.7"]);
        if response.contains("set-cookie: pin=") { Ok(()) } else { Err(response) }
    });
    let status =
        |name: &str, more: &[&str]| curl(name, more).split(' ').nth(1).unwrap_or_default().to_owned();
    assert_eq!(status("a.test", &["-d", "12345"]), "413");
    assert_eq!([(); 3].map(|()| status("b.test", &[])), ["200", "200", "429"]);
    assert!(curl("c.test", &["--interface", "127.0.0.2"]).contains("location: https://c.test:8443/"));
    assert!(curl("c.test", &[]).contains("location: https://c.test/"), "a proxy's clients use its port");
    assert_eq!(status("d.test", &[]), "302");
    assert_eq!(status("e.test", &["--request-target", "/slow?ms=9000"]), "504");
    assert_eq!(["/up", "/ping"].map(|path| status("127.0.0.1", &["--request-target", path])), ["200", "404"]);
    read("access.log", "198.51.100.7");
    let idle = host.spawn(|| {
        let mut stream = TcpStream::connect("127.0.0.1:8080")?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        stream.write_all(b"GET /up HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")?;
        stream.read_to_end(&mut Vec::new())
    });
    idle.join().expect("it does not panic").expect("the router closes an idle connection");
}

#[test]
fn a_cluster_refuses_more_routes_than_its_limit() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let host = lan.host("one");
    let controller = Controllers::start(std::slice::from_ref(&host), dir.path());
    let create = |service: usize, count: usize| {
        let routes: Vec<String> =
            (0..count).map(|n| format!("--route=h{n}.s{service}.test=80,tls=off")).collect();
        let line =
            format!("service create --detach --replicas 0 --name s{service} {} {HELLO}", routes.join(" "));
        programs::output(&mut itest::ctl::ctl(&host, dir.path(), &line.split(' ').collect::<Vec<_>>()))
    };
    for service in 0..100 {
        let output = create(service, 50);
        assert!(output.status.success(), "{}", programs::said(&output));
    }
    let (_, said) = crate::failure(&create(100, 1));
    assert!(said.contains("a cluster has at most 5000 routes"), "{said}");
    controller.ctl(&["service", "rm", "s0"]);
    assert!(create(100, 1).status.success());
}
