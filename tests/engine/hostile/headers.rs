//! What entries say of themselves: attributes, owners, devices, sizes, numbers, extensions. What two programs would read
//! differently is refused; `agent/image/src/unpack/differential.rs` finds such archives by comparing programs.

use super::tar::{Entry, archive, file, folder, link, long, pax, records};
use super::{Case, holds, refused};

pub(super) fn cases() -> Vec<Case> {
    [attributes(), owners(), devices(), kinds(), sizes(), numbers(), extensions(), ends()].concat()
}

fn attributes() -> Vec<Case> {
    let with = |name: &str, value: &[u8]| {
        archive(&[pax(&[(&format!("SCHILY.xattr.{name}"), value)]), file("f", "x")])
    };
    let dropped = [
        ("trusted.overlay.opaque", &b"y"[..]),
        ("trusted.overlay.redirect", b"/etc"),
        ("trusted.overlay.metacopy", b""),
        ("user.overlay.redirect", b"/etc"),
        ("security.selinux", b"system_u:object_r:shadow_t:s0"),
        ("security.ima", b"\x01x"),
        ("system.posix_acl_access", b"\x02\0\0\0"),
        ("none.such", b"x"),
    ];
    let mut cases: Vec<Case> = dropped
        .iter()
        .map(|(name, value)| holds(format!("the attribute {name}"), &with(name, value), &["f 755 x"]))
        .collect();
    cases.extend([
        holds("an attribute of users", &with("user.a", b"1\n12 path=evil\n"), &["f 755 x user.a"]),
        refused(
            "capabilities that are none",
            &with("security.capability", b"root"),
            "cannot set an attribute",
        ),
        refused(
            "an attribute with a name that is too long",
            &with(&format!("user.{}", "a".repeat(300)), b"x"),
            "cannot set an attribute",
        ),
        refused("an attribute without a name", &with("", b"x"), "is empty"),
    ]);
    cases
}

fn owners() -> Vec<Case> {
    let owned = |field: usize, bytes: &[u8]| archive(&[Entry::new(b'0', "f").put(field, bytes).bytes()]);
    let by_pax = |key: &str, value: &[u8]| archive(&[pax(&[(key, value)]), file("f", "x")]);
    let mut cases = Vec::new();
    for (what, field, key) in [("user", 108, "uid"), ("group", 116, "gid")] {
        let range = "out of range";
        cases.extend([
            refused(format!("a {what} that is negative"), &owned(field, &[0xff; 8]), range),
            refused(format!("a {what} that wraps around to root"), &by_pax(key, b"4294967296"), range),
            refused(format!("a {what} that means none"), &by_pax(key, b"4294967295"), range),
            refused(format!("a {what} that is a word"), &by_pax(key, b"root"), "is not a number"),
            refused(format!("a {what} of PAX with a sign"), &by_pax(key, b"-1"), "is not a number"),
        ]);
    }
    cases.extend([
        holds(
            "a set-user-id file of another",
            &archive(&[Entry::new(b'0', "f").mode(0o6755).put(108, b"0001750\0").bytes()]),
            &["f 6755 1000:0"],
        ),
        holds(
            "a mode with bits of a type",
            &archive(&[Entry::new(b'0', "f").mode(0o120_644).bytes()]),
            &["f 644"],
        ),
        holds(
            "a folder that nobody may enter, and a file in it",
            &archive(&[Entry::new(b'5', "d").mode(0).bytes(), file("d/f", "x")]),
            &["d/ 0", "d/f 755 x"],
        ),
    ]);
    cases
}

fn devices() -> Vec<Case> {
    let node =
        |kind: u8, major: u32, minor: u32| archive(&[Entry::new(kind, "n").device(major, minor).bytes()]);
    vec![
        holds("the host's disk", &node(b'4', 8, 0), &["n b8,0 755"]),
        holds("the host's memory", &node(b'3', 1, 1), &["n c1,1 755"]),
        holds("a fifo", &archive(&[Entry::new(b'6', "n").bytes()]), &["n fifo 755"]),
        refused(
            "a device in a format without devices",
            &archive(&[Entry::new(b'3', "n").put(257, &[0; 8]).bytes()]),
            "its tar format does not support",
        ),
        refused(
            "a device with a number that is none",
            &archive(&[Entry::new(b'3', "n").put(329, b"zero").bytes()]),
            "not an octal number",
        ),
    ]
}

