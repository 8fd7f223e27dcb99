//! `examples/shop` on three hosts without a registry: built, deployed, changed under load, broken, rolled back, removed.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use itest::dev::Dev;
use itest::host::{Host, Lan};
use itest::node::Node;
use itest::{programs, stand_ins, wait};

use super::Project;
use crate::SOON;

/// Requests to one node until it is told to stop.
struct Load {
    stop: Arc<AtomicBool>,
    client: JoinHandle<(usize, Vec<String>)>,
}

impl Load {
    fn start(from: &Host, to: &Host) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let address = format!("{}:8088", to.address());
        let stopped = Arc::clone(&stop);
        let request = move || -> std::io::Result<String> {
            let mut connection = TcpStream::connect(&address)?;
            let mut answer = String::new();
            connection.set_read_timeout(Some(crate::SOON))?;
            connection.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
            connection.read_to_string(&mut answer).map(|_| answer)
        };
        let client = from.spawn(move || {
            let mut served = 0;
            let mut failed = Vec::new();
            while !stopped.load(Ordering::Relaxed) {
                match request() {
                    Ok(answer) if answer.contains("The shop is") => served += 1,
                    other => failed.push(format!("{other:?}")),
                }
                std::thread::sleep(Duration::from_millis(10));
            }
            (served, failed)
        });
        Self { stop, client }
    }

    #[track_caller]
    fn lost_nothing(self) {
        self.stop.store(true, Ordering::Relaxed);
        let (served, failed) = self.client.join().expect("the client ends");
        eprintln!("{served} requests were served and {} failed", failed.len());
        assert!(served > 100 && failed.is_empty(), "{served} served; {failed:#?}");
    }
}

#[test]
fn a_shop_is_built_deployed_changed_broken_and_removed() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = ["n0", "n1", "n2"].map(|name| lan.host(name));
    let outside = lan.host("client");
    let at = |host: &Host, port: u16| format!("{}:{port}", host.address());
    let controller = at(&hosts[0], 7443);
    let dev =
        Dev::start(&hosts[0], dir.path(), &["--controller", &controller, "--agent", &at(&hosts[0], 7444)]);
    let _nodes = [1, 2].map(|number| Node::new(&dev, &hosts[number], &format!("n{number}")).start());
    for image in ["busybox", "postgres:15", "redis:7"] {
        stand_ins::provide(&dev, &[], image);
    }
    let shop = Project::new(&dev, &hosts[0], "project");
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/shop/.");
    programs::succeed(Command::new("cp").args(["-a", example]).arg(&shop.folder));
    wait::until("three nodes are ready", SOON, || match shop.ctl("node ls") {
        nodes if nodes.matches("ready").count() == 3 => Ok(()),
        nodes => Err(nodes),
    });
    let networks = shop.names("network");
    let before = on_nodes(&shop);

    deploy(&shop, &hosts);
    let load = Load::start(&outside, &hosts[2]);
    change(&shop);
    break_it(&shop);
    roll_back(&shop);
    load.lost_nothing();

    shop.ctl("stack rm --volumes --rmi --force shop");
    for kind in ["stack", "service", "secret", "config"] {
        assert_eq!(shop.names(kind), [""; 0], "{kind}s");
    }
    assert_eq!(shop.names("network"), networks);
    assert_eq!(on_nodes(&shop), before);
}

/// The containers, volumes and images of the nodes that joined.
fn on_nodes(shop: &Project<'_>) -> Vec<String> {
    let lists = ["container ls --all", "volume ls", "image ls"];
    let of = |node| {
        lists.map(|list| format!("{node}: {list}: {}", shop.ctl(&format!("{list} --quiet --node {node}"))))
    };
    ["n1", "n2"].into_iter().flat_map(of).collect()
}

