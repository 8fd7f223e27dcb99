//! No import cycle crosses the top-level modules of a crate, so that each can be read, and moved, before those above it.
//! What `lib.rs` itself defines belongs to no module.

use std::collections::{BTreeMap, BTreeSet};

use crate::imports;
use crate::tree::{File, Violation};

/// Refuses every import that is part of a cycle, in the crate whose `lib.rs` is `root`.
pub(crate) fn judge(root: &File, sources: &[File]) -> Vec<Violation> {
    let folder = root.path.trim_end_matches("lib.rs");
    let files: Vec<(&File, Vec<&str>)> = sources
        .iter()
        .filter(|file| !file.test)
        .filter_map(|file| {
            Some((file, file.path.strip_prefix(folder)?.strip_suffix(".rs")?.split('/').collect()))
        })
        .collect();
    // By each name at the crate's root, the module that it is or comes from.
    let mut owners: BTreeMap<String, &str> =
        files.iter().map(|(_, path)| (path[0].to_owned(), path[0])).collect();
    for (_, path) in imports::paths(&root.text) {
        let mut names = path.split("::").skip_while(|name| ["crate", "self"].contains(name));
        if let (Some(&module), Some(name)) = (names.next().and_then(|first| owners.get(first)), names.last())
        {
            owners.entry(name.to_owned()).or_insert(module);
        }
    }

    let mut edges = BTreeMap::new();
    for (file, module) in &files {
        for (line, path) in named_paths(file) {
            let below_root =
                path.strip_prefix("crate::").or_else(|| path.strip_prefix(&"super::".repeat(module.len())));
            let target = below_root.and_then(|path| owners.get(path.split("::").next()?));
            if let Some(&target) = target.filter(|target| **target != module[0]) {
                edges.entry((module[0], target)).or_insert((*file, line));
            }
        }
    }
    let leads_to = |start, end| {
        let mut seen = BTreeSet::new();
        let mut open = vec![start];
        while let Some(module) = open.pop() {
            open.extend(
                edges.keys().filter(|(from, to)| *from == module && seen.insert(*to)).map(|(_, to)| *to),
            );
        }
        seen.contains(end)
    };
    let in_cycles = edges.iter().filter(|((from, to), _)| leads_to(*to, *from));
    in_cycles
        .map(|((from, to), (file, line))| {
            file.violation(*line, format!("{from} imports {to}, which leads back to it"))
        })
        .collect()
}

/// The paths that a file imports or writes out, without those of its tests.
fn named_paths(file: &File) -> Vec<(usize, String)> {
    let mut paths = imports::paths(&file.text);
    for (line, number) in file.text.lines().zip(1..) {
        let code = line.split("//").next().unwrap_or_default();
        let words = code.split(|letter: char| !letter.is_alphanumeric() && !"_:".contains(letter));
        paths.extend(words.filter(|word| word.contains("::")).map(|word| (number, word.to_owned())));
    }
    let tests_begin = file.tests_begin();
    paths.retain(|(line, _)| *line <= tests_begin);
    paths
}

#[test]
fn a_cycle_is_found_however_it_is_spelt() {
    let found = |text: &str| {
        let root = File::example("x/src/lib.rs", "pub use self::a::Thing;\n");
        let a = File::example("x/src/a.rs", "use crate::{b::B, Context};\n");
        let b = File::example("x/src/b.rs", "use super::c;\n");
        judge(&root, &[a, b, File::example("x/src/c/deep.rs", text)]).len()
    };
    for text in ["use crate::a;", "use crate::Thing;", "let x = super::super::a::f();"] {
        assert_eq!(found(text), 3, "{text}");
    }
    for text in ["use super::a;", "// crate::a", "#[cfg(test)]\nmod tests {\nuse crate::a;"] {
        assert_eq!(found(text), 0, "{text}");
    }
}
