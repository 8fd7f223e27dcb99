//! An application with a database and uploads (`endurance/project`), deployed to three nodes from a machine without an
//! agent. It goes through updates, crashes, drains, partitions and reboots, and loses nothing that it has acknowledged.

mod client;
mod overload;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use itest::cluster::{Cluster, PowerCuts};
use itest::ctl::{Ctl, text};
use itest::host::Lan;
use itest::{processes, programs, suite, wait};
use serde_json::Value;

use self::client::Client;

/// Only so that a test that has failed ends.
const TIMEOUT: Duration = Duration::from_secs(180);
const SERVICES: [&str; 5] = ["db", "queue", "web", "worker", "cron"];

/// What happens in one round: to the stack, to the task of a service, or to that task's node.
#[derive(Debug, Clone, Copy)]
enum Event {
    EditConfiguration,
    EditEnv,
    DatabaseImage(&'static str),
    Rollback,
    CrashController,
    Crash(&'static str),
    CrashAgent(&'static str),
    Partition(&'static str),
    Reboot(&'static str),
    /// With the volume that the node has.
    Drain(&'static str, &'static str),
}

/// The first so many rounds have each kind of event once.
const ONE_OF_EACH: usize = 10;
const ROUNDS: [Event; 20] = [
    Event::Crash("db"),
    Event::EditConfiguration,
    Event::Partition("db"),
    Event::DatabaseImage("2"),
    Event::Reboot("web"),
    Event::Drain("db", "docs_database"),
    Event::CrashController,
    Event::CrashAgent("db"),
    Event::EditEnv,
    Event::Rollback,
    Event::Reboot("queue"),
    Event::Crash("web"),
    Event::Crash("db"),
    Event::Partition("web"),
    Event::Reboot("db"),
    Event::Drain("web", "docs_uploads"),
    Event::Crash("queue"),
    Event::DatabaseImage("1"),
    Event::Crash("worker"),
    Event::Partition("queue"),
];

/// What the project's files say.
#[derive(Clone)]
struct Settings {
    title: usize,
    release: usize,
    database_tag: &'static str,
}

/// The stack `docs`, deployed from a laptop.
struct App<'h> {
    cluster: Cluster<'h>,
    lan: &'h Lan,
    laptop: Ctl<'h>,
    /// Its folder on the laptop.
    project: PathBuf,
    /// Of each deploy, the current one last.
    history: Vec<Settings>,
}

#[test]
fn nothing_acknowledged_is_lost_in_rounds_of_updates_and_faults() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = ["n0", "n1", "n2"].map(|name| lan.host(name));
    let controller = [lan.host("controller")];
    let laptop = lan.host("laptop");
    let cluster = Cluster::builder(&hosts, dir.path())
        .controllers(&controller)
        .power_cuts(PowerCuts::KeepWrites)
        .start();
    let project = copy_project(dir.path());
    let ctl = cluster.client(&laptop, &dir.path().join("laptop"));
    let mut app = App { cluster, lan: &lan, laptop: ctl, project, history: Vec::new() };
    app.load_images();
    app.deploy(Settings { title: 0, release: 0, database_tag: "1" });

    let client = Client::start(&laptop, &hosts);
    app.verify(&client);
    let rounds = suite::sized(&ROUNDS[..ONE_OF_EACH], &ROUNDS);
    for (round, &event) in (1..).zip(rounds) {
        let begun = Instant::now();
        eprintln!("round {round}: {event:?}");
        app.apply(round, event);
        app.verify(&client);
        eprintln!("    {:.1?}, {} uploads so far", begun.elapsed(), client.acknowledged().len());
    }
    let log = app.ctl("exec docs_db.1 cat /var/lib/postgresql/data/server.log");
    assert!(
        log.matches("ready to accept connections").count() >= suite::sized(4, 7),
        "it is the log of all servers: {log}"
    );
    assert!(!log.contains("PANIC") && !log.contains("lock file"), "{log}");
}

fn copy_project(root: &Path) -> PathBuf {
    let project = root.join("laptop/project");
    std::fs::create_dir(root.join("laptop")).expect("/tmp is writable");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/cluster/endurance/project");
    programs::succeed(Command::new("cp").args(["-a", source]).arg(&project));
    programs::need("busybox", "busybox-static");
    std::fs::copy("/bin/busybox", project.join("app/busybox")).expect("/tmp is writable");
    project
}

impl App<'_> {
    /// `ctl` on the laptop; its words are separated by spaces.
    fn command(&self, line: &str) -> Command {
        let mut command = self.laptop.command(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(&self.project);
        command
    }

    #[track_caller]
    fn ctl(&self, line: &str) -> String {
        programs::succeed(&mut self.command(line))
    }

    /// Instead of a registry.
    fn load_images(&self) {
        let build = concat!(env!("CARGO_MANIFEST_DIR"), "/zoo/build");
        let archives = programs::succeed(Command::new(build).args(["postgres", "redis"]));
        std::thread::scope(|scope| {
            for node in &self.cluster.nodes {
                let load = |archive| {
                    self.command(&format!("image load --quiet --node {} --input {archive}", node.name))
                };
                let loads: Vec<_> = archives.lines().map(load).collect();
                scope.spawn(|| loads.into_iter().for_each(|mut load| drop(programs::succeed(&mut load))));
            }
        });
    }

    fn settings(&self) -> Settings {
        self.history.last().expect("it has been deployed").clone()
    }

    fn deploy(&mut self, settings: Settings) {
        let Settings { title, release, database_tag } = &settings;
        let env = format!("DB_PASSWORD=sesame\nDB_TAG={database_tag}\nRELEASE={release}\n");
        std::fs::write(self.project.join(".env"), env).expect("/tmp is writable");
        std::fs::write(self.project.join("app.conf"), format!("title {title}\n")).expect("/tmp is writable");
        self.ctl("deploy --yes");
        self.history.push(settings);
    }

    /// The tasks of a service that run, or that have not been reported to have stopped.
    fn running(&self, service: &str) -> Vec<Value> {
        let tasks = self.cluster.json(&["service", "ps", &format!("docs_{service}")]);
        tasks.as_array().into_iter().flatten().filter(|task| task["state"] == "running").cloned().collect()
    }

    /// The one task of a service, once it runs.
    fn task(&self, service: &str) -> Value {
        wait::until(&format!("one task of {service} runs"), TIMEOUT, || match &self.running(service)[..] {
            [task] if task["desired_state"] == "running" => Ok(task.clone()),
            _ => Err(self.ctl("stack ps docs")),
        })
    }

    fn node_of(&self, service: &str) -> usize {
        let task = self.task(service);
        self.cluster
            .nodes
            .iter()
            .position(|node| task["node"] == node.name)
            .expect("it is on one of the nodes")
    }

    fn verify(&self, client: &Client<'_>) {
        self.cluster.wait_for_nodes(3);
        let Settings { title, release, .. } = self.settings();
        client.verify(&[format!("title {title}"), format!("release {release}")]);
        SERVICES.iter().for_each(|service| drop(self.task(service)));
    }

    fn apply(&mut self, round: usize, event: Event) {
        match event {
            Event::EditConfiguration => self.deploy(Settings { title: round, ..self.settings() }),
            Event::EditEnv => self.deploy(Settings { title: round, release: round, ..self.settings() }),
            Event::DatabaseImage(database_tag) => {
                let before = self.task("db");
                self.deploy(Settings { database_tag, ..self.settings() });
                assert_ne!(self.task("db")["id"], before["id"]);
            }
            Event::Rollback => {
                self.ctl("stack rollback --yes docs");
                self.history.pop();
            }
            Event::CrashController => {
                self.cluster.controllers.kill(0, "KILL");
                self.cluster.controllers.restart_and_wait(0);
            }
            Event::Crash(service) => self.crash(service),
            Event::CrashAgent(service) => {
                let node = self.node_of(service);
                self.cluster.nodes[node].kill_agent();
                self.cluster.wait_for_nodes(2);
                self.cluster.nodes[node].start_agent();
            }
            Event::Partition(service) => {
                let host = self.cluster.nodes[self.node_of(service)].host;
                self.lan.plug(host, false);
                self.cluster.wait_for_nodes(2);
                self.lan.plug(host, true);
            }
            Event::Reboot(service) => {
                let node = self.node_of(service);
                let before = self.task(service);
                self.cluster.nodes[node].power_off(self.lan);
                self.cluster.wait_for_nodes(2);
                self.cluster.nodes[node].power_on(self.lan);
                self.wait_for_successor(service, &before);
            }
            Event::Drain(service, volume) => self.drain(service, volume),
        }
    }

    fn crash(&self, service: &str) {
        let task = self.task(service);
        let pid = task["pid"].as_u64().and_then(|pid| u32::try_from(pid).ok()).filter(|pid| *pid > 0);
        processes::kill(pid.expect("it runs"), "KILL");
        self.wait_for_successor(service, &task);
    }

    fn wait_for_successor(&self, service: &str, task: &Value) {
        wait::until("it is replaced", TIMEOUT, || {
            if self.task(service)["id"] == task["id"] { Err(self.ctl("stack ps docs")) } else { Ok(()) }
        });
    }

    fn drain(&self, service: &str, volume: &str) {
        let before = self.task(service);
        let node = text(&before, "node");
        let moved = self.ctl(&format!("node drain {node}"));
        assert_ne!(self.task(service)["node"], node, "{moved}");
        let left = self.ctl(&format!("volume ls --quiet --node {node}"));
        assert!(self.ctl("volume ls --quiet").contains(volume), "{left}");
        self.ctl(&format!("node activate {node}"));
    }
}
