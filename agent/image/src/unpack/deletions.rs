//! Layers that delete, as real tools write them, and what overlayfs makes of them once they are unpacked. The lists are of
//! layers that dockerd 20.10 and buildah 1.28 made of `rm`, `mkdir` and `ln` in a container. Needs root.

use std::process::Command;

use super::Limits;
use super::hostile::{Raw, Yard, dir, file, link};

/// A whiteout as the writers of dockerd and buildah leave it: the first one of a layer is empty, all others keep the name
/// that the first one hides.
fn mark(name: &str, first: &str) -> Vec<u8> {
    Raw::new(b'0', name.as_bytes()).link(first.as_bytes()).bytes()
}

/// What a container sees of layers, the topmost last: each name with what it is, files with their content. It can remove all
/// of it.
fn merged(layers: &[&[Vec<u8>]]) -> Vec<String> {
    let yards: Vec<Yard> = layers
        .iter()
        .map(|layer| {
            let yard = Yard::new();
            yard.unpack(&layer.concat(), &Limits::default()).unwrap();
            yard
        })
        .collect();
    let target = tempfile::tempdir_in("/var/tmp").unwrap();
    let lower: Vec<String> = yards.iter().rev().map(|yard| yard.layer().display().to_string()).collect();
    // A mount namespace of its own: nothing stays mounted, whatever happens.
    let script = "cd \"$2\" && mkdir upper work merged && \
        mount -t overlay overlay -o lowerdir=\"$1\",upperdir=upper,workdir=work merged && cd merged && \
        find . -mindepth 1 -type f -printf '%P: ' -exec cat {} \\; -o -mindepth 1 -printf '%P %y\\n' && rm -r ./*";
    let arguments = ["--mount", "sh", "-ec", script, "sh", &lower.join(":"), target.path().to_str().unwrap()];
    let output = Command::new("unshare").args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut lines: Vec<String> =
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

/// What was there before.
fn base() -> Vec<Vec<u8>> {
    let mut parts =
        ["d1", "d1/d2", "gone", "gone/sub", "kind", "ln", "merge", "opaque", "tmp"].map(dir).to_vec();
    let files =
        ["d1/d2/f", "file", "gone/a", "gone/sub/b", "kind/x", "ln/one", "merge/a", "merge/b", "opaque/old"];
    parts.extend(files.map(|name| file(name, b"old\n")));
    parts.extend(["opaque/same", "three", "tmp/t", "two"].map(|name| file(name, b"old\n")));
    parts.extend([
        link(b'1', "ln/two", "ln/one"),
        link(b'1', "one", "ln/one"),
        link(b'2', "soft", "nowhere"),
    ]);
    parts
}

#[test]
fn what_a_container_of_dockerd_deleted_is_gone() {
    let new = |name| file(name, b"new\n");
    let layer = [
        dir("d1"),
        dir("d1/d2"),
        file("d1/d2/.wh..wh..opq", b""),
        dir("file"),
        file("file/.wh..wh..opq", b""),
        new("file/in"),
        dir("fresh"),
        mark(".wh.gone", ""),
        new("kind"),
        dir("ln"),
        mark("ln/.wh.one", "gone"),
        file("ln/three", b"old\n"),
        link(b'1', "ln/two", "ln/three"),
        dir("merge"),
        mark("merge/.wh.a", "gone"),
        dir("opaque"),
        file("opaque/.wh..wh..opq", b""),
        new("opaque/new"),
        new("opaque/same"),
        mark(".wh.soft", "gone"),
        mark(".wh.three", "gone"),
        dir("tmp"),
        mark("tmp/.wh.t", "gone"),
        mark(".wh.two", "gone"),
    ];
    let expected = [
        "d1 d",
        "d1/d2 d",
        "file d",
        "file/in: new",
        "fresh d",
        "kind: new",
        "ln d",
        "ln/three: old",
        "ln/two: old",
        "merge d",
        "merge/b: old",
        "one: old",
        "opaque d",
        "opaque/new: new",
        "opaque/same: new",
        "tmp d",
    ];
    assert_eq!(merged(&[&base(), &layer]), expected);
    let by_buildah = [
        dir("d1"),
        file("d1/.wh..wh..opq", b""),
        file("d1/n", b"n\n"),
        dir("file"),
        mark("file/.wh.in", ""),
        mark(".wh.fresh", "file/in"),
        mark(".wh.ln", "file/in"),
        dir("merge"),
        mark("merge/.wh.b", "file/in"),
        dir("opaque"),
        mark("opaque/.wh.new", "file/in"),
        mark("opaque/.wh.same", "file/in"),
    ];
    let expected = ["d1 d", "d1/n: n", "file d", "kind: new", "merge d", "one: old", "opaque d", "tmp d"];
    assert_eq!(merged(&[&base(), &layer, &by_buildah]), expected);
}

#[test]
fn nothing_comes_back_as_a_ghost_whatever_the_order() {
    // Twice the same, with what is inside of a deleted directory before the directory and behind it.
    let inside = [file("gone/.wh.a", b""), file("gone/sub/.wh.b", b""), file("gone/.wh.sub", b"")];
    let whole = [file(".wh.gone", b"")];
    let rest = [
        dir("opaque"),
        file("opaque/a-new", b"new\n"),
        file("opaque/.wh..wh..opq", b""),
        file("opaque/z-new", b"new\n"),
        file("opaque/.wh.old", b""),
        dir("fresh"),
        file("fresh/.wh.ghost", b""),
        file("fresh/real", b"real\n"),
        file(".wh.kind", b""),
        file("kind", b"file\n"),
        file(".wh.file", b""),
        dir("file"),
        file("file/in", b"in\n"),
        file("never/.wh.was", b""),
        file(".wh.never-was", b""),
    ];
    let gone = ["d1 d", "d1/d2 d", "d1/d2/f: old", "file d", "file/in: in", "fresh d", "fresh/real: real"];
    for layer in [[&whole[..], &inside, &rest].concat(), [&inside[..], &whole, &rest].concat()] {
        let seen = merged(&[&base(), &layer]);
        assert_eq!(seen[..7], gone);
        let has = |name: &str| seen.iter().any(|line| line.starts_with(name));
        assert!(
            has("kind: file") && has("opaque/a-new") && has("opaque/z-new") && !has("opaque/old"),
            "{seen:?}"
        );
        assert!(!has("gone") && !has("never-was") && !has("opaque/same"), "{seen:?}");
    }
    // What comes after all is there.
    let anew = [&whole[..], &inside, &[file("gone/new", b"new\n")]].concat();
    let seen = merged(&[&base(), &anew]);
    let gone: Vec<&String> = seen.iter().filter(|line| line.starts_with("gone")).collect();
    assert_eq!(gone, ["gone d", "gone/new: new"]);
}

#[test]
fn files_that_aufs_kept_aside_are_where_links_lead_to_them() {
    let layer = [
        dir(".wh..wh.plnk"),
        file(".wh..wh.plnk/12.34", b"shared\n"),
        file(".wh..wh.aufs", b""),
        dir("bin"),
        link(b'1', "bin/a", ".wh..wh.plnk/12.34"),
        link(b'1', "bin/b", "./.wh..wh.plnk/12.34"),
    ];
    assert_eq!(merged(&[&base()[..0], &layer]), ["bin d", "bin/a: shared", "bin/b: shared"]);
}
