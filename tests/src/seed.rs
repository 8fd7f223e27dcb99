//! The seed of tests that choose at random: the same for every run of one commit, and another for the next commit.

use std::process::Command;

/// Overrides the seed.
const VARIABLE: &str = "ROADSTEAD_SEED";

/// The value of `ROADSTEAD_SEED`, else the start of the commit's hash, else 1 where there is no repository. It is printed, so
/// the output of a failed test says how to repeat it.
///
/// # Panics
/// When the variable is not a number.
pub fn get() -> u64 {
    let seed = match std::env::var(VARIABLE) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{VARIABLE}={text} is not a number")),
        Err(_) => of_commit().unwrap_or(1),
    };
    eprintln!("{VARIABLE}={seed}");
    seed
}

fn of_commit() -> Option<u64> {
    let mut git = Command::new("git");
    let hash = git.args(["rev-parse", "HEAD"]).current_dir(env!("CARGO_MANIFEST_DIR")).output().ok()?.stdout;
    u64::from_str_radix(std::str::from_utf8(hash.get(..8)?).ok()?, 16).ok()
}
