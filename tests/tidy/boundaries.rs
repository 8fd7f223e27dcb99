//! Who may import whom. Only a crate boundary turns "must never" into an error of
//! the compiler, so the manifests are the boundaries, and this is their list.

use crate::manifests;
use crate::tree::{File, Violation};

/// Our own crates.
const OURS: &[&str] = &[
    "agent",
    "agent-base",
    "agent-build",
    "agent-docker",
    "agent-engine",
    "agent-image",
    "agent-network",
    "agent-records",
    "agent-registry",
    "agent-router",
    "agent-runtime",
    "agent-task",
    "agent-volume",
    "buildkit",
    "cli-reference",
    "cloudlog",
    "compose",
    "confined",
    "container-spec",
    "controller",
    "controller-core",
    "ctl",
    "ctl-client",
    "ctl-top",
    "dashboard",
    "dial",
    "disk",
    "dockerignore",
    "hello",
    "metrics",
    "pax",
    "pinned-root",
    "proto",
    "registry-credentials",
    "signatures",
    "telemetry",
    "template",
    "user-dirs",
    "version",
];

/// What one crate may take.
struct Boundary {
    manifest: &'static str,
    /// Of our own crates: these and no others.
    ours: &'static [&'static str],
    /// Of other people's: `Only` these, or any but these.
    others: Others,
}

enum Others {
    Only(&'static [&'static str]),
    Never(&'static [&'static str]),
}

