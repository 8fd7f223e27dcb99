//! PAX extended headers (POSIX.1-2001): `<length> <key>=<value>\n`, the length counting the whole record.
//!
//! Read by the stated lengths, never by splitting at newlines, since values hold newlines. A key that stands twice, or a
//! record that does not add up, refuses the archive: programs differ in what they make of those.

use std::collections::BTreeSet;

use super::sparse::{self, Sparse};

/// What PAX records say of one entry. Keys that carry nothing a layer needs are dropped.
#[derive(Debug, Default)]
pub(super) struct Extensions {
    pub(super) path: Option<Vec<u8>>,
    pub(super) link: Option<Vec<u8>>,
    pub(super) size: Option<u64>,
    pub(super) uid: Option<u64>,
    pub(super) gid: Option<u64>,
    /// Seconds and nanoseconds.
    pub(super) mtime: Option<(i64, u32)>,
    /// Name without `SCHILY.xattr.`, and value.
    pub(super) xattrs: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) sparse: Option<Sparse>,
}

/// What names may be written in (POSIX, "pax Header Keyword"): both mean the bytes that are there.
const CHARSETS: [&[u8]; 2] = [b"BINARY", b"ISO-IR 10646 2000 UTF-8"];
const XATTR: &[u8] = b"SCHILY.xattr.";
const SPARSE: &[u8] = b"GNU.sparse.";
/// What only GNU tar takes for other kinds of entries.
const GNU: &[u8] = b"GNU.";
/// The two keys that one entry may have many times: the parts of a sparse file, in the first way to say them.
const REPEATED: [&[u8]; 2] = [b"GNU.sparse.offset", b"GNU.sparse.numbytes"];
/// What a global header may not say, since some programs apply it to all that follows and some, Docker among them, do not.
/// The rest are comments, such as `git archive` writes, times that no layer has, and what programs say of themselves.
const OF_ENTRIES: &[&[u8]] = &[
    b"path",
    b"linkpath",
    b"size",
    b"uid",
    b"gid",
    b"mtime",
    b"hdrcharset",
    b"SCHILY.acl",
    b"SCHILY.dev",
    b"SCHILY.filetype",
    b"SCHILY.realsize",
    b"SCHILY.xattr",
    b"LIBARCHIVE.xattr",
    b"SUN.",
    GNU,
];

impl Extensions {
    /// The records of a header for the next entry.
    pub(super) fn parse(data: &[u8]) -> Result<Self, String> {
        let mut found = Self::default();
        let mut holes = sparse::Records::default();
        for (key, value) in records(data)? {
            match key {
                b"path" => found.path = Some(name(value, "path")?),
                b"linkpath" => found.link = Some(name(value, "linkpath")?),
                b"size" => found.size = Some(decimal(value, "size")?),
                b"uid" => found.uid = Some(decimal(value, "uid")?),
                b"gid" => found.gid = Some(decimal(value, "gid")?),
                b"mtime" => found.mtime = Some(time(value)?),
                // Sizes of what is in the file rather than in the archive: libarchive goes by them, others do not.
                b"SCHILY.realsize" | b"SUN.holesdata" => {
                    return Err("it is a sparse file in an unsupported format".into());
                }
                b"hdrcharset" if !CHARSETS.contains(&value) => {
                    return Err("its names are in an unknown character set".into());
                }
                b"SCHILY.devmajor" | b"SCHILY.devminor" => {
                    return Err("a PAX record sets device numbers, which is not supported".into());
                }
                _ if key.starts_with(GNU) => match key.strip_prefix(SPARSE) {
                    Some(key) => holes.take(key, value)?,
                    None => return Err("it is an unsupported GNU tar extension".into()),
                },
                _ => {
                    if let Some(attribute) = key.strip_prefix(XATTR) {
                        found.xattrs.push((name(attribute, "attribute's name")?, value.to_vec()));
                    }
                }
            }
        }
        // The other name, if there is one, is for programs that know no sparse files.
        found.path = holes.name.clone().or(found.path);
        found.sparse = holes.finish()?;
        Ok(found)
    }

    /// Checks a global header: it may not change what entries are.
    pub(super) fn check_global(data: &[u8]) -> Result<(), String> {
        let records = records(data)?;
        let speaks = |key: &[u8]| OF_ENTRIES.iter().any(|known| key.starts_with(known));
        match records.iter().find(|(key, _)| speaks(key)) {
            Some((key, _)) => {
                Err(format!("a global header sets {}", String::from_utf8_lossy(key).escape_debug()))
            }
            None => Ok(()),
        }
    }
}

/// Key and value.
type Record<'a> = (&'a [u8], &'a [u8]);