/// Types that some programs unpack, some skip, and some take for files.
fn kinds() -> Vec<Case> {
    let all = [b'V', b'M', b'N', b'D', b'A', b'X', b'Z', b'8', b'9', b'a', b' ', 0xff];
    let mut cases: Vec<Case> = all
        .iter()
        .map(|kind| {
            let plain = archive(&[Entry::new(*kind, "a").bytes(), file("b", "x")]);
            refused(format!("an entry of type {:?}", char::from(*kind)), &plain, "not supported")
        })
        .collect();
    let hidden = file("hidden", "x");
    for (what, kind, is) in [
        ("folder", b'5', "a/ 755"),
        ("symbolic link", b'2', "a -> b"),
        ("hard link", b'1', "a 755"),
        ("fifo", b'6', "a fifo 755"),
    ] {
        let entry = || {
            if matches!(kind, b'1' | b'2') { Entry::new(kind, "a").link("b") } else { Entry::new(kind, "a") }
        };
        // Whoever unpacks goes by the kind and not by the size, so that this is an entry, and anything else is none.
        cases.push(holds(
            format!("a {what} with an entry for data"),
            &archive(&[file("b", ""), entry().data(&hidden).bytes()]),
            &[is, "b 755", "hidden 755 x"],
        ));
        cases.push(refused(
            format!("a {what} with data"),
            &archive(&[file("b", ""), entry().data(b"data").bytes()]),
            "checksum is wrong",
        ));
    }
    cases.push(holds(
        "a contiguous file",
        &archive(&[Entry::new(b'7', "a").data(b"x").bytes()]),
        &["a 755 x"],
    ));
    cases.push(holds(
        "a folder as before POSIX",
        &archive(&[Entry::new(0, "a/").put(257, &[0; 8]).bytes()]),
        &["a/ 755"],
    ));
    cases
}

/// Entries that are hidden in the data of others, for readers that go by another size.
fn sizes() -> Vec<Case> {
    let hidden = file("hidden", "x");
    let sized = |size: &[u8]| Entry::new(b'0', "a").put(124, size).data_alone(&hidden).bytes();
    let lies =
        |key: &str, value: &[u8], size: &[u8]| archive(&[pax(&[(key, value)]), sized(size), file("b", "")]);
    vec![
        refused("two sizes", &lies("size", b"1024", b"00000001000\0"), "two sizes"),
        refused("a size of PAX that hides an entry", &lies("size", b"512", b"00000002000\0"), "two sizes"),
        holds(
            "a size of PAX alone",
            &archive(&[pax(&[("size", b"6")]), Entry::new(b'0', "a").data_alone(b"inside").bytes()]),
            &["a 755 inside"],
        ),
        refused(
            "a size of what is sparse, for libarchive",
            &lies("SCHILY.realsize", b"1", b"00000002000\0"),
            "sparse",
        ),
        refused("a sparse file of PAX", &lies("GNU.sparse.major", b"1", b"00000002000\0"), "sparse"),
        refused("a sparse file of GNU", &archive(&[Entry::new(b'S', "a").data(&hidden).bytes()]), "sparse"),
        refused("a size that is negative", &archive(&[sized(&[0xff; 12])]), "out of range"),
        refused(
            "a size of 2^63",
            &archive(&[pax(&[("size", b"9223372036854775808")]), file("a", "")]),
            "size",
        ),
        refused(
            "a size of 2^64",
            &archive(&[pax(&[("size", b"18446744073709551616")]), file("a", "")]),
            "is not a number",
        ),
        refused("a size in hexadecimal", &archive(&[sized(b"0x000000200\0")]), "not an octal number"),
        refused(
            "a size with a second number behind a NUL",
            &archive(&[sized(b"1\x0000000002\0\0")]),
            "not an octal number",
        ),
        refused(
            "a file that ends too early",
            &archive(&[Entry::new(b'0', "a").put(124, b"00000100000\0").bytes()]),
            "ends within a file",
        ),
        refused(
            "a real size in a header of GNU",
            &archive(&[Entry::new(b'0', "a").put(257, b"ustar  \0").put(483, b"00000000001\0").bytes()]),
            "prefix",
        ),
    ]
}

