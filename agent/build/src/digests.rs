//! Content digests of a build context, kept across builds so that only what has changed is read again.

use std::collections::{HashMap, HashSet};

use agent_engine::files::Tree;
use parking_lot::Mutex;

use crate::error::Result;
use crate::graph::{Selection, clean};
use crate::select::{self, split};

/// The digests of one version of a directory.
#[derive(Debug, Default)]
pub(crate) struct Digests {
    known: Mutex<HashMap<Selection, Known>>,
}

#[derive(Debug)]
struct Known {
    digest: String,
    roots: Vec<Root>,
}

/// A file or directory that a selection's wildcards and symbolic links lead to.
#[derive(Debug, PartialEq, Eq)]
struct Root {
    name: Vec<u8>,
    path: Vec<u8>,
}

impl Digests {
    pub(crate) fn get(&self, selection: &Selection) -> Option<String> {
        self.known.lock().get(selection).map(|known| known.digest.clone())
    }

    /// Reads the selected files and remembers their digest. Blocking.
    pub(crate) fn compute(&self, tree: &Tree, selection: Selection) -> Result<String> {
        // Files of a context are copied as root's, so their owner on the client's machine does not count.
        let digest = select::digest(tree, &selection, Some((0, 0)))?;
        let roots = roots(tree, &selection)?;
        self.known.lock().insert(selection, Known { digest: digest.clone(), roots });
        Ok(digest)
    }

    /// Keeps the digests that still hold for `tree`, in which the paths `modified` were written or removed. Blocking.
    pub(crate) fn update(self, tree: &Tree, modified: &[String]) -> Self {
        let mut affected = HashSet::new();
        for path in modified.iter().map(|path| clean(path)) {
            let mut ancestor = path.as_bytes();
            while affected.insert(ancestor.to_vec()) {
                ancestor = split(ancestor).0;
            }
        }
        self.known.lock().retain(|selection, known| {
            known.roots.iter().all(|root| !affected.contains(&root.path))
                && roots(tree, selection).is_ok_and(|now| now == known.roots)
        });
        self
    }
}

/// Ignores the include and exclude patterns, which would take a walk of the whole directory.
fn roots(tree: &Tree, selection: &Selection) -> Result<Vec<Root>> {
    let unfiltered = Selection { include: Vec::new(), exclude: Vec::new(), ..selection.clone() };
    let found = select::matches(tree, &unfiltered)?;
    Ok(found.into_iter().map(|found| Root { name: found.name, path: found.path }).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::select::tests::directory;

    const PROJECT: &str =
        "mkdir -p src/util src2; echo 1 > src/util/io.c; echo 2 > src2/b; echo 3 > a.md; ln -s src link";

    #[test]
    fn a_change_invalidates_exactly_the_digests_that_it_alters() {
        let selections = [".", "src", "src/util/io.c", "src2", "link", "link/util", "*.md", "l*", "missing"]
            .map(|path| Selection { has_wildcards: true, ..Selection::of(path) });
        for (change, modified) in [
            ("echo 9 > src/util/io.c", "src/util/io.c"),
            ("echo 9 > src2/b", "./src2//b"),
            ("chmod 700 src/util", "src/util"),
            ("rm -r src/util", "src/util src/util/io.c"),
            ("echo 9 > b.md", "b.md"),
            ("echo 9 > missing", "missing"),
            ("ln -sfn src2 link", "link"),
            ("mv link lib", "link lib"),
        ] {
            let (_before, before) = directory(PROJECT);
            let (_after, after) = directory(&format!("{PROJECT}; {change}"));
            let modified: Vec<String> = modified.split(' ').map(str::to_owned).collect();
            for selection in &selections {
                let digests = Digests::default();
                let old = digests.compute(&before, selection.clone()).unwrap();
                let new = Digests::default().compute(&after, selection.clone()).unwrap();
                let digests = digests.update(&after, &modified);
                assert_eq!(digests.get(selection), (old == new).then_some(new), "{change}: {selection:?}");
            }
        }
    }
}