const BOUNDARIES: &[Boundary] = &[
    // The brain: no IO, no clock, no async, none of the API's messages. prost and hex only decode old logs.
    Boundary {
        manifest: "controller/core",
        ours: &["container-spec"],
        others: Others::Only(&["serde", "thiserror", "rpds", "prost", "hex", "psl"]),
    },
    Boundary {
        manifest: "controller",
        ours: &[
            "cli-reference",
            "container-spec",
            "controller-core",
            "dashboard",
            "dial",
            "disk",
            "metrics",
            "pinned-root",
            "proto",
            "signatures",
            "telemetry",
            "template",
            "version",
        ],
        others: Others::Never(&["sled", "nix"]),
    },
    Boundary {
        manifest: "agent/runtime",
        ours: &["confined"],
        others: Others::Only(&[
            "cgroups-rs",
            "crc32fast",
            "libc",
            "nix",
            "oci-spec",
            "rustix",
            "serde",
            "serde_json",
            "thiserror",
        ]),
    },
    Boundary {
        manifest: "agent/base",
        ours: &[],
        others: Others::Only(&["hex", "parking_lot", "tokio", "tracing"]),
    },
    Boundary {
        manifest: "agent/records",
        ours: &["disk"],
        others: Others::Never(&["tonic", "prost", "raft", "reqwest"]),
    },
    Boundary {
        manifest: "agent/image",
        ours: &[
            "agent-base",
            "agent-records",
            "agent-runtime",
            "confined",
            "container-spec",
            "registry-credentials",
            "signatures",
        ],
        others: Others::Never(&["tonic", "prost", "raft", "sled", "rtnetlink"]),
    },
    Boundary {
        manifest: "agent/registry",
        ours: &["agent-base", "agent-image", "container-spec", "proto"],
        others: Others::Never(&["raft", "sled", "nix", "libc", "reqwest"]),
    },
    Boundary {
        manifest: "lib/signatures",
        ours: &["container-spec"],
        others: Others::Never(&["tokio", "tonic", "reqwest"]),
    },
    Boundary {
        manifest: "agent/network",
        ours: &["agent-base", "agent-records", "agent-runtime", "container-spec"],
        others: Others::Never(&["tonic", "prost", "raft", "sled", "reqwest"]),
    },
    Boundary {
        manifest: "agent/volume",
        ours: &["agent-base", "agent-runtime", "container-spec"],
        others: Others::Never(&["tonic", "prost", "sled"]),
    },
    Boundary {
        manifest: "agent/engine",
        ours: &[
            "agent-base",
            "agent-image",
            "agent-network",
            "agent-records",
            "agent-runtime",
            "agent-volume",
            "cloudlog",
            "confined",
            "container-spec",
            "disk",
            "pax",
        ],
        others: Others::Never(&["tonic", "prost", "tonic-prost", "raft", "sled", "rtnetlink"]),
    },
    Boundary {
        manifest: "lib/pinned-root",
        ours: &[],
        others: Others::Only(&["rustls", "sha2", "thiserror"]),
    },
    Boundary { manifest: "lib/pax", ours: &[], others: Others::Only(&["rustix", "tar"]) },
    // Pure, like the core.
    Boundary {
        manifest: "lib/spec",
        ours: &[],
        others: Others::Only(&["hex", "serde", "sha2", "thiserror"]),
    },
    Boundary {
        manifest: "agent/task",
        ours: &["container-spec", "proto"],
        others: Others::Only(&["thiserror"]),
    },
    Boundary {
        manifest: "agent/docker",
        ours: &["agent-build", "agent-engine", "buildkit", "container-spec", "proto", "registry-credentials"],
        others: Others::Never(&["raft", "sled", "nix", "libc", "rustix"]),
    },
    Boundary {
        manifest: "agent/build",
        ours: &["agent-engine", "buildkit", "container-spec", "dockerignore"],
        others: Others::Never(&["raft", "sled", "nix", "libc", "rustix"]),
    },
    Boundary {
        manifest: "agent",
        ours: &[
            "agent-build",
            "agent-docker",
            "agent-engine",
            "agent-registry",
            "agent-router",
            "agent-task",
            "cli-reference",
            "container-spec",
            "dial",
            "disk",
            "metrics",
            "pinned-root",
            "proto",
            "telemetry",
            "template",
            "user-dirs",
            "version",
        ],
        others: Others::Never(&["raft", "sled", "nix", "libc"]),
    },
    Boundary { manifest: "lib/buildkit", ours: &[], others: Others::Never(&["nix", "libc", "rustix"]) },
    Boundary { manifest: "agent/cloudlog", ours: &[], others: Others::Never(&["tonic", "nix", "libc"]) },
    Boundary {
        manifest: "lib/credentials",
        ours: &["container-spec"],
        others: Others::Never(&["clap", "tonic", "nix", "libc", "rustix"]),
    },
    Boundary { manifest: "lib/dockerignore", ours: &[], others: Others::Only(&[]) },
    Boundary { manifest: "lib/confined", ours: &[], others: Others::Only(&["rustix"]) },
    Boundary { manifest: "lib/dial", ours: &[], others: Others::Only(&["futures", "socket2", "tokio"]) },
    Boundary { manifest: "lib/disk", ours: &[], others: Others::Only(&["rustix", "tracing"]) },
    Boundary { manifest: "agent/hello", ours: &[], others: Others::Only(&[]) },
    Boundary {
        manifest: "agent/router",
        ours: &["container-spec"],
        others: Others::Never(&["tonic", "prost", "sled"]),
    },
    Boundary {
        manifest: "lib/telemetry",
        ours: &[],
        others: Others::Never(&["clap", "nix", "libc", "rustix"]),
    },
    Boundary { manifest: "lib/metrics", ours: &[], others: Others::Never(&["tonic", "nix", "libc"]) },
    Boundary {
        manifest: "lib/dashboard",
        ours: &["buildkit", "container-spec", "proto"],
        others: Others::Never(&["clap", "nix", "libc", "rustix"]),
    },
    Boundary {
        manifest: "ctl/top",
        ours: &["container-spec", "ctl-client", "proto"],
        others: Others::Never(&["clap", "nix", "libc"]),
    },
    Boundary { manifest: "lib/user-dirs", ours: &[], others: Others::Only(&["rustix"]) },
    Boundary { manifest: "lib/version", ours: &[], others: Others::Only(&[]) },
    Boundary { manifest: "lib/template", ours: &[], others: Others::Only(&["serde_json"]) },
    Boundary {
        manifest: "ctl",
        ours: &[
            "buildkit",
            "cli-reference",
            "compose",
            "container-spec",
            "ctl-client",
            "ctl-top",
            "dashboard",
            "dockerignore",
            "pax",
            "proto",
            "registry-credentials",
            "telemetry",
            "template",
            "user-dirs",
            "version",
        ],
        others: Others::Never(&["sled", "raft", "nix", "libc"]),
    },
    // For every front end: nothing that parses a command line or draws on a terminal.
    Boundary {
        manifest: "ctl/client",
        ours: &[
            "buildkit",
            "compose",
            "container-spec",
            "dockerignore",
            "pax",
            "proto",
            "registry-credentials",
            "telemetry",
            "template",
            "user-dirs",
        ],
        others: Others::Never(&["clap", "comfy-table", "indicatif", "sled", "raft", "nix", "libc"]),
    },
    Boundary {
        manifest: "ctl/compose",
        ours: &["container-spec", "proto"],
        others: Others::Never(&["tokio", "tonic", "nix", "libc"]),
    },
    Boundary {
        manifest: "proto",
        ours: &["container-spec"],
        others: Others::Only(&["prost", "tonic", "tonic-prost"]),
    },
    Boundary { manifest: "tests", ours: OURS, others: Others::Never(&[]) },
    Boundary { manifest: "tests/kit", ours: &[], others: Others::Only(&["tempfile", "tokio"]) },
    Boundary { manifest: "tests/reference", ours: &[], others: Others::Only(&["clap", "expect-test"]) },
    Boundary { manifest: "tests/tidy", ours: &[], others: Others::Only(&[]) },
];

/// Refuses a manifest without a boundary, and every import across one.
pub(crate) fn judge(file: &File) -> Vec<Violation> {
    let folder = file.path.trim_end_matches("/Cargo.toml");
    let Some(boundary) = BOUNDARIES.iter().find(|boundary| boundary.manifest == folder) else {
        return vec![file.violation(1, "a crate without a boundary: decide what it may import")];
    };
    let is_ours = |name: &str| OURS.contains(&name);
    let shipped = manifests::dependencies(file, &["dependencies"]);
    // What tests and build scripts take from others is their business.
    let mut beside = manifests::dependencies(file, &["dev-dependencies", "build-dependencies"]);
    beside.retain(|name| is_ours(name));
    let crosses = |name: &&String| {
        if is_ours(name) {
            return !boundary.ours.contains(&name.as_str());
        }
        match boundary.others {
            Others::Only(allowed) => !allowed.contains(&name.as_str()),
            Others::Never(banned) => banned.contains(&name.as_str()),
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
