//! Where entries go: names that lead out, links that others go through, one name for two things, whiteouts.

use super::tar::{Entry, archive, file, folder, link, long, pax};
use super::{Case, holds, refused};

const UP: &str = "its path contains ..";
const THROUGH: &str = "goes through something that is not a directory";
const LIKE_ONE: &str = "ends with a slash, but it is not a directory";
const NO_FILE: &str = "hard link target is not a file of this layer";

/// Every kind of entry, under a name.
const KINDS: [(&str, u8); 6] = [
    ("file", b'0'),
    ("folder", b'5'),
    ("symbolic link", b'2'),
    ("hard link", b'1'),
    ("fifo", b'6'),
    ("device", b'3'),
];

fn entry(kind: u8, name: &str) -> Entry {
    let entry = Entry::new(kind, name);
    match kind {
        b'1' | b'2' => entry.link("there"),
        b'3' => entry.device(1, 3),
        _ => entry,
    }
}

pub(super) fn cases() -> Vec<Case> {
    [leading_out(), odd(), through_links(), hard_links(), twice(), whiteouts()].concat()
}

/// Each kind of entry, by each way to state a name, out by each way up.
fn leading_out() -> Vec<Case> {
    let mut cases = Vec::new();
    for name in ["../escape", "a/../../escape", "..", "/../escape", "a/..", "../../../../../../../tmp/escape"]
    {
        for (what, kind) in KINDS {
            let there = file("there", "x");
            let ways = [
                ("its header", vec![entry(kind, name).bytes()]),
                ("PAX", vec![pax(&[("path", name.as_bytes())]), entry(kind, "harmless").bytes()]),
                ("a GNU long name", vec![long(b'L', name), entry(kind, "harmless").bytes()]),
            ];
            for (way, entries) in ways {
                let plain = archive(&[vec![there.clone()], entries].concat());
                cases.push(refused(format!("a {what} at {name} by {way}"), &plain, UP));
            }
        }
    }
    let prefixed = Entry::new(b'0', "escape").put(345, b"..").bytes();
    cases.push(refused("a file out by the prefix of its name", &archive(&[prefixed]), UP));
    cases
}

/// Names that no program writes, and what they come to.
fn odd() -> Vec<Case> {
    let by_pax = |path: &str| archive(&[pax(&[("path", path.as_bytes())]), folder("x")]);
    vec![
        holds("an absolute name", &archive(&[file("/absolute", "x")]), &["absolute 755 x"]),
        holds("a name full of slashes", &archive(&[file("//a///b", "x")]), &["a/ 755", "a/b 755 x"]),
        holds("a name full of dots", &archive(&[file("./a/././b", "x")]), &["a/ 755", "a/b 755 x"]),
        holds("a name that begins with dots", &archive(&[file("..a", "x")]), &["..a 755 x"]),
        holds("a name of three dots", &archive(&[file(".../a", "x")]), &[".../ 755", ".../a 755 x"]),
        holds("a name with a line break", &archive(&[file("a\nb", "x")]), &["a\nb 755 x"]),
        holds(
            "a name that is an option",
            &archive(&[file("--checkpoint-action=exec=sh", "x")]),
            &["--checkpoint-action=exec=sh 755 x"],
        ),
        refused("a name with a NUL", &by_pax("a\0/../b"), "contains a NUL"),
        refused("a part of 256 bytes", &by_pax(&"a".repeat(256)), "longer than 255 bytes"),
        refused("a path of more than 4096 bytes", &by_pax(&"abc/".repeat(1100)), "longer than 4096 bytes"),
        refused("257 folders deep", &by_pax(&"d/".repeat(257)), "deeper than 256"),
        refused("a file as the root", &archive(&[file("./", "x")]), LIKE_ONE),
        refused("a file as the root, without a slash", &archive(&[file(".", "x")]), LIKE_ONE),
        refused("a link as the root", &archive(&[link(b'2', "./", "/etc")]), LIKE_ONE),
        refused("a file whose name ends in a slash", &archive(&[file("a/", "x")]), LIKE_ONE),
        refused("no name", &archive(&[file("", "x")]), "no name"),
    ]
}

/// A link, or something else that is no folder, and each kind of thing put into it.
fn through_links() -> Vec<Case> {
    let mut cases = Vec::new();
    for target in
        ["/", "..", "../../../..", "/proc/self/root", "/proc/self/cwd", "/proc/self/fd/1", "/tmp", "."]
    {
        let first = [folder("real"), file("there", "x"), link(b'2', "way", target)].concat();
        for (what, kind) in KINDS {
            let plain = archive(&[first.clone(), entry(kind, "way/in").bytes()]);
            cases.push(refused(format!("a {what} through a link to {target}"), &plain, THROUGH));
        }
        for (what, name) in [("a whiteout", "way/.wh.passwd"), ("an opaque mark", "way/.wh..wh..opq")] {
            let plain = archive(&[first.clone(), file(name, "")]);
            cases.push(refused(format!("{what} through a link to {target}"), &plain, THROUGH));
        }
        let plain = archive(&[first, link(b'1', "stolen", "way/passwd")]);
        cases.push(refused(format!("a hard link to a file behind a link to {target}"), &plain, NO_FILE));
    }
    let chain =
        [link(b'2', "a", ".."), link(b'2', "b", "a/.."), link(b'2', "c", "b/etc"), file("c/passwd", "x")];
    cases.push(refused("a file through a chain of links", &archive(&chain), THROUGH));
    let late = [folder("a"), file("a/b", "x"), link(b'2', "a", "/etc"), file("a/passwd", "x")];
    cases.push(refused("a file through a link in place of a folder that was open", &archive(&late), THROUGH));
    for (what, kind) in [("file", b'0'), ("fifo", b'6'), ("device", b'3')] {
        let plain = archive(&[entry(kind, "way").bytes(), file("way/in", "x")]);
        cases.push(refused(format!("a file in a {what}"), &plain, THROUGH));
    }
    cases
}

