//! The Debian packages, made of the programs that were built for the tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use crate::programs;

/// The crates that have one.
pub const CRATES: [&str; 3] = ["controller", "agent", "ctl"];

/// A version that is newer than any.
pub const NEXT: &str = "99.0";

/// The packages, of this version and the next.
#[derive(Debug)]
pub struct Packages {
    /// Of this version.
    pub now: Vec<PathBuf>,
    /// The same programs as version [`NEXT`].
    pub next: Vec<PathBuf>,
}

/// Packed once for all tests, into a folder that the next run empties. Packing takes an emulated machine too long:
/// there `ROADSTEAD_PACKAGES` names such a folder.
pub static PACKAGES: LazyLock<Packages> = LazyLock::new(|| {
    if let Some(folder) = std::env::var_os("ROADSTEAD_PACKAGES").map(PathBuf::from) {
        return Packages::in_folder(&folder);
    }
    let folder = programs::ours("agent").with_file_name("packages-of-tests");
    // Under nextest each test is a process: the first packs, and the others wait for it.
    let lock = fs::File::create(folder.with_extension("lock")).expect("the folder of programs is writable");
    lock.lock().expect("a lock on a local file");
    let run = std::env::var("NEXTEST_RUN_ID").unwrap_or_else(|_| std::process::id().to_string());
    if !fs::read_to_string(folder.join("run")).is_ok_and(|packed_in| packed_in == run) {
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&folder).expect("the folder of programs is writable");
        for package in build(&folder) {
            as_version(&package, NEXT, &folder);
        }
        fs::write(folder.join("run"), run).expect("room for a file");
    }
    Packages::in_folder(&folder)
});

impl Packages {
    fn in_folder(folder: &Path) -> Self {
        let list = |folder: &Path| {
            let files = fs::read_dir(folder).expect("packages were made").flatten().map(|file| file.path());
            files.filter(|path| path.extension().is_some_and(|kind| kind == "deb")).collect()
        };
        Self { now: list(&folder.join("debs")), next: list(folder) }
    }
}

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
fn build(folder: &Path) -> Vec<PathBuf> {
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
fn as_version(package: &Path, version: &str, folder: &Path) -> PathBuf {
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
    programs::succeed(Command::new("dpkg-deb").args(["-Znone", "--build"]).arg(&tree).arg(&newer));
    newer
}
