//! Archives for the comparison, from a seed: small ones as tar programs write them, with what those may choose (formats,
//! ways to write numbers, extensions) chosen at random, and then, mostly, a few things that no program would write.
//! Checksums are right again afterwards, nearly always: behind a wrong one nobody reads on.

pub(super) const BLOCK: usize = 512;

/// SplitMix64: as good as needed, the same everywhere, and its whole state is a number that a failure can print.
#[derive(Debug)]
pub(super) struct Random(u64);

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        // The first number of a seed is the beginning of its own row; neighbours would have nearly the same one.
        Self(Self(seed).next())
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(super) fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.next() % end.max(1) as u64).unwrap_or_default()
    }

    /// True once in `times`.
    fn once_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }

    fn one_of<'a, T: ?Sized>(&mut self, all: &[&'a T]) -> &'a T {
        all[self.below(all.len())]
    }
}

const KINDS: &[u8] =
    b"00000000000000000000000000000000005555555555522222222111111\0\0\0\0\x00734673467SVXgxLK";

const NAMES: &[&[u8]] = &[
    b"a",
    b"b",
    b"file",
    b"dir/",
    b"dir/a",
    b"dir/b",
    b"dir",
    b"./a",
    b"./",
    b"/abs",
    b"a b",
    b"a -> b",
    b"a//b",
    b"a/.",
    b"dir/./c",
    b"\xc3\xa4",
    b"\xff\xfe",
    b"a\nb",
    b"a\\b",
    b"a\tb",
    b".wh.a",
    b"..",
    b"a/../b",
    b"",
    b"/",
    b".",
    b"a\x01b",
    b" a",
    b"a ",
    b"-a",
    b"a:b",
];

const LINKS: &[&[u8]] =
    &[b"a", b"dir/a", b"/abs", b"../a", b"a b", b"a -> b", b"b/", b"\xc3\xa4", b"\xff", b"./a"];

const PREFIXES: &[&[u8]] = &[b"pre", b"pre/fix", b"pre/", b"/pre", b"."];

/// Numbers as some writer has written them, or as none should.
const NUMBERS: &[&[u8]] = &[
    b"0000000\0",
    b"0000001\0",
    b"      1\0",
    b"     1 \0",
    b"1 \0\0\0\0\0\0",
    b"1\0\0\0\0\0\0\0",
    b"00000010",
    b"\0\0\0\0\0\0\0\0",
    b"        ",
    b"7777777\0",
    b"0000008\0",
    b"-000001\0",
    b"0x00001\0",
    b"1\0 1\0\0\0\0",
    b"1 1\0\0\0\0\0",
    b"\x80\0\0\0\0\0\0\x01",
    b"\x80\0\0\0\x80\0\0\0",
    b"\xff\xff\xff\xff\xff\xff\xff\xff",
    b"\x80\x01\0\0\0\0\0\x01",
    b"\xc0\0\0\0\0\0\0\x01",
    b"\x00000001\0",
    b"1\t\0\0\0\0\0\0",
    b"+000001\0",
    b"\xa0\0\0\0\0\0\0\x01",
];

const MAGICS: &[&[u8]] = &[b"ustar\x0000", b"ustar  \0"];
const ODD_MAGICS: &[&[u8]] = &[
    b"\0\0\0\0\0\0\0\0",
    b"\0\0\0\0\0\0\0\0",
    b"ustar \x000",
    b"ustar\0\0\0",
    b"ustar\x0001",
    b"USTAR\x0000",
    b"ustar00\0",
    b"GNUtar \0",
    b"ustar   ",
];

/// Records as programs write them.
const RECORDS: &[(&str, &[u8])] = &[
    ("path", b"dir/of/pax"),
    ("path", b"\xc3\xa4"),
    ("mtime", b"1700000000.123456789"),
    ("mtime", b"-1"),
    ("atime", b"1.5"),
    ("uid", b"100000"),
    ("gid", b"2097152"),
    ("comment", b"a"),
    ("SCHILY.xattr.user.a", b"a\nb"),
    ("SCHILY.xattr.security.capability", b"\x01\0\0\x02"),
    ("LIBARCHIVE.creationtime", b"1"),
];

const KEYS: &[&str] = &[
    "path",
    "linkpath",
    "size",
    "uid",
    "gid",
    "mtime",
    "atime",
    "ctime",
    "uname",
    "gname",
    "comment",
    "charset",
    "hdrcharset",
    "SCHILY.xattr.user.a",
    "SCHILY.xattr.user.b",
    "SCHILY.xattr.trusted.a",
    "SCHILY.xattr.",
    "LIBARCHIVE.creationtime",
    "LIBARCHIVE.symlinktype",
    "SCHILY.realsize",
    "SCHILY.filetype",
    "SCHILY.devmajor",
    "SCHILY.devminor",
    "SCHILY.fflags",
    "SCHILY.dev",
    "SCHILY.ino",
    "SCHILY.nlink",
    "SCHILY.acl.access",
    "SUN.holesdata",
    "SUN.devmajor",
    "GNU.sparse.name",
    "GNU.sparse.size",
    "GNU.sparse.major",
    "GNU.sparse.map",
    "GNU.volume.label",
    "GNU.dumpdir",
    "Path",
    "PATH",
    " path",
    "path ",
    "mode",
    "type",
    "",
    "x",
];

