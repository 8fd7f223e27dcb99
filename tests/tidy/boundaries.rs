//! Who may import whom. Only a crate boundary turns "must never" into an error of
//! the compiler, so the manifests are the boundaries, and `boundaries.toml` is their list.

use crate::manifests;
use crate::tree::{File, Violation};

/// Whether the workspace has a crate of this name. Any may use the test kit.
fn is_ours(name: &str) -> bool {
    let is_member = include_str!("../../Cargo.toml").contains(&format!("\n{name} = {{ path = "));
    name != "testkit" && is_member
}

/// Refuses a manifest without a boundary, and every import across one.
pub(crate) fn judge(file: &File) -> Vec<Violation> {
    let folder = file.path.trim_end_matches("/Cargo.toml");
    let boundaries: toml::Table = include_str!("boundaries.toml").parse().expect("valid TOML");
    let Some(boundary) = boundaries.get(folder) else {
        return vec![file.violation(1, "a crate without a boundary: decide what it may import")];
    };

    let shipped = manifests::dependencies(file, &["dependencies"]);
    // What tests and build scripts take from others is their business.
    let mut beside = manifests::dependencies(file, &["dev-dependencies", "build-dependencies"]);
    beside.retain(|name| is_ours(name));
    let crosses = |name: &&String| {
        let lists = |key| Some(boundary.get(key)?.as_array()?.contains(&name.as_str().into()));
        match is_ours(name) {
            true => lists("ours") != Some(true),
            false => lists("only") == Some(false) || lists("never") == Some(true),
        }
    };
    shipped
        .iter()
        .chain(&beside)
        .filter(crosses)
        .map(|name| file.violation(1, format!("{folder} must not import {name}")))
        .collect()
}

#[test]
fn imports_across_a_boundary_are_found() {
    let manifest = |folder: &str, dependency: &str| {
        let text = format!("[dependencies]\n{dependency} = {{ workspace = true }}\n");
        File::example(&format!("{folder}/Cargo.toml"), &text)
    };
    for (folder, dependency) in [
        ("controller/core", "tokio"),
        ("controller/core", "proto"),
        ("controller", "agent-engine"),
        ("agent", "controller-core"),
        ("agent/engine", "tonic"),
        ("agent/image", "agent-network"),
        ("agent/network", "agent-image"),
        ("agent/image", "agent-engine"),
        ("lib/spec", "tokio"),
        ("agent/runtime", "agent-engine"),
        ("ctl", "agent"),
        ("elsewhere", "serde"),
    ] {
        assert_eq!(judge(&manifest(folder, dependency)).len(), 1, "{folder} -> {dependency}");
    }
    assert!(judge(&manifest("controller", "controller-core")).is_empty());
    for section in ["[target.'cfg(unix)'.dependencies]", "[dev-dependencies]", "[build-dependencies]"] {
        let file =
            File::example("controller/core/Cargo.toml", &format!("{section}\nproto.workspace = true\n"));
        assert_eq!(judge(&file).len(), 1, "{section}");
    }
}
