//! A web application with PostgreSQL and Redis (`app/`), from nothing and after an edit, until its page answers: `ctl deploy`
//! beside Docker Compose on one node, and beside a build, a push and `docker stack deploy` on three. All nodes have the base images.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, UNIX_EPOCH};

use itest::cluster::Cluster;
use itest::host::{Host, Lan};
use itest::registry::Registry;
use itest::{programs, wait};

use crate::docker::Docker;
use crate::measure::{self, Row};
use crate::page;

const FIRST_DEPLOYS: usize = 3;
const EDITS: usize = 5;
/// Between two requests for the page. Each that is answered starts a process of PostgreSQL.
const PAUSE: Duration = Duration::from_millis(50);

/// One way to deploy the application.
struct Side<'a> {
    name: &'static str,
    /// The commands run on the first, and the web server on the last.
    hosts: &'a [Host],
    project: PathBuf,
    /// A script, which is given `$EDITION`.
    deploy: String,
    /// A script that removes all but the base images. It is repeated until it succeeds.
    remove: String,
}

impl Side<'_> {
    fn command(&self, script: &str) -> Command {
        let mut command = self.hosts[0].command("sh");
        command.args(["-ec", script]).current_dir(&self.project);
        command
    }

    /// Changes the page, deploys, and returns how long it took until the new one answered.
    fn edit(&self) -> Duration {
        let edition = UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis().to_string();
        std::fs::write(self.project.join("page.txt"), format!("edition {edition}\n")).expect("it is ours");
        let web = self.hosts.last().expect("a side has hosts");
        let server: SocketAddr = format!("{}:8088", web.address()).parse().expect("an address");
        let began = Instant::now();
        let answered = page::watch(&self.hosts[0], server, edition.clone(), PAUSE);
        programs::succeed(self.command(&self.deploy).env("EDITION", edition));
        answered.join().expect("the page answers") - began
    }

    fn first_deploy(&self) -> Duration {
        wait::until("the application is removed", Duration::from_secs(120), || {
            let output = programs::output(&mut self.command(&self.remove));
            if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
        });
        self.edit()
    }
}

/// Measures and prints.
pub(crate) fn print(dir: &Path) {
    let zoo = concat!(env!("CARGO_MANIFEST_DIR"), "/zoo/build");
    let archives = programs::succeed(Command::new(zoo).args(["flask", "postgres", "redis"]));
    println!("\nfrom the command until the page of a web application answers");
    measure::head();
    for nodes in [1, 3] {
        let dir = dir.join(nodes.to_string());
        let lan = Lan::new();
        let hosts = lan.hosts(2 * nodes);
        let (ours, theirs) = hosts.split_at(nodes);
        let cluster = Cluster::builder(ours, &dir).network_pool().start();
        let registry = format!("{}:5000", theirs[0].address());
        let _registry = Registry::start_at(&theirs[0], &dir, &registry);
        let engines = Docker::start_swarm(theirs, &dir.join("docker"), &registry);
        for archive in archives.lines() {
            for (number, engine) in engines.iter().enumerate() {
                cluster.run(&format!("image load --quiet --node n{number} --input {archive}"));
                engine.must(&["load", "--input", archive]);
            }
        }
        let peer = match nodes {
            1 => compose(&engines[0], theirs, &dir),
            _ => swarm(&engines, theirs, &dir, &registry),
        };
        compare(&roadstead(&cluster, ours, &dir), &peer);
    }
}

fn compare(own: &Side<'_>, peer: &Side<'_>) {
    let nodes = if own.hosts.len() == 1 { "one node" } else { "three nodes" };
    own.edit();
    peer.edit();
    let (ours, theirs) = measure::turns(EDITS, || own.edit(), || peer.edit());
    measure::print(&Row {
        what: format!("{} after an edit, {nodes}", own.name),
        ours,
        peer: peer.name,
        theirs,
    });
    let (ours, theirs) = measure::turns(FIRST_DEPLOYS, || own.first_deploy(), || peer.first_deploy());
    measure::print(&Row {
        what: format!("{} from nothing, {nodes}", own.name),
        ours,
        peer: peer.name,
        theirs,
    });
}

fn copy_project(to: PathBuf) -> PathBuf {
    programs::succeed(
        Command::new("cp").args(["-r", concat!(env!("CARGO_MANIFEST_DIR"), "/bench/app")]).arg(&to),
    );
    to
}

fn roadstead<'a>(cluster: &Cluster<'_>, hosts: &'a [Host], dir: &Path) -> Side<'a> {
    cluster.run(&format!("node update --label-add web=true n{}", hosts.len() - 1));
    let ctl =
        format!("env ROADSTEAD_CONFIG={}/config.json {}", cluster.root().display(), crate::ctl().display());
    Side {
        name: "ctl deploy",
        hosts,
        project: copy_project(dir.join("app")),
        deploy: format!("{ctl} deploy --yes"),
        remove: format!("{ctl} stack rm --volumes --now --rmi --force app"),
    }
}

fn compose<'a>(engine: &Docker<'_>, hosts: &'a [Host], dir: &Path) -> Side<'a> {
    Side {
        name: "docker compose up",
        hosts,
        project: copy_project(dir.join("compose")),
        deploy: engine.line("compose up --build --wait"),
        remove: engine.line("compose down --volumes --rmi local"),
    }
}

fn swarm<'a>(engines: &[Docker<'_>], hosts: &'a [Host], dir: &Path, registry: &str) -> Side<'a> {
    let manager = &engines[0];
    let last = engines[engines.len() - 1].must(&["info", "--format", "{{.Swarm.NodeID}}"]);
    manager.must(&["node", "update", "--label-add", "web=true", last.trim()]);
    let deploy = [
        format!("export IMAGE={registry}/web:$EDITION"),
        manager.line("build --tag $IMAGE ."),
        manager.line("push $IMAGE"),
        manager.line("stack deploy --detach --resolve-image never -c compose.yaml -c swarm.yaml app"),
    ];
    let mut remove = vec![manager.line("stack rm app")];
    for engine in engines {
        remove.push(engine.line("volume rm --force app_data"));
        remove
            .push(format!("test -z \"$({})\"", engine.line("network ls --quiet --filter name=app_default")));
    }
    Side {
        name: "docker stack deploy",
        hosts,
        project: copy_project(dir.join("swarm")),
        deploy: deploy.join("\n"),
        remove: remove.join("\n"),
    }
}
