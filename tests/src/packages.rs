//! The Debian packages, made of the programs that were built for the tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::programs;

/// The crates that have one.
pub const CRATES: [&str; 3] = ["controller", "agent", "ctl"];

/// The root of the repository.
pub fn root() -> PathBuf {
    let tests = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    Path::new(&tests).parent().expect("the crate is in a folder").to_owned()
}

/// Packs the programs into `folder`/debs and answers the packages, in the order of [`CRATES`]. The folder must be on the
/// programs' file system.
///
/// # Panics
/// Without cargo-deb, or when it fails.
pub fn build(folder: &Path) -> Vec<PathBuf> {
    // cargo-deb only looks where releases are.
    let release = folder.join("target/release");
    fs::create_dir_all(&release).expect("a directory");
    programs::succeed(Command::new(root().join("debian/man")).arg(release.join("man")));
    let build = |name: &str| {
        let program = release.join(name);
        fs::hard_link(programs::ours(name), program).expect("the same file system");
        let mut command = Command::new("cargo");
        command.args(["deb", "--no-build", "--strip", "--locked", "--package", name]);
        command.args(["--fast", "--compress-system", "--compress-type", "gz", "--output"]);
        command.arg(folder.join("debs/")).env("CARGO_TARGET_DIR", folder.join("target")).current_dir(root());
        PathBuf::from(programs::succeed(&mut command).trim())
    };
    CRATES.map(build).into()
}

/// The same package as another version, in `folder`.
///
/// # Panics
/// When dpkg-deb fails.
pub fn as_version(package: &Path, version: &str, folder: &Path) -> PathBuf {
    let scratch = tempfile::tempdir_in(folder).expect("the folder is writable");
    // With the modes of the package's root, not those of a scratch directory.
    let tree = scratch.path().join("tree");
    programs::succeed(Command::new("dpkg-deb").arg("--raw-extract").arg(package).arg(&tree));
    let path = tree.join("DEBIAN/control");
    let control = fs::read_to_string(&path).expect("a control file");
    let line = |line: &str| match line.starts_with("Version: ") {
        true => format!("Version: {version}\n"),
        false => format!("{line}\n"),
    };
    fs::write(&path, control.lines().map(line).collect::<String>()).expect("room for it");
    let file = package.file_name().expect("a package is a file").to_string_lossy();
    let newer = folder.join(file.replacen(env!("CARGO_PKG_VERSION"), version, 1));
    programs::succeed(Command::new("dpkg-deb").args(["-Zgzip", "-z1", "--build"]).arg(&tree).arg(&newer));
    newer
}
