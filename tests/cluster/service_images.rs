//! Images of services from a registry that wants a login: all tasks run the same, and the password goes no further than
//! it must.

use std::path::Path;
use std::process::{Command, Output};

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::node::Node;
use itest::registry::{PASSWORD, Registry, USER};
use itest::{image, programs, wait};

use crate::{SOON, failure, scratch};

/// User and password as they go over the wire, and stand in Docker's file.
const ENCODED: &str = "ZG9yYTpvcGVuLXNlc2FtZQ==";

/// `ctl` of a person who is logged in to the registry.
fn as_dora(cluster: &Cluster<'_>, registry: &str, arguments: &[&str]) -> Output {
    let dir = cluster.root().join("dora");
    std::fs::create_dir_all(&dir).expect("the test's directory is writable");
    let file = serde_json::json!({ "auths": { registry: { "auth": ENCODED } } });
    std::fs::write(dir.join("config.json"), file.to_string()).expect("the test's directory is writable");
    programs::output(cluster.command(arguments).env("DOCKER_CONFIG", dir))
}

/// What the tasks of the service have written first.
fn versions(cluster: &Cluster<'_>, count: usize) -> Vec<String> {
    wait::until("all tasks have written their version", SOON, || {
        let text = cluster.ctl(&["service", "logs", "app"]);
        let running = cluster.ctl(&["service", "ps", "-q", "--filter", "state=running", "app"]);
        let current = text.lines().filter(|line| running.lines().any(|id| line.contains(&id[..12])));
        let lines: Vec<String> =
            current.filter_map(|line| Some(line.split_once(" | ")?.1.to_owned())).collect();
        if lines.len() == count { Ok(lines) } else { Err(text) }
    })
}

/// The nodes whose agents have the password in their memory.
fn who_knows(cluster: &Cluster<'_>) -> Vec<String> {
    let knows = |node: &&Node<'_>| [PASSWORD, ENCODED].iter().any(|text| memory_holds(node.pid(), text));
    cluster.nodes.iter().filter(knows).map(|node| node.name.clone()).collect()
}

/// Looks for a text in everything a process can write to.
pub(crate) fn memory_holds(pid: u32, text: &str) -> bool {
    use std::os::unix::fs::FileExt;
    let maps = std::fs::read_to_string(format!("/proc/{pid}/maps")).expect("the agent runs");
    let memory = std::fs::File::open(format!("/proc/{pid}/mem")).expect("we are root");
    let ranges = maps.lines().filter(|line| line.contains(" rw")).filter_map(|line| {
        let (from, to) = line.split(' ').next()?.split_once('-')?;
        Some((u64::from_str_radix(from, 16).ok()?, u64::from_str_radix(to, 16).ok()?))
    });
    ranges.into_iter().any(|(from, to)| {
        let mut bytes = vec![0; usize::try_from(to - from).expect("a size")];
        memory.read_exact_at(&mut bytes, from).is_ok() && holds(&bytes, text)
    })
}

fn holds(bytes: &[u8], text: &str) -> bool {
    let counted = programs::output_of(Command::new("grep").args(["-caF", text]), bytes);
    counted.status.success()
}

/// The files below a path that contain `text`. Network namespaces, which look like files, are left out.
pub(crate) fn files_with(path: &Path, text: &str) -> Vec<String> {
    let found = programs::output(Command::new("grep").args(["-rlaF", "--exclude-dir=netns", text]).arg(path));
    assert_ne!(found.status.code(), Some(2), "{}", programs::said(&found));
    String::from_utf8_lossy(&found.stdout).lines().map(str::to_owned).collect()
}

fn version(text: &str) -> image::Image {
    image::busybox(&["sh", "-c", &format!("echo {text}; exec sleep 1000")])
}

#[test]
fn all_tasks_run_one_digest_and_credentials_go_where_a_task_is() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let address = format!("{}:5000", hosts[0].address());
    let name = format!("{address}/team/app:1");
    let registry = Registry::start_guarded(&hosts[0], dir.path(), &address);
    registry.push("team/app", "1", &version("older"));
    let cluster = Cluster::builder(&hosts, dir.path()).start();
    let create = ["service", "create", "--name", "app", "--stop-grace-period", "1", &name];

    let (exit, said) = failure(&programs::output(&mut cluster.command(&create)));
    assert_eq!(exit, 7, "{said}");
    assert!(said.contains("denies access") && said.contains("--with-registry-auth"), "{said}");

    let made = as_dora(&cluster, &address, &[&create[..2], &["--with-registry-auth"], &create[2..]].concat());
    assert!(made.status.success() && !programs::said(&made).contains("warning"), "{}", programs::said(&made));
    let home = cluster.spread("app").into_keys().collect::<Vec<_>>();
    assert_eq!(who_knows(&cluster), home, "only the node that runs it");

    registry.push("team/app", "1", &version("newer"));
    cluster.ctl(&["service", "scale", "app=4"]);
    assert_eq!(cluster.spread("app").into_values().collect::<Vec<_>>(), [2, 2]);
    assert_eq!(versions(&cluster, 4), ["older"; 4]);
    assert_eq!(who_knows(&cluster), ["n0", "n1"], "the password is found where it is");
    let shown = cluster.json(&["service", "inspect", "app"]);
    assert_eq!(shown["image"], name.as_str(), "{shown}");
    let digest = shown["image_digest"].as_str().expect("a digest").to_owned();
    assert!(
        shown["tasks"].as_array().expect("tasks").iter().all(|task| task["image_digest"] == digest.as_str())
    );

    // Asked for again it is what the name stands for now, with the login that the service has.
    cluster.ctl(&["service", "update", "--image", &name, "app"]);
    let newer = cluster.json(&["service", "inspect", "app"])["image_digest"].clone();
    assert_ne!(newer, digest.as_str());

    // Who has the digest needs no registry.
    drop(registry);
    cluster.ctl(&["service", "scale", "app=6"]);
    let update = programs::output(&mut cluster.command(&["service", "update", "--image", &name, "app"]));
    let said = programs::said(&update);
    assert!(
        update.status.success() && said.contains(&format!("keeps using {}", newer.as_str().unwrap_or("?"))),
        "{said}"
    );

    let all = shown.to_string() + &said + &cluster.ctl(&["service", "ps", "app"]);
    assert!(!all.contains(PASSWORD) && !all.contains(ENCODED) && !all.contains(USER), "{all}");
    cluster.ctl(&["service", "rm", "app"]);
    drop(cluster);
    for place in ["c0", "c0.log", "n0", "n1"] {
        for secret in [PASSWORD, ENCODED] {
            assert_eq!(files_with(&dir.path().join(place), secret), [""; 0]);
        }
    }
    assert!(!files_with(&dir.path().join("c0"), "team/app:1").is_empty(), "the log is readable");
}