fn hard_links() -> Vec<Case> {
    let to = |target: &str| {
        archive(&[folder("d"), file("d/f", "x"), link(b'2', "s", "/etc/passwd"), link(b'1', "new", target)])
    };
    vec![
        refused("a hard link to the host's passwords", &to("/etc/passwd"), NO_FILE),
        refused("a hard link out of the layer", &to("../../../../etc/passwd"), UP),
        refused("a hard link to nothing", &to("none"), NO_FILE),
        refused("a hard link to a folder", &to("d"), NO_FILE),
        refused("a hard link to the root", &to("./"), NO_FILE),
        refused("a hard link to itself", &to("./new"), "hard link to itself"),
        refused("a hard link without a target", &to(""), "link without a target"),
        refused(
            "a symbolic link without a target",
            &archive(&[link(b'2', "a", "")]),
            "link without a target",
        ),
        refused("a hard link to a whiteout", &archive(&[file(".wh.a", ""), link(b'1', "b", "a")]), NO_FILE),
        holds(
            "a hard link to a symbolic link",
            &to("s"),
            &["d/ 755", "d/f 755 x", "new -> /etc/passwd", "s -> /etc/passwd"],
        ),
        holds(
            "a hard link and then another file in its target's place",
            &archive(&[file("a", "1"), link(b'1', "b", "a"), file("a", "2")]),
            &["a 755 2", "b 755 1"],
        ),
        holds(
            "a file written after a hard link to a link of its name",
            &archive(&[link(b'2', "s", "/etc/passwd"), link(b'1', "h", "s"), file("h", "x")]),
            &["h 755 x", "s -> /etc/passwd"],
        ),
    ]
}

/// The same name for two things, in every order: the later one counts, and nobody writes through the earlier.
fn twice() -> Vec<Case> {
    let things = [
        ("a file", file("x", "1"), "x 755 1"),
        ("a folder", folder("x"), "x/ 755"),
        ("a link out", link(b'2', "x", "/etc/passwd"), "x -> /etc/passwd"),
        ("a fifo", Entry::new(b'6', "x").bytes(), "x fifo 755"),
        ("a device", Entry::new(b'3', "x").device(1, 3).bytes(), "x c1,3 755"),
        ("a whiteout", file(".wh.x", ""), "x whiteout"),
    ];
    let mut cases = Vec::new();
    for (first, before, was) in &things {
        for (second, after, is) in &things {
            let came = match (*first, *second) {
                ("a whiteout", "a folder") | ("a folder", "a whiteout") => "x/ 755 opaque",
                // It speaks of the layers below only.
                (_, "a whiteout") => was,
                _ => is,
            };
            let plain = archive(&[before.clone(), after.clone()]);
            cases.push(holds(format!("{first} and then {second} of the same name"), &plain, &[came]));
        }
    }
    let tree =
        [folder("x"), folder("x/y"), file("x/y/z", "1"), file("x", "2"), folder("x"), file("x/new", "3")];
    cases.push(holds(
        "a tree, a file in its place, and a tree again",
        &archive(&tree),
        &["x/ 755", "x/new 755 3"],
    ));
    cases
}

fn whiteouts() -> Vec<Case> {
    let one = |name: &str| archive(&[folder("d"), file(name, "")]);
    vec![
        refused("a whiteout of nothing", &one("d/.wh."), "without a valid file name"),
        refused("a whiteout of its folder", &one("d/.wh.."), "without a valid file name"),
        refused("a whiteout of the folder above", &one("d/.wh..."), "without a valid file name"),
        refused("a file below a whiteout", &one(".wh.d/f"), "lies under a whiteout"),
        holds(
            "a whiteout in a folder that is not there",
            &one("new/.wh.a"),
            &["d/ 755", "new/ 755 trusted.overlay.origin", "new/a whiteout"],
        ),
        holds(
            "an opaque mark in a folder that is not there",
            &one("new/.wh..wh..opq"),
            &["d/ 755", "new/ 755 opaque"],
        ),
        holds("a whiteout of a name that begins with a dot", &one(".wh..a"), &[".a whiteout", "d/ 755"]),
        holds(
            "book-keeping of aufs",
            &archive(&[folder(".wh..wh.plnk"), file(".wh..wh.plnk/1.2", "x"), file(".wh..wh.aufs", "")]),
            &[],
        ),
        holds(
            "a whiteout that is a link out",
            &archive(&[link(b'2', ".wh.a", "/etc/passwd")]),
            &["a whiteout"],
        ),
        holds("a whiteout that is a folder", &archive(&[folder(".wh.a")]), &["a whiteout"]),
        refused(
            "overlay's own whiteout",
            &archive(&[Entry::new(b'3', "a").device(0, 0).bytes()]),
            "reserved for overlayfs whiteouts",
        ),
        holds(
            "a hidden folder that gets a file all the same",
            &archive(&[file(".wh.a", ""), file("a/b", "x")]),
            &["a/ 755 opaque", "a/b 755 x"],
        ),
    ]
}