const VALUES: &[&[u8]] = &[
    b"a",
    b"b",
    b"dir/",
    b"dir/a",
    b"0",
    b"1",
    b"512",
    b"513",
    b"1.5",
    b"-1.5",
    b"-1",
    b"+1",
    b" 1",
    b"1 ",
    b"01",
    b"1e3",
    b"",
    b"/abs",
    b"../a",
    b"a\nb",
    b"\xc3\xa4",
    b"\xff",
    b"a\0b",
    b"4294967296",
    b"2147483648",
    b"99999999999999999999",
    b"BINARY",
    b"ISO-IR 10646 2000 UTF-8",
    b"1.123456789123",
    b".5",
    b"1.",
    b"a=b",
    b"10 path=z\n",
    b"UTF-8",
    b"dir//a",
    b"a/",
];

/// A header while it is put together.
pub(super) struct Header(pub(super) [u8; BLOCK]);

impl Header {
    pub(super) fn put(&mut self, at: usize, width: usize, bytes: &[u8]) {
        let length = bytes.len().min(width);
        self.0[at..at + width].fill(0);
        self.0[at..at + length].copy_from_slice(&bytes[..length]);
    }
}

/// Writes the checksum that a header has to have.
pub(super) fn seal(header: &mut [u8]) {
    header[148..156].copy_from_slice(b"        ");
    let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
    header[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
}

/// Makes the checksums of all headers right that a reader would come to.
pub(crate) fn mend(archive: &mut [u8]) {
    let mut at = 0;
    while let Some(header) = archive.get_mut(at..at + BLOCK) {
        if header.iter().any(|byte| *byte != 0) {
            seal(header);
        }
        let digits = header[124..136].iter().skip_while(|byte| **byte == b' ');
        let size = digits
            .take_while(|byte| matches!(byte, b'0'..=b'7'))
            .fold(0_usize, |size, byte| size * 8 + usize::from(byte - b'0'));
        at = at.saturating_add(BLOCK + size.next_multiple_of(BLOCK));
    }
}

/// The archive of a seed.
pub(crate) fn archive(seed: u64) -> Vec<u8> {
    let random = &mut Random::new(seed);
    let mut bytes = Vec::new();
    let mut headers = Vec::new();
    for _ in 0..=random.below(5) {
        member(random, &mut bytes, &mut headers);
    }
    match random.below(8) {
        0 => {}
        1 => bytes.resize(bytes.len() + BLOCK, 0),
        2 => {
            bytes.resize(bytes.len() + 2 * BLOCK, 0);
            member(random, &mut bytes, &mut headers);
        }
        _ => bytes.resize(bytes.len() + 2 * BLOCK, 0),
    }
    if random.once_in(4) {
        spoil(random, &mut bytes, &headers);
    }
    if bytes.is_empty() {
        // For tarfile a file without a byte is no archive.
        bytes.resize(2 * BLOCK, 0);
    }
    bytes
}

/// What a program that writes archives does not do.
fn spoil(random: &mut Random, bytes: &mut Vec<u8>, headers: &[usize]) {
    for _ in 0..=random.below(3) {
        let header = headers[random.below(headers.len())];
        let mut at = random.below(BLOCK);
        if (265..329).contains(&at) {
            // Names of owners, which some show in place of their numbers.
            at -= 265;
        }
        let at = header + at;
        // The interesting bytes are few: text, digits, and the ends of what is allowed.
        let byte = *random
            .one_of(&[&0, &b' ', &b'/', &b'0', &b'1', &b'7', &b'8', &b'a', &b'.', &0x80, &0xff, &b'\n']);
        if let Some(place) = bytes.get_mut(at) {
            *place = byte;
        }
    }
    let wrong = random.once_in(20);
    for header in headers.iter().filter(|_| !wrong) {
        if let Some(header) = bytes.get_mut(*header..*header + BLOCK) {
            seal(header);
        }
    }
    let blocks = bytes.len() / BLOCK;
    let from = random.below(blocks) * BLOCK;
    let to = random.below(blocks) * BLOCK;
    match random.below(12) {
        0 => bytes.truncate(from + 1 + random.below(BLOCK)),
        1 => drop(bytes.drain(from..from + BLOCK)),
        2 => {
            let block = bytes[from..from + BLOCK].to_vec();
            bytes.splice(to..to, block);
        }
        3 => drop(bytes.splice(to..to, [0; BLOCK])),
        _ => {}
    }
}

fn member(random: &mut Random, bytes: &mut Vec<u8>, headers: &mut Vec<usize>) {
    if random.once_in(30) {
        return super::sparse::member(random, bytes, headers);
    }
    if random.once_in(3) {
        for _ in 0..=random.below(6) / 5 {
            extension(random, bytes, headers);
        }
    }
    let kind = KINDS[random.below(KINDS.len())];
    let length = if matches!(kind, b'0' | 0 | b'7') || random.once_in(30) {
        *random.one_of(&[&0, &1, &511, &512, &513, &1500])
    } else {
        0
    };
    let name = name(random, kind);
    let header = header(random, kind, &name, length);
    append(bytes, headers, header, &vec![b'0' + kind % 10; length]);
}

fn name(random: &mut Random, kind: u8) -> Vec<u8> {
    let name = match random.below(12) {
        0 => vec![b'n'; 99 + random.below(3)],
        1..4 => random.one_of(NAMES).to_vec(),
        _ => NAMES[random.below(8)].to_vec(),
    };
    // Most files have the names that files have, so that not every archive is refused for one.
    if kind != b'5' && !random.once_in(10) { name.strip_suffix(b"/").unwrap_or(&name).to_vec() } else { name }
}

pub(super) fn header(random: &mut Random, kind: u8, name: &[u8], length: usize) -> Header {
    let mut header = Header([0; BLOCK]);
    header.put(0, 100, name);
    header.put(100, 8, random.one_of(&[b"0000644\0", b"0004755\0", b"0100644\0", b"   644 \0"]));
    header.put(108, 8, b"0000000\0");
    header.put(116, 8, b"0001750\0");
    header.put(124, 12, format!("{length:011o}\0").as_bytes());
    header.put(136, 12, b"14524770510\0");
    header.0[156] = kind;
    if matches!(kind, b'1' | b'2') || random.once_in(30) {
        header.put(157, 100, random.one_of(LINKS));
    }
    let magics = if random.once_in(40) { ODD_MAGICS } else { MAGICS };
    let magic = random.one_of(magics);
    header.put(257, 8, magic);
    if matches!(kind, b'3' | b'4') || random.once_in(8) {
        header.put(329, 8, b"0000001\0");
        header.put(337, 8, b"0000003\0");
    }
    if magic == b"ustar\x0000" && random.once_in(8) || random.once_in(100) {
        header.put(345, 155, random.one_of(PREFIXES));
    }
    if random.once_in(12) {
        let (at, width) =
            *random.one_of(&[&(100, 8), &(108, 8), &(116, 8), &(124, 12), &(136, 12), &(329, 8), &(337, 8)]);
        let number = random.one_of(NUMBERS);
        // A base 256 number fills its field.
        let filled = [&number[..1], &[0; 4], &number[1..]].concat();
        header.put(at, width, if width == 12 && number[0] >= 0x80 { &filled } else { number });
    }
    if random.once_in(40) {
        let at = *random.one_of(&[&345, &357, &369, &381, &385, &386, &482, &483, &495, &500, &508]);
        header.put(at, 4, random.one_of(&[b"1234", b"tar\0", b"\x01\0\0\0", b"    "]));
    }
    header
}

fn extension(random: &mut Random, bytes: &mut Vec<u8>, headers: &mut Vec<usize>) {
    let kind = *random.one_of(&[&b'x', &b'x', &b'x', &b'x', &b'x', &b'x', &b'L', &b'L', &b'K', &b'g']);
    let data = match kind {
        b'L' | b'K' => {
            let names = if kind == b'L' { NAMES } else { LINKS };
            let end: &[u8] = if random.once_in(10) { b"" } else { b"\0" };
            [random.one_of(names), end].concat()
        }
        _ => records(random, kind == b'g'),
    };
    let mut header = header(random, kind, b"././@LongLink", data.len());
    if kind == b'x' {
        header.put(0, 100, b"PaxHeaders/a");
    }
    append(bytes, headers, header, &data);
}

fn records(random: &mut Random, global: bool) -> Vec<u8> {
    let mut data = Vec::new();
    for _ in 0..=if global { 0 } else { random.below(3) } {
        let (key, value) = match random.below(10) {
            0 | 1 => (KEYS[random.below(KEYS.len())], random.one_of(VALUES)),
            _ if global => ("comment", random.one_of(VALUES)),
            _ => RECORDS[random.below(RECORDS.len())],
        };
        let wrong = if random.once_in(60) { [-2, -1, 0, 1, 2][random.below(5)] } else { 0 };
        data.extend(record(key, value, wrong));
    }
    if random.once_in(40) {
        data.extend(random.one_of(&[&b"\0"[..], b"\n", b" ", b"\0\0\0\0", b"junk"]));
    }
    data
}

/// A PAX record, whose length may be wrong.
pub(super) fn record(key: &str, value: &[u8], wrong: isize) -> Vec<u8> {
    let body = key.len() + value.len() + 3;
    let mut length = body + 1;
    while length != body + length.to_string().len() {
        length = body + length.to_string().len();
    }
    let length = length.saturating_add_signed(wrong);
    [format!("{length} {key}=").as_bytes(), value, b"\n"].concat()
}

pub(super) fn append(bytes: &mut Vec<u8>, headers: &mut Vec<usize>, mut header: Header, data: &[u8]) {
    seal(&mut header.0);
    headers.push(bytes.len());
    bytes.extend_from_slice(&header.0);
    bytes.extend_from_slice(data);
    bytes.resize(bytes.len().next_multiple_of(BLOCK), 0);
}
