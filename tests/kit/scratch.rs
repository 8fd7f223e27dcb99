//! A test's folder, which is kept if the test fails.

use std::path::Path;

use tempfile::TempDir;

/// A temporary folder. Dropping it deletes it, except during a panic.
#[derive(Debug)]
pub struct Scratch(TempDir);

/// A new folder, with a path that is short enough for unix sockets.
///
/// # Panics
/// When `/tmp` is not writable.
pub fn scratch() -> Scratch {
    Scratch(tempfile::Builder::new().prefix("rt-").tempdir_in("/tmp").expect("/tmp is writable"))
}

impl Scratch {
    /// Where it is.
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        self.0.disable_cleanup(std::thread::panicking());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_test_keeps_its_folder() {
        for fails in [false, true] {
            let dir = scratch();
            let path = dir.path().to_owned();
            let test = std::thread::spawn(move || assert!(!fails, "{dir:?}"));
            assert_eq!(test.join().is_err(), fails);
            assert_eq!(std::fs::remove_dir(path).is_ok(), fails);
        }
    }
}
