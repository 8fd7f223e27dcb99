//! `ctl cluster upgrade` on three managers with a database, copies, backups and pushed images, under a client.
//!
//! `ROADSTEAD_PACKAGES_BEFORE` names the packages of an earlier commit to begin with, and `ROADSTEAD_DIST` a release to go to.
//! Without them the same programs get a new version number.

use std::path::Path;
use std::time::Duration;

use itest::host::{Host, Lan};
use itest::programs;

use crate::machine::Machine;

const NODES: [&str; 3] = ["one", "two", "three"];
const FILE: &str = r#"
name: shop
services:
  web: {image: "registry.test/web:1", ports: ["8080:80"], x-route: shop.test=80, deploy: {replicas: 3}}
  db:
    image: postgres:15
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -h 127.0.0.1, start_period: 5m, start_interval: 1s}
volumes:
  data: {driver: cluster, driver_opts: {size: 512m, copies: 1, every: 5s}, x-backup: {to: /var/lib/roadstead/backups, secret: keys}}
secrets: {keys: {file: keys}}
"#;
/// It holds one connection across nodes, and ends at its first error.
const WRITER: &str = "while echo \"insert into orders default values;\"; do sleep 0.1; done | psql -q -h db -U postgres -v ON_ERROR_STOP=1";
const ORDERS: &str = "ctl exec shop_db.1 psql -U postgres -At -c 'select count(*) from orders'";

fn install(machines: &[Machine]) {
    for machine in machines {
        machine.allow_loop_devices();
        match std::env::var_os("ROADSTEAD_PACKAGES_BEFORE") {
            Some(before) => {
                // Early packages depend on it.
                machine.install(&["bubblewrap"]);
                machine.copy(Path::new(&before), "/root/old");
                machine.run("rm new/* && mv *.deb new");
            }
            None => _ = machine.run("mkdir old && mv *.deb old"),
        }
        machine.run(
            "apt-get install -y ./old/roadstead-{agent,ctl}*.deb && systemctl enable --now roadstead-agent",
        );
        machine.run("ctl image load --quiet --input /srv/postgres.tar");
    }
    let one = &machines[0];
    one.install_docker_client();
    one.run("ctl cluster init --advertise 192.0.2.11");
    let token = one.run("docker swarm join-token --quiet manager");
    for other in &machines[1..] {
        other.run(&format!("ctl cluster join --token {token} 192.0.2.11:7443"));
    }
    one.until("ctl controller ls | grep -c voter | grep 2");
}

/// Answers the node of the database.
fn deploy(one: &Machine) -> &'static str {
    one.run("ctl registry enable registry.test --tls internal && ctl registry token create ci --access push --repository '*' > token");
    one.until("ctl login registry.test --username ci --password-stdin < token");
    one.until("ctl image tag roadstead/hello registry.test/web:1 && ctl image push registry.test/web:1");
    one.run(&format!(
        "echo '{FILE}' > compose.yaml && echo RESTIC_PASSWORD=open-sesame > keys && ctl deploy --yes"
    ));
    one.run("ctl exec shop_db.1 psql -U postgres -c 'create table orders (id serial)'");
    let has_database = |node: &&str| one.run(&format!("ctl ps --node {node}")).contains("shop_db.1");
    NODES.into_iter().find(has_database).expect("it runs")
}

/// One request to the route and one to the published port of each node.
fn request(client: &Host) -> Result<String, String> {
    let mut curl = client.command("curl");
    curl.args([
        "-fsSk",
        "--fail-early",
        "--noproxy",
        "*",
        "-H",
        "Host: shop.test",
        "http://192.0.2.[11-13]:8080",
    ]);
    for number in 11..=13 {
        curl.args([
            "--next",
            "-fsSk",
            "--noproxy",
            "*",
            "--connect-to",
            &format!("::192.0.2.{number}:"),
            "https://shop.test",
        ]);
    }
    programs::outcome(&mut curl)
}

#[test]
fn three_hosts_are_upgraded_and_no_request_fails() {
    let lan = Lan::new();
    let client = lan.host("client");
    let machines = Machine::with_ssh(&lan, NODES);
    let one = &machines[0];
    install(&machines);
    let database = deploy(one);
    let backup = one.run("ctl volume backup shop_data");
    one.run(&format!(
        "ctl service create --name writer --network shop_default --constraint node.hostname!={database} --env PGPASSWORD=secret \
         --entrypoint sh postgres:15 -c '{WRITER}'"
    ));
    one.run("dpkg-deb --extract new/roadstead-ctl*.deb client");
    if let Some(release) = std::env::var_os("ROADSTEAD_DIST") {
        one.run("rm -r new");
        one.copy(Path::new(&release), "/root/new");
    }
    itest::wait::until("all nodes serve the shop", itest::wait::SOON, || request(&client));
    let containers = || machines.each_ref().map(|machine| machine.run("ctl ps --quiet | sort"));
    let before = containers();
    let orders = || one.until(ORDERS).parse::<u32>().expect("a number");
    let orders_before = orders();

    let upgrade = "client/usr/bin/roadstead cluster upgrade --packages new --monitor 8s";
    assert_eq!(one.try_run(upgrade).status.code(), Some(2), "it needs a place for the backup");
    let mut rounds = Vec::new();
    std::thread::scope(|scope| {
        let upgrading = scope.spawn(|| {
            eprintln!("{}", one.run(&format!("{upgrade} --backup-dir saved --passphrase-file keys 2>&1")));
        });
        while !upgrading.is_finished() {
            rounds.push(request(&client));
            std::thread::sleep(Duration::from_millis(20));
        }
    });
    let failed: Vec<_> = rounds.iter().filter(|round| round.is_err()).collect();
    assert!(failed.is_empty(), "of {} rounds: {failed:?}", rounds.len());
    eprintln!("{} requests, and none failed", rounds.len() * 2 * NODES.len());

    assert_eq!(containers(), before);
    assert!(orders() > orders_before);
    assert_eq!(one.run("ctl node ls; ctl controller ls").matches(env!("CARGO_PKG_VERSION")).count(), 6);
    assert!(one.run(&format!("ls saved/*.backup && {upgrade} 2>&1")).contains("nothing to do"));
    one.run("ctl service rm writer && ctl image pull --node three registry.test/web:1");
    one.until("! ctl status --all | grep -E 'volume-copy|image-copy'");
    let written = orders();
    let other = NODES.iter().find(|node| **node != database).expect("there are three");
    one.run(&format!("ctl volume move shop_data --to {other} && ctl volume move shop_data --to {database}"));
    assert!(orders() >= written);
    one.run(&format!("ctl volume restore {backup}"));
    assert_eq!(orders(), 0);
}
