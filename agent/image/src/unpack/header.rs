//! One 512-byte tar header: V7, ustar and GNU, read strictly. No extension is applied here.

/// The size of a tar block.
pub(super) const BLOCK: usize = 512;

pub(super) type Block = [u8; BLOCK];

/// The largest numbers of devices that Linux has: 12 and 20 bits.
const MAX_MAJOR: u64 = (1 << 12) - 1;
const MAX_MINOR: u64 = (1 << 20) - 1;

/// The fields of a header that mean something to us.
#[derive(Debug)]
pub(super) struct Header {
    pub(super) name: Vec<u8>,
    pub(super) link: Vec<u8>,
    pub(super) kind: u8,
    /// It is in GNU's format, which has no PAX records of its own.
    pub(super) is_gnu: bool,
    pub(super) mode: u32,
    pub(super) uid: u64,
    pub(super) gid: u64,
    pub(super) size: u64,
    pub(super) mtime: i64,
    pub(super) major: u32,
    pub(super) minor: u32,
}

impl Header {
    /// Reads a block; the error says which field is wrong.
    pub(super) fn parse(block: &Block) -> Result<Self, String> {
        let field = |from: usize, length: usize| block.get(from..from + length).unwrap_or_default();
        let checksum = number(field(148, 8), "checksum")?;
        let sum: u64 = block
            .iter()
            .enumerate()
            .map(|(at, byte)| if (148..156).contains(&at) { 32 } else { u64::from(*byte) })
            .sum();
        if checksum != sum {
            return Err("the header's checksum is wrong".into());
        }
        let magic = field(257, 6);
        let is_gnu = field(257, 8) == b"ustar  \0";
        if magic != b"ustar\0" && !is_gnu && field(257, 8) != [0; 8] {
            return Err("its tar format is unknown".into());
        }
        let mut name = text(field(0, 100)).to_vec();
        let prefix = text(field(345, 155));
        let kind = block.get(156).copied().unwrap_or_default();
        let is_sparse = kind == b'S';
        if is_sparse && !is_gnu {
            return Err("it is a PAX sparse file with a GNU header".into());
        }
        if magic != b"ustar\0" && !is_sparse && field(345, BLOCK - 345).iter().any(|byte| *byte != 0) {
            // Times of incremental backups and sizes of sparse files; Python's tarfile takes it for a part of the name.
            return Err("it has a path prefix, which its tar format does not support".into());
        }
        if !prefix.is_empty() {
            name = [prefix, b"/", &name].concat();
        }
        if kind == 0 && magic != [0; 6] && name.ends_with(b"/") {
            return Err("it is an old-style (V7) directory entry in a newer tar format".into());
        }
        let device = matches!(kind, b'3' | b'4');
        if device && magic == [0; 6] {
            return Err("it is a device, which its tar format does not support".into());
        }
        // Read whatever the entry is: some programs do, and stop at what is no number. Blanks are none, and harmless there.
        let is_blank = |field: &[u8]| !device && field.iter().all(|byte| *byte == b' ');
        let part = |at| if is_blank(field(at, 8)) { Ok(0) } else { number(field(at, 8), "device number") };
        let major = part(329)?;
        let minor = part(337)?;
        if device && (major > MAX_MAJOR || minor > MAX_MINOR) {
            return Err("the device number is out of range".into());
        }
        let narrow = |value: u64| u32::try_from(value).unwrap_or_default();
        Ok(Self {
            name,
            link: text(field(157, 100)).to_vec(),
            kind,
            is_gnu,
            mode: narrow(number(field(100, 8), "mode")? & 0o7777),
            uid: number(field(108, 8), "user id")?,
            gid: number(field(116, 8), "group id")?,
            size: number(field(124, 12), "size")?,
            mtime: time(field(136, 12))?,
            major: if device { narrow(major) } else { 0 },
            minor: if device { narrow(minor) } else { 0 },
        })
    }
}

