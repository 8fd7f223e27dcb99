//! The steps that turn one tree into another.

use std::collections::BTreeSet;

use super::{Kind, Listed, Listing, split};

#[derive(Debug)]
pub(super) enum Step<'a> {
    Remove(&'a [u8]),
    /// A regular file is created empty.
    Create(&'a [u8], &'a Listed),
    /// The content of a regular file may differ. Writing it changes the file's attributes, so they are part of this step.
    File {
        path: &'a [u8],
        listed: &'a Listed,
        before: Option<&'a Listed>,
    },
    SetAttributes(&'a [u8], &'a Listed),
}

pub(super) fn between<'a>(old: &'a Listing, new: &'a Listing) -> Vec<Step<'a>> {
    let mut steps = Vec::new();
    let mut touched_directories = BTreeSet::new();

    for (path, before) in old.entries.iter().rev() {
        if new.entries.get(path).is_none_or(|after| after.entry.kind != before.entry.kind) {
            steps.push(Step::Remove(path));
            touched_directories.insert(split(path).0);
        }
    }

    for (path, listed) in &new.entries {
        let before = old.entries.get(path).filter(|before| before.entry.kind == listed.entry.kind);
        if before.is_none() && !path.is_empty() {
            steps.push(Step::Create(path, listed));
            touched_directories.insert(split(path).0);
        }

        let differs = before.is_none_or(|before| before.entry != listed.entry);
        match listed.entry.kind {
            Kind::File => steps.push(Step::File { path, listed, before }),
            Kind::Directory if differs => drop(touched_directories.insert(path)),
            Kind::Directory | Kind::HardLink(_) => {}
            _ if differs => steps.push(Step::SetAttributes(path, listed)),
            _ => {}
        }
    }

    // Directories come last, because each change in one sets its time.
    for path in touched_directories {
        if let Some(listed) = new.entries.get(path).filter(|listed| listed.entry.kind == Kind::Directory) {
            steps.push(Step::SetAttributes(path, listed));
        }
    }
    steps
}
