//! Real software in images of the usual shape, used as its users use it: by `ctl` and by Docker's own client.
//!
//! `images/NAME` is the recipe of an image, and `uses.toml` in it says what to do with the software; [`software`] has the
//! fields. `build` makes the archives, once. Each client then goes through all [`uses`] that apply, and a table at the end
//! says how each went.
//!
//! `make test` takes Redis, and `make stress` the images that call themselves a sample. `ROADSTEAD_ZOO=all` takes every one, as
//! `make zoo` does, and `ROADSTEAD_ZOO=redis,nginx` these. `ROADSTEAD_ZOO_CLIENT=ctl` leaves out the other clients, for slow
//! machines. `ROADSTEAD_ZOO_DOCKERD=SOCKET` adds rows for Docker's engine behind that socket, which tell whether a recipe is
//! wrong or Roadstead. The sandbox sees a socket below `~/.cache/roadstead`.

mod client;
mod software;
mod table;
mod uses;

use std::path::Path;
use std::process::{Command, Stdio};

use itest::host::Host;
use itest::programs;
use itest::solo::Solo;
use itest::suite;
use parking_lot::Mutex;

use crate::client::Client;
use crate::software::Software;
use crate::table::Row;

/// So many pieces of software at once for each core: they wait more than they compute.
const PER_CORE: usize = 2;

/// The pieces of software that were asked for.
fn chosen(scratch: &Path) -> Vec<Software> {
    let wanted = std::env::var("ROADSTEAD_ZOO").unwrap_or_default();
    let mut all = software::all(scratch);
    match wanted.as_str() {
        "all" => {}
        "" if !suite::is_stress() => all.retain(|one| one.name == "redis"),
        "" => all.retain(|one| one.sample),
        names => all.retain(|one| names.split(',').any(|name| name == one.name)),
    }
    assert!(!all.is_empty(), "ROADSTEAD_ZOO={wanted} names no folder of tests/zoo/images");
    all
}

/// Makes the images that are missing, and notes where each archive is.
fn build(all: &mut [Software]) {
    let mut command = Command::new(software::folder().join("build"));
    command.args(all.iter().map(|one| &one.name)).stdin(Stdio::null()).stderr(Stdio::inherit());
    let output = command.output().expect("bash is there");
    assert!(output.status.success(), "an image cannot be made: see above");
    let paths = String::from_utf8(output.stdout).expect("paths are text");
    for (one, path) in all.iter_mut().zip(paths.lines()) {
        path.clone_into(&mut one.archive);
    }
}

/// One client after the other has the image, uses it and removes it.
fn rows(clients: &[Client<'_>], software: &Software, scratch: &Path) -> Vec<Row> {
    clients.iter().map(|client| uses::all(client, software, scratch)).collect()
}

#[test]
fn software_works_as_its_users_use_it() {
    visit(false);
}

#[test]
fn software_works_without_root() {
    visit(true);
}

fn visit(is_rootless: bool) {
    programs::need("docker", "docker.io");
    let host = Host::new("zoo");
    let dir = itest::scratch();
    let mut all = chosen(dir.path());
    build(&mut all);
    let solo =
        if is_rootless { Solo::start_rootless(&host, dir.path()) } else { Solo::start(&host, dir.path()) };
    let socket = solo.root().join("data/run/docker.sock");
    let mut clients = vec![Client::ctl(&solo), Client::docker("docker", &host, socket)];
    if let Some(socket) = std::env::var_os("ROADSTEAD_ZOO_DOCKERD") {
        clients.push(Client::docker("dockerd", &host, socket.into()));
    }
    if let Ok(name) = std::env::var("ROADSTEAD_ZOO_CLIENT") {
        clients.retain(|client| client.name == name);
    }
    if is_rootless {
        clients.truncate(1);
        clients[0].is_rootless = true;
    }
    let queue = Mutex::new(all.iter());
    let done = Mutex::new(Vec::new());
    let at_once = PER_CORE * std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..at_once.min(all.len()) {
            scope.spawn(|| {
                loop {
                    let next = queue.lock().next();
                    let Some(software) = next else { break };
                    let rows = rows(&clients, software, dir.path());
                    // An emulated machine takes an hour for the table.
                    eprintln!("{}: done. {}", software.name, table::failures(&rows).join("\n"));
                    done.lock().extend(rows);
                }
            });
        }
    });
    let mut done = done.into_inner();
    done.sort_by(|one, other| one.title.cmp(&other.title));
    eprintln!("{}", table::of(&done));
    let failures = table::failures(&done);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
