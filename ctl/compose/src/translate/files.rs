//! Secrets and configs: those that the stack owns, and where services have them.

use std::collections::BTreeSet;

use proto::v1::{FileKind, FileValue, ServiceFile, StackFile};

use super::keys::Keys;
use super::{Stack, extensions};
use crate::load::{VALUE, files_of_extensions};
use crate::session;

fn section(kind: FileKind) -> &'static str {
    match kind {
        FileKind::Secret => "secrets",
        FileKind::Config => "configs",
    }
}

/// A secret that only builds use stays on this machine.
pub(super) fn owned(kind: FileKind, stack: &Stack<'_>) -> Vec<StackFile> {
    let uses =
        stack.project.model.entries_of("services").flat_map(|(_, service)| service.items_of(section(kind)));
    let of_others = files_of_extensions(&stack.project.model, section(kind));
    let names: BTreeSet<&str> =
        uses.map(|item| item.text_of("source")).chain(of_others.iter().map(String::as_str)).collect();
    names.into_iter().filter_map(|name| file(kind, &stack.entry(section(kind), name)?, stack)).collect()
}

fn file(kind: FileKind, keys: &Keys<'_>, stack: &Stack<'_>) -> Option<StackFile> {
    let name = keys.text("name");
    if keys.flag("external") {
        keys.skip(&["file", "environment", "content", "labels", "driver", "driver_opts", "template_driver"]);
        return None;
    }
    for key in ["driver", "driver_opts"] {
        keys.refuse(key, "the cluster keeps secrets itself; use file or environment");
    }
    let read =
        |path: &str| session::bytes(path.as_ref()).map_err(|error| format!("cannot read {path}: {error}"));
    let from_variable = keys.parsed("environment", |variable| {
        keys.maybe_text(VALUE).ok_or_else(|| {
            format!("the variable {variable} is not set; set it in the environment or in .env")
        })
    });
    let text = from_variable.or(keys.maybe_text("content"));
    let data = keys.parsed("file", read).or(text.map(String::into_bytes)).unwrap_or_default();
    Some(StackFile {
        kind: kind.into(),
        name,
        labels: stack.labels(keys),
        value: Some(FileValue { data }),
        is_template: keys.choice("template_driver", &[("golang", true)]).unwrap_or(false),
        is_archive: false,
    })
}

pub(super) fn mounted(service: &Keys<'_>, stack: &Stack<'_>) -> Vec<ServiceFile> {
    let mut files = Vec::new();
    for kind in [FileKind::Secret, FileKind::Config] {
        for keys in service.objects(section(kind)) {
            let source = keys.text("source");
            let target = keys.text("target");
            let mode = keys.number::<u32>("mode");
            if mode.is_some_and(|mode| mode > 0o777) {
                keys.error("mode", "must be at most 0777; write it with a leading 0, as in 0440");
            }
            files.push(ServiceFile {
                image: String::new(),
                kind: kind.into(),
                source: stack.name_of(section(kind), &source),
                version: 0,
                // The default would be the name in the cluster, which starts with the project's.
                target: if target.is_empty() { source } else { target },
                uid: keys.number("uid").unwrap_or(0),
                gid: keys.number("gid").unwrap_or(0),
                mode,
                variable: match kind {
                    FileKind::Secret => extensions::variable(&keys, service),
                    FileKind::Config => String::new(),
                },
                is_archive: false,
            });
        }
    }
    files
}
