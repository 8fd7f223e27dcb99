//! The packages in a directory, known by the names that `make dist` gives them: `NAME_VERSION_ARCHITECTURE.deb`,
//! `NAME-VERSION.PROCESSOR.rpm` and `roadstead_VERSION_linux_ARCHITECTURE.tar.gz`.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _};
use std::path::{Path, PathBuf};

use ring::digest;
use tokio::io::AsyncReadExt as _;

use crate::error::{CommandError, Kind};
use crate::ssh::Session;

const AGENT: &str = "roadstead-agent";
const CONTROLLER: &str = "roadstead-controller";
/// An `ssh://` context needs it on the host.
const CTL: &str = "roadstead-ctl";
/// It has all three programs.
const ARCHIVE: &str = "roadstead";
const CHECKSUMS: &str = "SHA256SUMS";

/// How a package is installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Archive,
    Deb,
    Rpm,
}

impl Format {
    /// As the scripts on the hosts call it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Archive => "archive",
            Self::Deb => "deb",
            Self::Rpm => "rpm",
        }
    }
}

/// One file.
#[derive(Debug, Clone)]
pub(crate) struct Package {
    pub(crate) path: PathBuf,
    size: u64,
    pub(crate) format: Format,
    pub(crate) name: &'static str,
    pub(crate) version: String,
    /// As Debian calls it.
    pub(crate) architecture: String,
}

impl Package {
    pub(crate) fn named(path: PathBuf, size: u64) -> Option<Self> {
        let file = path.file_name()?.to_str()?;
        let name = [AGENT, CONTROLLER, CTL, ARCHIVE].into_iter().find(|name| file.starts_with(name))?;
        let rest = file.strip_prefix(name)?;
        let format = match name {
            ARCHIVE => Format::Archive,
            _ if rest.starts_with('_') => Format::Deb,
            _ => Format::Rpm,
        };
        let (version, architecture) = match format {
            Format::Archive => rest.strip_prefix('_')?.strip_suffix(".tar.gz")?.split_once("_linux_")?,
            Format::Deb => rest.strip_prefix('_')?.strip_suffix(".deb")?.split_once('_')?,
            Format::Rpm => rest.strip_prefix('-')?.strip_suffix(".rpm")?.rsplit_once('.')?,
        };
        let architecture = architecture.replace("x86_64", "amd64").replace("aarch64", "arm64");
        Some(Self { version: version.to_owned(), path, size, format, name, architecture })
    }

    pub(crate) fn is_archive(&self) -> bool {
        self.name == ARCHIVE
    }
}

/// All packages in a directory.
pub(crate) fn list(directory: &Path) -> Result<Vec<Package>, CommandError> {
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
    match packages.iter().any(|package| [AGENT, ARCHIVE].contains(&package.name)) {
        true => Ok(packages),
        false => {
            Err(refused(format!("there is no {AGENT}_VERSION_ARCHITECTURE.deb and no archive for Linux")))
        }
    }
}

/// Compares the packages with the directory's checksums, if it has any.
pub(crate) fn verify(directory: &Path, packages: &[Package]) -> Result<(), CommandError> {
    let path = directory.join(CHECKSUMS);
    if !path.exists() {
        return Ok(());
    }
    let sums = ctl_client::input::read_text(&path).map_err(|error| CommandError::file(&path, &error))?;
    for Package { path, .. } in packages {
        let sum = sha256(path).map_err(|error| CommandError::file(path, &error))?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if !sums.lines().any(|line| line.contains(&sum) && line.trim_end().ends_with(&*name)) {
            let text = format!("{} does not match {CHECKSUMS}; nothing was changed", path.display());
            return Err(CommandError::new(Kind::Environment, text).hint("download it again"));
        }
    }
    Ok(())
}

fn sha256(path: &Path) -> io::Result<String> {
    let mut file = io::BufReader::new(std::fs::File::open(path)?);
    let mut sum = digest::Context::new(&digest::SHA256);
    while !file.fill_buf()?.is_empty() {
        sum.update(file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(hex::encode(sum.finish()))
}

/// The variable by which a script tells apart what [`send`] sends.
pub(crate) fn sizes(packages: &[Package]) -> String {
    packages.iter().map(|package| package.size.to_string()).collect::<Vec<_>>().join(" ")
}

/// Sends the files to a script. False if that has ended early, and then says why.
pub(crate) async fn send(packages: &[Package], session: &mut Session) -> Result<bool, CommandError> {
    for Package { path, size, .. } in packages {
        let file = tokio::fs::File::open(path).await.map_err(|error| {
            CommandError::new(Kind::Environment, format!("cannot read {}: {error}", path.display()))
        })?;
        if tokio::io::copy(&mut file.take(*size), &mut session.input).await.ok() != Some(*size) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The Debian packages for the host's `dpkg` architecture, which is empty without apt; otherwise the archive for its
/// processor; or why there is neither.
pub(crate) fn choose(packages: &[Package], architecture: &str, dpkg: &str) -> Result<Vec<Package>, String> {
    let packages: Vec<Package> = packages.iter().filter(|one| one.format != Format::Rpm).cloned().collect();
    if packages.is_empty() {
        return Err("there are only RPM packages; install them there first, or use the archive".to_owned());
    }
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
    fn a_package_must_match_the_checksums_beside_it() {
        let dir = tempfile::tempdir().unwrap();
        let name = "roadstead_1_linux_amd64.tar.gz";
        let holds_after = |file: &str, content: &str| {
            std::fs::write(dir.path().join(file), content).unwrap();
            verify(dir.path(), &list(dir.path()).unwrap()).is_ok()
        };
        assert!(holds_after(name, "abc"));
        assert!(!holds_after(CHECKSUMS, ""));
        let sum = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert!(holds_after(CHECKSUMS, &format!("\u{feff}{sum} *{name}\r\n")));
        assert!(!holds_after(name, "ab"));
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
