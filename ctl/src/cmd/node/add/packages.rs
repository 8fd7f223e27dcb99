//! The packages in a directory, known by the names that `make deb` gives them: `NAME_VERSION_ARCHITECTURE.deb`.

use std::path::{Path, PathBuf};

use crate::error::{CommandError, Kind};

const AGENT: &str = "roadstead-agent";
/// An `ssh://` context needs it on the host.
const CTL: &str = "roadstead-ctl";

/// One file.
#[derive(Debug, Clone)]
pub(super) struct Package {
    pub(super) path: PathBuf,
    pub(super) size: u64,
    name: String,
    version: String,
    architecture: String,
}

/// All packages in a directory.
///
/// # Errors
/// When it cannot be read, or has none of the agent.
pub(super) fn list(directory: &Path) -> Result<Vec<Package>, CommandError> {
    let refused = |why: String| {
        CommandError::new(
            Kind::Environment,
            format!("cannot use the packages in {}: {why}", directory.display()),
        )
        .hint("`make deb` builds them in target/debian")
    };
    let package = |path: PathBuf| {
        let mut parts = path.file_name()?.to_str()?.strip_suffix(".deb")?.split('_').map(str::to_owned);
        let name = parts.next()?;
        let version = parts.next()?;
        let architecture = parts.next()?;
        Some(Package { size: path.metadata().ok()?.len(), path, name, version, architecture })
    };
    let entries = std::fs::read_dir(directory).map_err(|error| refused(error.to_string()))?;
    let mut packages: Vec<Package> = entries.flatten().filter_map(|entry| package(entry.path())).collect();
    packages.sort_by(|one, other| one.path.cmp(&other.path));
    match packages.iter().any(|package| package.name == AGENT) {
        true => Ok(packages),
        false => Err(refused(format!("there is no {AGENT}_VERSION_ARCHITECTURE.deb"))),
    }
}

/// The agent for an architecture, and `ctl` of the same version if it is there; or why there is none.
pub(super) fn choose(packages: &[Package], architecture: &str) -> Result<Vec<Package>, String> {
    let agents = || packages.iter().filter(|package| package.name == AGENT);
    let fitting: Vec<&Package> = agents().filter(|package| package.architecture == architecture).collect();
    let version = match fitting[..] {
        [] => {
            let built: Vec<&str> = agents().map(|package| package.architecture.as_str()).collect();
            return Err(format!("the host is {architecture}, but the packages are for {}", built.join(", ")));
        }
        [only] => &only.version,
        _ => {
            let versions: Vec<&str> = fitting.iter().map(|package| package.version.as_str()).collect();
            return Err(format!(
                "there are packages of several versions ({}); keep one",
                versions.join(", ")
            ));
        }
    };
    let is_wanted = |package: &&Package| {
        [AGENT, CTL].contains(&package.name.as_str())
            && package.version == *version
            && package.architecture == architecture
    };
    Ok(packages.iter().filter(is_wanted).cloned().collect())
}
