//! Everything of a container that could stay behind on a host: processes,
//! mounts, network namespaces, links, cgroups, firewall elements, directories.
//! Two inventories that are equal mean that nothing did.

use std::collections::BTreeSet;
use std::path::Path;

use crate::cgroups::Cgroups;
use crate::host::Host;
use crate::processes::processes_of;
use crate::programs;

/// Lists what of the cluster below `root` exists on `host` now.
///
/// # Panics
/// When `ip` or `nft` can't be asked.
pub fn of(host: &Host, root: &Path) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    found.extend(cgroups(root).paths().iter().map(|path| format!("cgroup {}", path.display())));
    found.extend(processes(root));
    found.extend(mounts(root));
    let below = |folder: &str| entries(&root.join("data").join(folder));
    found.extend(files(root));
    found.extend(addresses(host));
    found.extend(below("run/netns").map(|name| format!("netns {name}")));
    found.extend(below("agent/containers").map(|name| format!("state {name}")));
    found.extend(below("agent/snapshots/containers").map(|name| format!("snapshot {name}")));
    let links = programs::succeed(host.command("ip").args(["-o", "link"]));
    let name =
        |line: &str| line.split(": ").nth(1).map(|name| name.split('@').next().unwrap_or(name).to_owned());
    found.extend(links.lines().filter_map(name).map(|name| format!("link {name}")));
    let rules = programs::succeed(host.command("nft").args(["list", "ruleset"]));
    found.extend(rules.lines().enumerate().map(|(number, line)| format!("nft {number:04} {}", line.trim())));
    found
}

/// Where a container, or a crash of an agent, leaves files. What images, records and logs are made of is not here.
const FOLDERS: [&str; 8] = [
    "agent",
    "agent/containers",
    "agent/content/ingest",
    "agent/snapshots/containers",
    "agent/snapshots/incoming",
    "agent/snapshots/trash",
    "agent/staging/layers",
    "run",
];

/// Made once and kept: the keeper's log, those of removed tasks, and which address comes next.
const KEPT: [&str; 3] = ["agent/keeper.log", "agent/task-logs", "run/next-address"];

fn files(root: &Path) -> impl Iterator<Item = String> + use<> {
    let root = root.to_owned();
    let of = move |folder: &str| {
        let folder = folder.to_owned();
        entries(&root.join("data").join(&folder)).map(move |name| format!("file {folder}/{name}"))
    };
    FOLDERS.into_iter().flat_map(of).filter(|file| !KEPT.iter().any(|kept| file.contains(kept)))
}

fn addresses(host: &Host) -> Vec<String> {
    let listed = programs::succeed(host.command("ip").args(["-o", "address"]));
    let words = |line: &str| line.split_whitespace().skip(1).take(3).collect::<Vec<_>>().join(" ");
    listed.lines().map(|line| format!("address {}", words(line))).collect()
}

/// What `later` has that `earlier` had not, for messages.
pub fn added(earlier: &BTreeSet<String>, later: &BTreeSet<String>) -> String {
    let lines: Vec<&str> = later.difference(earlier).map(String::as_str).collect();
    lines.join("\n")
}

fn entries(folder: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned())
}

/// The cgroups of the agent below `root`.
pub fn cgroups(root: &Path) -> Cgroups {
    Cgroups::of(&root.join("data/agent"))
}

fn processes(root: &Path) -> impl Iterator<Item = String> + use<> {
    cgroups(root).processes().into_iter().map(|(pid, line)| format!("process {pid} {}", line.join(" ")))
}

/// Those that this process sees, and those that the agent sees: it may have a mount namespace of its own.
fn mounts(root: &Path) -> BTreeSet<String> {
    let is_agent = |line: &[String]| {
        line.first().is_some_and(|word| word.ends_with("/agent"))
            && line.get(1).is_none_or(|word| word != "keeper")
    };
    let ours = processes_of(root).into_iter().filter(|(_, line)| is_agent(line));
    let tables = ours.map(|(pid, _)| format!("/proc/{pid}/mountinfo"));
    let tables = tables.chain(["/proc/self/mountinfo".to_owned()]);
    let text: String = tables.filter_map(|table| std::fs::read_to_string(table).ok()).collect();
    let points = text.lines().filter_map(|line| line.split(' ').nth(4));
    points.filter(|point| Path::new(point).starts_with(root)).map(|point| format!("mount {point}")).collect()
}
