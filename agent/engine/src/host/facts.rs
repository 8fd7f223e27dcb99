//! What is asked of the kernel, as it answers. A file that cannot be read is empty; what cannot be told is `None`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use agent_runtime::cgroup::Layout;
use agent_runtime::sandbox;
use agent_runtime::trial::Trial;

/// What a host says of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Facts {
    /// "v1", "v2" or "hybrid".
    pub(super) cgroups: Option<&'static str>,
    pub(super) controllers: BTreeSet<String>,
    /// Whether groups have files for swap, weights of disks and real-time budgets.
    pub(super) swap: Option<bool>,
    pub(super) weights: Option<bool>,
    pub(super) real_time: Option<bool>,
    /// The kernel takes soft limits of memory and forgets them, as new ones do in version 1.
    pub(super) ignores_reservations: bool,
    /// Most of them.
    pub(super) user_namespaces: u64,
    /// What was tried with layers in the data directory.
    pub(super) trial: Trial,
    /// Whether the kernel tells how many descriptors a process has open.
    pub(super) counts_descriptors: bool,
    pub(super) seccomp: bool,
    /// Whether there is a Landlock that the agent's own processes use.
    pub(super) landlock: bool,
    pub(super) security_modules: BTreeSet<String>,
    /// The table of mounts.
    pub(super) mounts: String,
}

fn text(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn has_word(text: &str, wanted: &str) -> bool {
    text.split(|c: char| c.is_whitespace() || c == ',').any(|word| word == wanted)
}

impl Facts {
    pub(super) fn read(
        layout: Option<&Layout>,
        hierarchies: &[(String, Vec<String>)],
        trial: Trial,
    ) -> Facts {
        let root = |controller: &str| {
            let of =
                |(_, controllers): &&(String, Vec<String>)| controllers.iter().any(|one| one == controller);
            hierarchies.iter().find(of).map(|(point, _)| Path::new(point))
        };
        let group_has = |controller: &str, names: &[&str]| in_a_group(root(controller)?, controller, names);
        let mut modules: BTreeSet<String> =
            text("/sys/kernel/security/lsm").trim().split(',').map(str::to_owned).collect();
        // Without securityfs these two still show themselves.
        if text("/sys/module/apparmor/parameters/enabled").trim() == "Y" {
            modules.insert("apparmor".to_owned());
        }
        if Path::new("/sys/fs/selinux/enforce").exists() {
            modules.insert("selinux".to_owned());
        }
        Facts {
            cgroups: layout.map(Layout::version),
            controllers: hierarchies.iter().flat_map(|(_, controllers)| controllers.clone()).collect(),
            swap: group_has("memory", &["memory.memsw.limit_in_bytes", "memory.swap.max"]),
            weights: group_has("blkio", &["blkio.weight", "blkio.bfq.weight"])
                .or_else(|| group_has("io", &["io.weight", "io.bfq.weight"])),
            real_time: group_has("cpu", &["cpu.rt_runtime_us"]),
            ignores_reservations: root("memory").and_then(|root| try_in_a_group(root, forgets_soft_limit))
                == Some(true),
            user_namespaces: text("/proc/sys/user/max_user_namespaces").trim().parse().unwrap_or(0),
            trial,
            counts_descriptors: fs::metadata("/proc/self/fd").is_ok_and(|found| found.len() > 0),
            seccomp: has_word(&text("/proc/sys/kernel/seccomp/actions_avail"), "errno"),
            landlock: sandbox::has_landlock(),
            security_modules: modules,
            mounts: text("/proc/self/mountinfo"),
        }
    }

    /// Type and options of the file system that `path` lies on.
    pub(super) fn mount_of(&self, path: &Path) -> (String, BTreeSet<String>) {
        let line = |line: &str| {
            let (left, right) = line.split_once(" - ")?;
            let point = left.split(' ').nth(4)?;
            let mut right = right.split(' ');
            let kind = right.next()?.to_owned();
            let options = right.nth(1)?.to_owned();
            path.starts_with(point).then_some((point.len(), kind, options))
        };
        // Of two at one place the later hides the earlier.
        let found = self.mounts.lines().filter_map(line).max_by_key(|(length, ..)| *length);
        let (_, kind, options) = found.unwrap_or_default();
        (kind, options.split(',').map(str::to_owned).collect())
    }
}

/// Whether groups of a hierarchy have one of these files. Most files are not in the root group, so one is made for the
/// moment: others' groups come and go while they are looked at. `None` where none can be made, or where, of version 2,
/// the root does not hand this controller down.
fn in_a_group(root: &Path, controller: &str, names: &[&str]) -> Option<bool> {
    let has = |group: &Path| names.iter().any(|name| group.join(name).exists());
    if has(root) {
        return Some(true);
    }
    try_in_a_group(root, |group| {
        let told = fs::read_to_string(group.join("cgroup.controllers"));
        told.map_or(true, |controllers| has_word(&controllers, controller)).then(|| has(group))
    })
}

fn forgets_soft_limit(group: &Path) -> Option<bool> {
    let file = group.join("memory.soft_limit_in_bytes");
    let bytes = "1048576";
    fs::write(&file, bytes).ok()?;
    Some(fs::read_to_string(&file).ok()?.trim() != bytes)
}

fn try_in_a_group(root: &Path, attempt: impl FnOnce(&Path) -> Option<bool>) -> Option<bool> {
    let group = root.join(format!("roadstead-look-{}", std::process::id()));
    fs::create_dir(&group).ok()?;
    let found = attempt(&group);
    // Nobody else knows of it, and a group that stayed would be empty.
    let _gone = fs::remove_dir(&group);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_groups_are_looked_for_in_one_that_is_made_and_removed() {
        let scratch = tempfile::tempdir().expect("a directory");
        let root = scratch.path();
        let look = || in_a_group(root, "memory", &["memory.swap.max"]);
        assert_eq!(look(), Some(false));
        assert_eq!(fs::read_dir(root).expect("it is there").count(), 0, "nothing is left");
        fs::write(root.join("memory.swap.max"), "max\n").expect("written");
        assert_eq!(look(), Some(true));
        assert_eq!(in_a_group(Path::new("/proc"), "memory", &["x"]), None, "no group can be made");
    }

    #[test]
    fn hierarchies_of_this_kernel_tell() {
        let of_version_1 = Path::new("/sys/fs/cgroup/pids");
        let root = if of_version_1.exists() { of_version_1 } else { Path::new("/sys/fs/cgroup") };
        assert_eq!(in_a_group(root, "pids", &["pids.max"]), Some(true));
        assert_eq!(in_a_group(root, "pids", &["pids.none"]), Some(false));
    }
}
