//! The packages in a directory, known by the names that `make dist` gives them: `NAME_VERSION_ARCHITECTURE.deb`, and
//! `roadstead_VERSION_linux_ARCHITECTURE.tar.gz`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::error::{CommandError, Kind};

const AGENT: &str = "roadstead-agent";
/// An `ssh://` context needs it on the host.
const CTL: &str = "roadstead-ctl";
/// It has all three programs.
const ARCHIVE: &str = "roadstead";

/// One file.
#[derive(Debug, Clone)]
pub(super) struct Package {
    pub(super) path: PathBuf,
    pub(super) size: u64,
    name: String,
    version: String,
    architecture: String,
}

impl Package {
    fn named(path: PathBuf, size: u64) -> Option<Self> {
        let [name, version, architecture] =
            match path.file_name()?.to_str()?.split('_').collect::<Vec<_>>()[..] {
                [ARCHIVE, version, "linux", rest] => [ARCHIVE, version, rest.strip_suffix(".tar.gz")?],
                [name @ (AGENT | CTL), version, rest] => [name, version, rest.strip_suffix(".deb")?],
                _ => return None,
            }
            .map(str::to_owned);
        Some(Self { path, size, name, version, architecture })
    }

    pub(super) fn is_archive(&self) -> bool {
        self.name == ARCHIVE
    }
}

/// All packages in a directory.
pub(super) fn list(directory: &Path) -> Result<Vec<Package>, CommandError> {
    let refused = |why: String| {
        CommandError::new(
            Kind::Environment,
            format!("cannot use the packages in {}: {why}", directory.display()),
        )
        .hint("`make dist` builds them in target/dist, and `make deb` in target/debian")
    };
    let entries = std::fs::read_dir(directory).map_err(|error| refused(error.to_string()))?;
    let mut packages: Vec<Package> = entries
        .flatten()
        .filter_map(|entry| Package::named(entry.path(), entry.path().metadata().ok()?.len()))
        .collect();
    packages.sort_by(|one, other| one.path.cmp(&other.path));
    match packages.iter().any(|package| package.name != CTL) {
        true => Ok(packages),
        false => {
            Err(refused(format!("there is no {AGENT}_VERSION_ARCHITECTURE.deb and no archive for Linux")))
        }
    }
}

/// The Debian packages for the host's `dpkg` architecture, which is empty without apt; otherwise the archive for its
/// processor; or why there is neither.
pub(super) fn choose(packages: &[Package], architecture: &str, dpkg: &str) -> Result<Vec<Package>, String> {
    let find = |name: &str, architecture: &str| -> Vec<Package> {
        packages.iter().filter(|one| one.name == name && one.architecture == architecture).cloned().collect()
    };
    let mut chosen = find(AGENT, dpkg);
    if chosen.is_empty() {
        chosen = find(ARCHIVE, architecture);
    }
    match &chosen[..] {
        [] if !find(AGENT, architecture).is_empty() => Err(format!(
            "it cannot install Debian packages for {architecture}; use the output of `make dist`"
        )),
        [] => {
            let agents = packages.iter().filter(|package| package.name != CTL);
            let built: BTreeSet<&str> = agents.map(|package| package.architecture.as_str()).collect();
            let built = Vec::from_iter(built).join(", ");
            Err(format!("the host is {architecture}, but the packages are for {built}"))
        }
        [only] if only.is_archive() => Ok(chosen),
        [only] => {
            let client = find(CTL, dpkg).into_iter().find(|package| package.version == only.version);
            Ok(chosen.into_iter().chain(client).collect())
        }
        several => {
            let versions: Vec<&str> = several.iter().map(|package| package.version.as_str()).collect();
            Err(format!("there are packages of several versions ({}); keep one", versions.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEBS: &str =
        "roadstead-agent_1-1_amd64.deb roadstead-agent_1-1_arm64.deb roadstead-ctl_1-1_arm64.deb";
    const OTHERS: &str = "roadstead_1_darwin_arm64.tar.gz roadstead_1_linux_amd64.tar.gz roadstead_1_linux_arm64.tar.gz \
                          roadstead-symbols_1_linux_amd64.tar.gz \
                          roadstead-agent-1-1.x86_64.rpm SHA256SUMS";

    fn chosen(files: &str, architecture: &str, dpkg: &str) -> String {
        let all: Vec<_> = files.split(' ').filter_map(|name| Package::named(name.into(), 1)).collect();
        match choose(&all, architecture, dpkg) {
            Ok(chosen) => chosen.iter().map(|one| one.path.to_str().unwrap()).collect::<Vec<_>>().join(" "),
            Err(problem) => problem,
        }
    }

    #[test]
    fn a_host_gets_what_it_can_install() {
        let release = format!("{DEBS} {OTHERS}");
        assert_eq!(
            chosen(&release, "arm64", "arm64"),
            "roadstead-agent_1-1_arm64.deb roadstead-ctl_1-1_arm64.deb"
        );
        assert_eq!(chosen(&release, "amd64", ""), "roadstead_1_linux_amd64.tar.gz");
        // Raspberry Pi OS has a 64-bit kernel under 32-bit programs.
        assert_eq!(chosen(&release, "arm64", "armhf"), "roadstead_1_linux_arm64.tar.gz");
        assert!(chosen(&release, "riscv64", "riscv64").ends_with("the packages are for amd64, arm64"));
        assert!(chosen(DEBS, "amd64", "").contains("make dist"));
        assert!(chosen(&format!("{OTHERS} roadstead_2_linux_amd64.tar.gz"), "amd64", "").contains("(1, 2)"));
    }
}
