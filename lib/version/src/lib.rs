//! The text that `--version` prints: the version number, and the commit on a second line.
//!
//! This is a macro, and only the programs' `main.rs` call it, so that a new commit recompiles those three files and nothing
//! else. With a build script or a constant, Cargo would rebuild every library in a package that depends on it.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// `git archive` replaces this placeholder with the commit's hash (see `.gitattributes`).
const ARCHIVED_COMMIT: &str = "$Format:%H$";
const HASH_DIGITS: usize = 12;

/// Expands to a string such as `"0.1.0\ncommit: 0123456789ab"`. The commit is `unknown` for sources that are neither a
/// checkout nor made by `git archive`. The calling package must be a folder at the top of the repository.
#[proc_macro]
pub fn with_commit(_: TokenStream) -> TokenStream {
    let root = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("..");
    let commit = abbreviate(ARCHIVED_COMMIT).or_else(|| checked_out_commit(&root));
    let text = format!("{}\ncommit: {}", env!("CARGO_PKG_VERSION"), commit.as_deref().unwrap_or("unknown"));
    // Cargo recompiles the caller when an included file changes. The bytes are unused, so they are not in the program.
    let include = |file: &PathBuf| format!("const _: &[u8] = include_bytes!({file:?});");
    let includes: String = files_of_head(&root).iter().map(include).collect();
    format!("{{ {includes} {text:?} }}").parse().unwrap_or_default()
}

/// The first digits of a commit's hash; `None` for any other text.
fn abbreviate(hash: &str) -> Option<String> {
    let digits = hash.get(..HASH_DIGITS)?;
    digits.bytes().all(|digit| digit.is_ascii_hexdigit()).then(|| digits.to_owned())
}

fn checked_out_commit(root: &Path) -> Option<String> {
    abbreviate(&git(root, &["rev-parse", "--verify", "HEAD"])?)
}

/// The files of git that change when HEAD moves. The reflog covers a branch that is packed and has no file yet.
fn files_of_head(root: &Path) -> Vec<PathBuf> {
    let branch = git(root, &["symbolic-ref", "HEAD"]);
    let names = ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref());
    let paths = names.filter_map(|name| git(root, &["rev-parse", "--git-path", name]));
    paths.map(|path| root.join(path)).filter(|path| path.is_file()).collect()
}

/// Git's output, if `root` is the top of a checkout. Sources that were unpacked inside another repository are not.
fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    if !root.join(".git").exists() {
        return None;
    }
    let output = Command::new("git").args(arguments).current_dir(root).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_hash_is_abbreviated() {
        assert_eq!(abbreviate("0123456789abcdef0123").as_deref(), Some("0123456789ab"));
        for text in ["", "0123", "not the hash of a commit"] {
            assert_eq!(abbreviate(text), None, "{text}");
        }
    }

    #[test]
    fn a_folder_inside_a_checkout_has_no_commit() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
        assert_eq!(checked_out_commit(folder), None);
        assert!(files_of_head(folder).is_empty());
    }
}
