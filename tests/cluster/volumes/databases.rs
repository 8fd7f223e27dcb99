//! PostgreSQL and MariaDB under load on XFS: each snapshot, copy and backup passes the database's own check, and has every
//! write that was acknowledged before it. `ROADSTEAD_ROUNDS` takes so many of each.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Instant;

use itest::writer::{Database, Writer};
use itest::{programs, wait};

use super::{App, TIMEOUT, on_nodes, rounds};

struct Server {
    name: &'static str,
    database: Database,
    port: u16,
    data: &'static str,
    command: &'static str,
    check: &'static str,
}

const SERVERS: [Server; 2] = [
    Server {
        name: "postgres",
        database: Database::Postgres,
        port: 5432,
        data: "/var/lib/postgresql/data",
        command: "postgres -c hba_file=/var/lib/postgresql/hba.conf",
        check: "pg_amcheck -U postgres --install-missing --heapallindexed postgres",
    },
    Server {
        name: "mariadb",
        database: Database::Maria,
        port: 3306,
        data: "/var/lib/mysql",
        command: "--skip-grant-tables",
        check: "mariadb-check --all-databases --extended >/tmp/said; ! grep -i -e error -e corrupt /tmp/said",
    },
];

/// All hosts of a test see the laptop's files.
fn hba_mount(app: &App<'_>) -> String {
    format!("{}/hba.conf:/var/lib/postgresql/hba.conf:ro", app.project.display())
}

fn deploy(app: &App<'_>) {
    let mut build = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/zoo/build"));
    for archive in programs::succeed(build.args(["postgres", "mariadb"])).lines() {
        for node in &app.cluster.nodes {
            app.ctl(&format!("image load -q --node {} -i {archive}", node.name));
        }
    }

    app.write("hba.conf", "local all all trust\nhost all all all trust\n");
    let hba = hba_mount(app);
    let mut services = String::new();
    let mut volumes = String::new();
    for Server { name, port, data, command, .. } in SERVERS {
        services += &format!(
            "  {name}: {{image: 'localhost/zoo/{name}:1', command: {command}, restart: always, ports: ['{port}:{port}'], \
             volumes: ['{name}:{data}', '{hba}'], environment: [POSTGRES_PASSWORD=sesame, MARIADB_ROOT_PASSWORD=sesame]}}\n"
        );
        volumes += &format!(
            "  {name}: {{driver: cluster, driver_opts: {{size: 1g, copies: 1, every: 2s}}, \
             x-backup: {{to: {}/store, secret: keys}}}}\n",
            app.root().display()
        );
    }
    app.write("keys", "RESTIC_PASSWORD=sesame\n");
    app.deploy(&format!("services:\n{services}volumes:\n{volumes}secrets: {{keys: {{file: keys}}}}"));
}

/// Starts a second server on the volume `taken`, and then deletes both.
fn check(app: &App<'_>, server: &Server, acknowledged: &BTreeSet<u32>) {
    let Server { name, database, port, data, command, check } = *server;
    let node = &app.cluster.nodes[app.holder("taken")];
    let hba = hba_mount(app);
    let on = format!("--node {}", node.name);
    app.ctl(&format!(
        "run {on} -d --name check -p 7000:{port} -v taken:{data} -v {hba} localhost/zoo/{name}:1 {command}"
    ));

    let address = format!("{}:7000", node.host.address()).parse().expect("it is an address");
    let rows = wait::until("it has recovered", TIMEOUT, || {
        let read = app.laptop.host.spawn(move || database.read(address)).join().expect("it does not panic");
        read.map_err(|error| error.to_string())
    });
    let found: BTreeSet<u32> = rows.iter().flat_map(|id| id.parse()).collect();
    assert!(acknowledged.is_subset(&found), "{name} lacks {:?}", acknowledged.difference(&found));
    programs::succeed(app.command(&format!("exec {on} check sh -ec")).arg(check));

    app.ctl(&format!("rm {on} --force check"));
    app.ctl("volume rm --cluster --now taken");
}

/// Waits until the copy of a volume is from after this call, and fills the volume `taken` from its newest snapshot.
fn take_copy(app: &App<'_>, volume: &str) {
    let began = Instant::now();
    wait::until_true("the copy is updated", || {
        let elapsed = began.elapsed().as_millis();
        app.volume(volume)["cluster"]["copies"][0]["age_ms"]
            .as_u64()
            .is_some_and(|age| u128::from(age) < elapsed)
    });

    let node = &app.cluster.nodes[1 - app.holder(volume)];
    app.ctl(&format!("volume create --node {} --driver cluster taken", node.name));
    // The lock keeps the agent from deleting the snapshot meanwhile.
    let script =
        r#"cd "$0/$1/mnt/snapshots"; cd "$(ls | tail -n 1)"; flock --shared . cp -a . "$0/taken/data""#;
    programs::succeed(
        node.command("sh").args(["-ec", script]).arg(node.data().join("volumes/all")).arg(volume),
    );
}

#[test]
fn snapshots_copies_and_backups_have_every_acknowledged_write() {
    on_nodes(2, |app| {
        deploy(app);
        let nodes: Vec<&str> = app.cluster.nodes.iter().map(|node| node.host.address()).collect();
        let writers =
            SERVERS.each_ref().map(|it| Writer::start(app.laptop.host, it.database, it.port, &nodes));

        for _ in 0..rounds(2) {
            for (server, writer) in SERVERS.iter().zip(&writers) {
                let volume = format!("app_{}", server.name);
                assert_eq!(app.volume(&volume)["cluster"]["filesystem"], "xfs");

                let acknowledged = writer.acknowledged();
                app.ctl(&format!("volume snapshot {volume}@round"));
                app.ctl(&format!("volume restore {volume}@round --as taken"));
                check(app, server, &acknowledged);
                app.laptop.wait_for_success(&format!("volume snapshot rm {volume}@round"));

                let acknowledged = writer.acknowledged();
                take_copy(app, &volume);
                check(app, server, &acknowledged);

                let acknowledged = writer.acknowledged();
                let backup = app.ctl(&format!("volume backup {volume}"));
                app.ctl(&format!("volume restore {} --as taken", backup.trim()));
                check(app, server, &acknowledged);
            }
        }
    });
}