fn records(mut data: &[u8]) -> Result<Vec<Record<'_>>, String> {
    let mut found = Vec::new();
    let mut keys = BTreeSet::new();
    while !data.is_empty() {
        let space = data.iter().take(8).position(|byte| *byte == b' ').ok_or("a PAX record has no length")?;
        let (digits, _) = data.split_at(space);
        let length = usize::try_from(decimal(digits, "record length")?).unwrap_or(usize::MAX);
        if length > data.len() {
            return Err("a PAX record is longer than its header".into());
        }
        let (record, rest) = data.split_at(length);
        let body = record.get(space + 1..).and_then(|body| body.strip_suffix(b"\n"));
        let body = body.ok_or("a PAX record does not end where its length says")?;
        let equals = body.iter().position(|byte| *byte == b'=').ok_or("a PAX record has no key")?;
        let (key, value) = body.split_at(equals);
        // GNU tar passes over blanks before a key, so that another key follows.
        if key.is_empty() || key.starts_with(b" ") || key.starts_with(b"\t") {
            return Err("a PAX record has an empty key, or one that begins with a space".into());
        }
        found.push((key, value.get(1..).unwrap_or_default()));
        if !keys.insert(key) && !REPEATED.contains(&key) {
            return Err(format!(
                "the PAX record {} appears twice",
                String::from_utf8_lossy(key).escape_debug()
            ));
        }
        data = rest;
    }
    Ok(found)
}

fn name(value: &[u8], what: &str) -> Result<Vec<u8>, String> {
    if value.contains(&0) { Err(format!("the PAX {what} contains a NUL")) } else { not_empty(value, what) }
}

fn not_empty(value: &[u8], what: &str) -> Result<Vec<u8>, String> {
    if value.is_empty() { Err(format!("the PAX {what} is empty")) } else { Ok(value.to_vec()) }
}

fn decimal(value: &[u8], what: &str) -> Result<u64, String> {
    let digits = !value.is_empty() && value.iter().all(u8::is_ascii_digit);
    let text = std::str::from_utf8(value).ok().filter(|_| digits);
    text.and_then(|text| text.parse().ok()).ok_or_else(|| format!("the PAX {what} is not a number"))
}

/// Before 1970 whole seconds only: programs do not agree on what `-12.5` means.
fn time(value: &[u8]) -> Result<(i64, u32), String> {
    let (negative, value) = match value.strip_prefix(b"-") {
        Some(rest) => (true, rest),
        None => (false, value),
    };
    let mut parts = value.splitn(2, |byte| *byte == b'.');
    let seconds = decimal(parts.next().unwrap_or_default(), "time")?;
    let seconds = i64::try_from(seconds).map_err(|_| "the PAX time is out of range")?;
    let fraction = parts.next().unwrap_or_default();
    if !fraction.iter().all(u8::is_ascii_digit) {
        return Err("the PAX time is not a number".into());
    }
    let digits = fraction.iter().copied().chain(std::iter::repeat(b'0')).take(9);
    let nanoseconds = digits.fold(0, |value, digit| value * 10 + u32::from(digit - b'0'));
    match (negative, nanoseconds) {
        (false, _) => Ok((seconds, nanoseconds)),
        (true, 0) => Ok((-seconds, 0)),
        (true, _) => Err("the PAX time has a fraction before 1970".into()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn record(key: &str, value: &[u8]) -> Vec<u8> {
        let body = key.len() + value.len() + 3;
        let mut length = body + body.to_string().len();
        if length.to_string().len() != body.to_string().len() {
            length = body + length.to_string().len();
        }
        [format!("{length} {key}=").as_bytes(), value, b"\n"].concat()
    }

    #[test]
    fn values_with_newlines_and_fractions_survive() {
        let data =
            [record("SCHILY.xattr.user.x", b"a\n12 path=evil\n"), record("mtime", b"1700000000.25")].concat();
        let found = Extensions::parse(&data).unwrap();
        assert_eq!(found.xattrs, [(b"user.x".to_vec(), b"a\n12 path=evil\n".to_vec())]);
        assert_eq!((found.mtime, found.path), (Some((1_700_000_000, 250_000_000)), None));
        assert_eq!(time(b"-12.0"), Ok((-12, 0)));
        assert!(time(b"-12.5").is_err());
    }

    #[test]
    fn records_that_do_not_add_up_are_refused() {
        let twice = [record("path", b"a"), record("path", b"b")].concat();
        let wrong: [&[u8]; 10] = [
            &record("SCHILY.xattr.security.capability\0", b"1"),
            b"9 path=a",
            b"99 path=a\n",
            b"5 a=b\n",
            b"x path=a\n",
            b"path=a\n",
            b"6 =abc\n",
            b"10 size=1x\n",
            &twice,
            b"25 GNU.sparse.major=1234\n",
        ];
        for data in wrong {
            assert!(Extensions::parse(data).is_err(), "{}", String::from_utf8_lossy(data));
        }
    }

    #[test]
    fn a_global_header_changes_no_entry() {
        for key in ["comment", "comment.more", "atime", "uname"] {
            assert!(Extensions::check_global(&record(key, b"0123abc")).is_ok(), "{key}");
        }
        for key in ["path", "linkpath", "size", "SCHILY.xattr.user.a", "GNU.sparse.map", "mtime"] {
            assert!(Extensions::check_global(&record(key, b"1")).is_err(), "{key}");
        }
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_parser_panic(data: Vec<u8>) {
            let _ = Extensions::parse(&data);
        }

        #[test]
        fn well_formed_records_are_read_whole(value in prop::collection::vec(any::<u8>(), 1..200)) {
            let found = Extensions::parse(&record("SCHILY.xattr.user.a", &value)).unwrap();
            prop_assert_eq!(found.xattrs, [(b"user.a".to_vec(), value)]);
        }
    }
}