/// The same lies in each field that holds a number.
fn numbers() -> Vec<Case> {
    let fields =
        [("mode", 100, 8), ("user", 108, 8), ("group", 116, 8), ("time", 136, 12), ("device number", 329, 8)];
    let mut cases = Vec::new();
    for (what, at, width) in fields {
        for (how, text) in [
            ("with a sign", "-1"),
            ("with a digit too large", "0000008"),
            ("with blanks inside", "1 1"),
            ("with a tab", "1\t"),
        ] {
            let mut bytes = text.as_bytes().to_vec();
            bytes.resize(width, 0);
            let plain = archive(&[Entry::new(b'0', "a").put(at, &bytes).bytes()]);
            cases.push(refused(format!("a {what} {how}"), &plain, "not an octal number"));
        }
    }
    cases
}

fn extensions() -> Vec<Case> {
    let raw = |data: &[u8]| archive(&[Entry::new(b'x', "x").data(data).bytes(), file("a", "x")]);
    let global = |of_all: &[(&str, &[u8])]| {
        archive(&[Entry::new(b'g', "g").data(&records(of_all)).bytes(), file("a", "x")])
    };
    let next = |entries: &[Vec<u8>]| archive(&[entries, &[file("a", "x")]].concat());
    vec![
        refused(
            "a name that stands twice in PAX",
            &next(&[pax(&[("path", b"b"), ("path", b"c")])]),
            "appears twice",
        ),
        refused(
            "two PAX headers",
            &next(&[pax(&[("path", b"b")]), pax(&[("mtime", b"1")])]),
            "appears twice",
        ),
        refused("two long names", &next(&[long(b'L', "b"), long(b'L', "c")]), "appears twice"),
        refused(
            "names of PAX and GNU that differ",
            &next(&[long(b'L', "b"), pax(&[("path", b"c")])]),
            "given twice with different values",
        ),
        refused(
            "targets of PAX and GNU that differ",
            &archive(&[long(b'K', "b"), pax(&[("linkpath", b"c")]), link(b'2', "a", "d")]),
            "given twice with different values",
        ),
        refused("a record that is longer than its header", &raw(b"99 path=b\n"), "longer than its header"),
        refused("a record that ends too early", &raw(b"5 path=b\n"), "does not end where its length says"),
        refused("a record without a length", &raw(b"path=b\n"), "no length"),
        refused("a record without a key", &raw(b"6 =bc\n"), "empty key"),
        refused("a record with an empty name", &raw(b"8 path=\n"), "empty"),
        refused("a global name", &global(&[("path", b"evil")]), "global header sets path"),
        refused("a global owner", &global(&[("uid", b"0")]), "global header sets uid"),
        holds("a global comment", &global(&[("comment", b"0123")]), &["a 755 x"]),
        refused(
            "an extension and nothing behind it",
            &archive(&[pax(&[("path", b"a")])]),
            "ends after an extension",
        ),
        refused(
            "a prefix in a header of GNU",
            &archive(&[Entry::new(b'0', "a").put(257, b"ustar  \0").put(345, b"etc").bytes()]),
            "prefix",
        ),
        refused(
            "a prefix in a header from before POSIX",
            &archive(&[Entry::new(b'0', "a").put(257, &[0; 8]).put(345, b"etc").bytes()]),
            "prefix",
        ),
        refused("a time that is none", &next(&[pax(&[("mtime", b"now")])]), "not a number"),
    ]
}

/// Where an archive ends, or seems to.
fn ends() -> Vec<Case> {
    let a = file("a", "x");
    let b = file("b", "x");
    let mut checksum = a.clone();
    checksum[0] = b'c';
    let whole = archive(&[a.clone(), b.clone()]);
    vec![
        refused(
            "a lone block of zeros between two files",
            &archive(&[a.clone(), vec![0; 512], b.clone()]),
            "zero block is followed by more",
        ),
        refused("a wrong checksum", &archive(&[b.clone(), checksum]), "checksum is wrong"),
        refused("an archive that ends within a header", &whole[..1300], "ends within a block"),
        refused("an archive that ends within a file", &whole[..512], "ends within a file"),
        holds("an archive without an end", &whole[..2048], &["a 755 x", "b 755 x"]),
        holds(
            "an archive behind an archive",
            &[&whole[..], &archive(&[folder("c")])].concat(),
            &["a 755 x", "b 755 x"],
        ),
        holds("an archive of nothing", &archive(&[]), &[]),
    ]
}
