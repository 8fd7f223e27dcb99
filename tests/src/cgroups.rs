//! The cgroups of one agent's containers. All agents of the machine share the hierarchies.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use crate::{processes, wait};

/// The cgroups of one agent.
#[derive(Debug)]
pub struct Cgroups {
    /// The part of their paths that tells the agents of one machine apart.
    pub instance: String,
}

impl Cgroups {
    /// Those of the agent with this data directory.
    pub fn of(data_dir: &Path) -> Self {
        let digest = Sha256::digest(data_dir.as_os_str().as_encoded_bytes());
        Self { instance: digest.iter().take(4).map(|byte| format!("{byte:02x}")).collect() }
    }

    /// Their directories, in all hierarchies.
    pub fn paths(&self) -> BTreeSet<PathBuf> {
        let ours = format!("/roadstead/{}/", self.instance);
        let mut found = BTreeSet::new();
        let mut folders = vec![PathBuf::from("/sys/fs/cgroup")];
        while let Some(folder) = folders.pop() {
            if folder.ends_with("roadstead") {
                folders.push(folder.join(&self.instance));
                continue;
            }
            let entries = fs::read_dir(&folder).into_iter().flatten().flatten();
            let children = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
            folders.extend(children.map(|child| child.path()));
            if folder.to_string_lossy().contains(&ours) {
                found.insert(folder);
            }
        }
        found
    }

    /// The processes in them, with their command lines.
    pub fn processes(&self) -> Vec<(u32, Vec<String>)> {
        let ours = format!("/roadstead/{}/", self.instance);
        let is_ours =
            |pid: u32| fs::read_to_string(format!("/proc/{pid}/cgroup")).is_ok_and(|all| all.contains(&ours));
        processes::processes().filter(|(pid, _)| is_ours(*pid)).collect()
    }

    /// Kills the processes in them, and returns how many there were. That saves a stopping agent their grace periods.
    pub fn kill(&self) -> usize {
        let processes = self.processes();
        processes.iter().for_each(|(pid, _)| processes::kill(*pid, "KILL"));
        if !processes.is_empty() {
            // With cgroups of version 1, a paused process dies only once it is resumed.
            for path in self.paths().iter().filter(|path| path.starts_with("/sys/fs/cgroup/freezer")) {
                // It may have been removed meanwhile.
                let _ = fs::write(path.join("freezer.state"), "THAWED");
            }
        }
        processes.len()
    }

    /// Removes them, as a reboot does.
    ///
    /// # Panics
    /// When one does not become empty.
    pub fn remove(&self) {
        // The deepest first.
        for path in self.paths().iter().rev() {
            // A process that is exiting is no longer listed, but still keeps its cgroup.
            wait::until(&format!("{} is removed", path.display()), wait::SOON, || {
                fs::remove_dir(path).map_err(|error| error.to_string())
            });
        }
    }
}
