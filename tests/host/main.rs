//! An ordinary server: Debian with systemd as process 1, on which people install our packages and run databases.
//!
//! Each test has a machine of its own: the packages of the programs that were built for the tests, on a fresh copy of a Debian that
//! `tests/host/make` has made once. It has no way to the outside, so images come from archives.

mod guide;
mod machine;
mod node;
mod remote;
mod units;

use std::fs;
use std::path::PathBuf;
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
        let [now, next] = [folder.join("debs"), folder].map(|folder| {
            let files =
                fs::read_dir(folder).expect("these tests have run before").flatten().map(|file| file.path());
            files.filter(|path| path.extension().is_some_and(|kind| kind == "deb")).collect()
        });
        return Packages { now, next };
    }
    let folder = programs::ours("agent").with_file_name("packages-of-tests");
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).expect("the folder of programs is writable");
    let now = packages::build(&folder);
    let next = now.iter().map(|package| packages::as_version(package, NEXT, &folder)).collect();
    Packages { now, next }
});