fn deploy(shop: &Project<'_>, hosts: &[Host]) {
    let said = shop.ctl("deploy --yes");
    assert!(said.contains("shop: 5 services are new, 2 networks are new, 2 secrets are new"), "{said}");
    assert!(said.contains("shop: db 1/1  migrate 1/1 done  queue 1/1  web 3/3  worker 1/1"), "{said}");
    let nodes: BTreeSet<_> =
        shop.dev.running("shop_web").iter().map(|task| task["node"].to_string()).collect();
    assert_eq!(nodes.len(), 3, "the image reached every node");
    assert!(!shop.ctl("stack ps shop").contains("failed"), "nothing started before what it depends on");
    let order = format!("http://{}:8088/cgi-bin/order?tea", hosts[1].address());
    assert_eq!(shop.dev.curl(&order).as_deref().map(str::trim), Ok("ordered tea"));
    wait::until("the worker stores the order", SOON, || match shop.ctl("stack logs shop worker") {
        logs if logs.contains("| stored order 1: tea") => Ok(()),
        logs => Err(logs),
    });
    assert!(said.contains("https://shop.localhost"), "{said}");
    for host in hosts {
        let mut curl = hosts[0].command("curl");
        curl.args([
            "-fsSk",
            "--resolve",
            &format!("shop.localhost:443:{}", host.address()),
            "https://shop.localhost/",
        ]);
        wait::until("every node serves HTTPS", SOON, || match programs::said(&programs::output(&mut curl)) {
            page if page.trim() == "The shop is open." => Ok(()),
            other => Err(other),
        });
    }
    assert!(shop.ctl("deploy --yes").contains("shop: no changes"), "an unchanged build is the same image");
}

/// The page, the banner and the key of every task of `web`.
#[track_caller]
fn web_has(shop: &Project<'_>, expected: &str) {
    for slot in 1..=3 {
        let files = "/www/index.html /www/banner.txt /run/secrets/api_key";
        assert_eq!(shop.ctl(&format!("exec shop_web.{slot} cat {files}")).trim(), expected);
    }
}

fn change(shop: &Project<'_>) {
    let database = shop.tasks("shop_db");
    shop.write("web/index.html", "The shop is new.\n");
    shop.edit(".env", "change-me-too", "second\nSHOP_BANNER=Sale:");
    let said = shop.ctl("deploy --yes");
    assert!(said.contains("shop: 1 service changes, 1 secret changes, 1 config changes"), "{said}");
    assert!(said.contains("3 tasks, one after the other, start-first, health-gated"), "{said}");
    web_has(shop, "The shop is new.\nSale:second");
    assert_eq!(shop.tasks("shop_db"), database);
}

/// `web` is updated while a migration that comes later fails: all of it has to go back.
fn break_it(shop: &Project<'_>) {
    shop.write("web/index.html", "The shop is broken.\n");
    shop.edit(".env", "second", "third");
    shop.write("schema.sql", "alter table no_such_table add price int;\n");
    let later = "      db:\n        condition: service_healthy\n";
    shop.edit("compose.yaml", later, &format!("{later}      web:\n        condition: service_healthy\n"));
    let said = shop.refused("deploy --yes", 7, "the deploy of shop failed: service shop_migrate:");
    assert!(
        said.contains("\"no_such_table\" does not exist") && said.contains("all of it was rolled back"),
        "{said}"
    );
    web_has(shop, "The shop is new.\nSale:second");
}

fn roll_back(shop: &Project<'_>) {
    shop.ctl("stack rollback --yes shop");
    web_has(shop, "The shop is open.\nWelcomechange-me-too");
    let revisions = shop.dev.json(&["stack", "revisions", "shop"]);
    let status: Vec<_> =
        revisions.as_array().into_iter().flatten().map(|one| one["status"].as_str()).collect();
    assert_eq!(status, ["deployed", "rolled back", "deployed", "deployed"].map(Some));
    assert_eq!((&revisions[0]["restores"], &revisions[0]["user"]), (&1.into(), &"admin".into()));
}
