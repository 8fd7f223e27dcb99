//! An ordinary server: Debian with systemd as process 1, on which people install our packages and run databases.
//!
//! Each test has a machine of its own: the packages of the programs that were built for the tests, on a fresh copy of a Debian that
//! `tests/host/make` has made once. It has no way to the outside, so images come from archives.

mod guide;
mod machine;
mod node;
mod release;
mod remote;
mod rootless;
mod swarm;
mod swarm_tutorial;
mod units;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use itest::{packages, programs};

/// A version that is newer than any.
const NEXT: &str = "99.0";

/// The packages, of this version and the next.
struct Packages {
    now: Vec<PathBuf>,
    next: Vec<PathBuf>,
}

/// Packed once for all tests, into a folder that the next run empties. Packing takes an emulated machine too long:
/// there `ROADSTEAD_PACKAGES` names such a folder.
static PACKAGES: LazyLock<Packages> = LazyLock::new(|| {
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
        for package in packages::build(&folder) {
            packages::as_version(&package, NEXT, &folder);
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