/// The bytes before the first NUL.
fn text(field: &[u8]) -> &[u8] {
    field.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// An octal number, padded as the many writers of tar pad it, or GNU's base 256.
pub(super) fn number(field: &[u8], what: &str) -> Result<u64, String> {
    match field.first() {
        Some(0x80) => {
            let digits = field.get(1..).unwrap_or_default();
            digits.iter().try_fold(0_u64, |value, byte| {
                value
                    .checked_mul(256)
                    .map(|value| value + u64::from(*byte))
                    .ok_or(format!("the {what} is out of range"))
            })
        }
        Some(first) if first & 0x80 != 0 => Err(format!("the {what} is negative or out of range")),
        _ => {
            // Blanks, digits, and then blanks and NULs only: what follows the first NUL counts for some programs.
            let begin = field.iter().position(|byte| *byte != b' ').unwrap_or(field.len());
            let (_, rest) = field.split_at(begin);
            let (digits, end) = rest
                .split_at(rest.iter().position(|byte| !matches!(byte, b'0'..=b'7')).unwrap_or(rest.len()));
            // Nothing but blanks is 0 for some and -1 for others.
            if rest.is_empty() || end.iter().any(|byte| !matches!(byte, b' ' | 0)) {
                return Err(format!("the {what} is not an octal number"));
            }
            Ok(digits.iter().fold(0, |value, byte| value * 8 + u64::from(byte - b'0')))
        }
    }
}

/// A time may lie before 1970, in base 256 with the sign bit set.
fn time(field: &[u8]) -> Result<i64, String> {
    if field.first() == Some(&0xff) {
        let low = field.last_chunk::<8>().copied().unwrap_or_default();
        let value = i64::from_be_bytes(low);
        return if value < 0 { Ok(value) } else { Err("the time is out of range".into()) };
    }
    i64::try_from(number(field, "time")?).map_err(|_| "the time is out of range".into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn numbers_are_read_in_every_customary_padding_and_refused_otherwise() {
        for (field, value) in [
            (&b"0000755\0"[..], 0o755),
            (b"   755 \0", 0o755),
            (b"755 \0\0\0\0", 0o755),
            (b"\0\0\0\0\0\0\0\0", 0),
            (b"77777777777\0", 0o77_777_777_777),
            (b"\x80\0\0\0\0\0\0\x02\0\0\0\0", 0x0002_0000_0000),
        ] {
            assert_eq!(number(field, "n"), Ok(value));
        }
        for field in [
            &b"00008\0\0\0"[..],
            b"-1\0\0\0\0\0\0",
            b"0x1f\0\0\0\0",
            b"\xff\xff\xff\xff\xff\xff\xff\xff",
            b"7 7\0\0\0\0\0",
        ] {
            assert!(number(field, "n").is_err());
        }
        assert!(number(&[0x80, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0], "n").is_err(), "2^80 fits nowhere");
        assert_eq!(time(b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"), Ok(-1));
    }

    proptest! {
        #[test]
        fn no_block_makes_the_parser_panic(bytes in prop::collection::vec(any::<u8>(), BLOCK)) {
            let mut block: Block = bytes.try_into().unwrap();
            let sum: u32 = block.iter().enumerate().map(|(at, b)| if (148..156).contains(&at) { 32 } else { u32::from(*b) }).sum();
            block[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
            let _ = Header::parse(&block);
        }

        #[test]
        fn what_the_tar_crate_writes_is_read_back(
            name in "[a-z]{1,20}(/[a-z]{1,20}){0,9}", mode in 0_u32..0o10000, uid in 0_u64..1 << 40,
            size in 0_u64..1 << 50, mtime in 0_u64..1 << 40,
        ) {
            let mut written = tar::Header::new_ustar();
            prop_assume!(written.set_path(&name).is_ok());
            written.set_mode(mode);
            written.set_uid(uid);
            written.set_gid(uid + 1);
            written.set_size(size);
            written.set_mtime(mtime);
            written.set_cksum();
            let read = Header::parse(written.as_bytes()).unwrap();
            prop_assert_eq!(read.name, name.into_bytes());
            prop_assert_eq!((read.mode, read.uid, read.gid, read.size), (mode, uid, uid + 1, size));
            prop_assert_eq!(u64::try_from(read.mtime).unwrap(), mtime);
        }
    }
}
