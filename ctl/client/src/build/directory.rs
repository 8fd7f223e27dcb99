//! The list of a directory's files that the builder asks for.

use std::io;
use std::path::{Path, PathBuf};

use buildkit::fsutil::Stat;
use buildkit::transfer::{CHANGE_STAMP, Filter};
use container_spec::windows::slashed;
use dockerignore::{Patterns, fits};

use crate::platform;

/// Links that lead to links.
const MAX_LINKS: usize = 40;

/// Sorted, each directory before its content. No link is followed: its target is listed too, if it is in the directory.
pub(super) fn list(root: &Path, filter: &Filter) -> io::Result<Vec<Stat>> {
    let patterns = |all| Patterns::new(all).map_err(io::Error::other);
    let mut walk = Walk {
        root,
        include: patterns(&filter.include)?,
        exclude: patterns(&filter.exclude)?,
        follow: filter.follow.iter().map(|path| parts(path)).collect(),
        files: Vec::new(),
    };
    for _ in 0..MAX_LINKS {
        walk.files.clear();
        walk.enter("")?;
        let mut more = walk.link_targets();
        more.retain(|path| !walk.follow.contains(path));
        if more.is_empty() {
            break;
        }
        walk.follow.extend(more);
    }
    Ok(walk.files)
}

/// The file of a listed path. A canonical path of Windows takes no `/` as a separator.
pub(super) fn below(root: &Path, path: &str) -> PathBuf {
    root.components().chain(Path::new(path).components()).collect()
}

fn parts(path: &str) -> Vec<String> {
    let cleaned = dockerignore::lines(&format!("/{path}")).concat();
    cleaned.split_terminator('/').map(str::to_owned).collect()
}

/// Whether one of the two is the other, or lies below it.
fn overlaps(wanted: &[String], path: &str) -> bool {
    wanted.iter().zip(path.split('/')).all(|(pattern, name)| pattern == name || fits(pattern, name))
}

struct Walk<'a> {
    root: &'a Path,
    include: Patterns,
    exclude: Patterns,
    follow: Vec<Vec<String>>,
    files: Vec<Stat>,
}

impl Walk<'_> {
    fn enter(&mut self, prefix: &str) -> io::Result<()> {
        let directory = below(self.root, prefix);
        let named =
            |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", directory.display()));
        let mut entries =
            directory.read_dir().and_then(Iterator::collect::<io::Result<Vec<_>>>).map_err(named)?;
        entries.sort_by_cached_key(std::fs::DirEntry::file_name);
        for entry in entries {
            let path = format!("{prefix}{}", entry.file_name().display());
            let is_excluded = self.exclude.exclude(&path);
            let is_followed =
                self.follow.is_empty() || self.follow.iter().any(|wanted| overlaps(wanted, &path));
            if !is_followed || is_excluded && !self.exclude.have_exceptions() {
                continue;
            }
            let is_wanted = !is_excluded && (self.include.is_empty() || self.include.exclude(&path));
            let found = entry.metadata().map_err(named)?;
            let attributes = platform::attributes(&entry.path(), &found);
            let version = platform::version(&found);
            let link = found.is_symlink().then(|| entry.path().read_link()).transpose()?.unwrap_or_default();
            if is_wanted && (entry.file_name().to_str().is_none() || link.to_str().is_none()) {
                return Err(io::Error::other(format!(
                    "the name or link target of {path} is not valid UTF-8; rename it, or exclude it in .dockerignore"
                )));
            }
            let stamp = [version.changed_ns.to_le_bytes(), version.inode.to_le_bytes()].concat();
            let place = self.files.len();
            let inside = found.is_dir().then(|| format!("{path}/"));
            self.files.push(Stat {
                path,
                mode: buildkit::mode::to_wire(attributes.mode),
                size: if found.is_file() { found.len().cast_signed() } else { 0 },
                mod_time: attributes.modified_ns,
                linkname: slashed(&link),
                xattrs: found.is_file().then(|| (CHANGE_STAMP.to_owned(), stamp)).into_iter().collect(),
                ..Stat::default()
            });
            // People ignore directories because they cannot read them, such as a database's.
            inside
                .map_or(Ok(()), |inside| self.enter(&inside))
                .or_else(|error| if is_excluded { Ok(()) } else { Err(error) })?;
            if !is_wanted && self.files.len() == place + 1 {
                self.files.pop();
            }
        }
        Ok(())
    }

    /// Where the followed paths go on behind the links that have been listed.
    fn link_targets(&self) -> Vec<Vec<String>> {
        let mut targets = Vec::new();
        for Stat { path, linkname, .. } in self.files.iter().filter(|stat| !stat.linkname.is_empty()) {
            let target = parts(&if linkname.starts_with('/') {
                linkname.clone()
            } else {
                format!("{path}/../{linkname}")
            });
            let remainders = self
                .follow
                .iter()
                .filter(|wanted| overlaps(wanted, path))
                .filter_map(|wanted| wanted.get(path.split('/').count()..));
            targets.extend(remainders.map(|rest| [&target, rest].concat()));
        }
        targets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_followed_within_the_directory_and_exceptions_keep_their_parents() {
        let folder = tempfile::tempdir().unwrap();
        let script = "mkdir -p a/b c; touch a/b/one a/b/two c/three; ln -s ../a/b c/link; ln -s /etc out; ln -s loop loop";
        assert!(
            std::process::Command::new("sh")
                .args(["-ec", script])
                .current_dir(&folder)
                .status()
                .unwrap()
                .success()
        );
        let listed = |follow: &str, exclude: &str| {
            let [follow, exclude] =
                [follow, exclude].map(|all| all.split_whitespace().map(str::to_owned).collect());
            let files = list(folder.path(), &Filter { follow, exclude, ..Filter::default() }).unwrap();
            files.into_iter().map(|stat| stat.path).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(listed("c/link/o* out/passwd loop", ""), "a a/b a/b/one c c/link loop out");
        assert_eq!(listed("", "* !a/b/two"), "a a/b a/b/two");
    }

    #[test]
    fn a_name_that_is_not_utf8_is_refused_unless_it_is_excluded() {
        let folder = tempfile::tempdir().unwrap();
        let mut touch = std::process::Command::new("sh");
        touch.args(["-ec", r"touch $(printf 'caf\351.txt')"]).current_dir(&folder);
        assert!(touch.status().unwrap().success());
        assert!(list(folder.path(), &Filter::default()).unwrap_err().to_string().contains("not valid UTF-8"));
        assert_eq!(
            list(folder.path(), &Filter { exclude: vec!["caf*".into()], ..Filter::default() }).unwrap(),
            []
        );
    }
}
