//! Sparse files in archives: which parts of a file the archive has. It may say so in four ways: GNU tar's old one in the
//! header, and three in PAX records, of which the last (1.0) is also what bsdtar writes. All parts but the last fill whole
//! blocks, since GNU tar begins each of them with a new one and the others do not.

use super::header::{BLOCK, Block};

/// Parts of one file.
const MAX_PARTS: usize = 500_000;
/// Bytes of one part's place and length in a header of GNU's.
const PLACE: usize = 24;

/// A run of bytes of a file that the archive has. What lies between is a hole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) offset: u64,
    pub(crate) length: u64,
}

/// What PAX records say of a sparse file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Sparse {
    /// Its length, holes included.
    pub(super) size: u64,
    /// Places and lengths in turn; `None`: they stand before the data.
    pub(super) places: Option<Vec<u64>>,
}

/// Records of one entry about holes, as they come.
#[derive(Debug, Default)]
pub(super) struct Records {
    size: Option<u64>,
    real_size: Option<u64>,
    blocks: Option<u64>,
    version: (Option<u64>, Option<u64>),
    map: Option<Vec<u64>>,
    /// Of the first version, which repeats two keys.
    listed: Vec<u64>,
    pub(super) name: Option<Vec<u8>>,
}

impl Records {
    /// Takes a record `GNU.sparse.KEY`.
    pub(super) fn take(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        let known = match key {
            b"size" => self.size.replace(decimal(value)?).is_some(),
            b"realsize" => self.real_size.replace(decimal(value)?).is_some(),
            b"numblocks" => self.blocks.replace(decimal(value)?).is_some(),
            b"major" => self.version.0.replace(decimal(value)?).is_some(),
            b"minor" => self.version.1.replace(decimal(value)?).is_some(),
            b"name" if !value.is_empty() && !value.contains(&0) => {
                self.name.replace(value.to_vec()).is_some()
            }
            b"map" => {
                let numbers = value.split(|byte| *byte == b',').map(decimal).collect::<Result<_, _>>()?;
                self.map.replace(numbers).is_some()
            }
            b"offset" | b"numbytes" if self.listed.len() < 2 * MAX_PARTS => {
                let is_turn = (key == b"offset") == self.listed.len().is_multiple_of(2);
                self.listed.push(decimal(value)?);
                !is_turn
            }
            _ => true,
        };
        if known { Err("its sparse map is invalid".into()) } else { Ok(()) }
    }

    /// What they say together, if they say anything.
    pub(super) fn finish(self) -> Result<Option<Sparse>, String> {
        let Self { size, real_size, blocks, version, map, listed, name } = self;
        let listed = (!listed.is_empty()).then_some(listed);
        let (size, places) = match (version, size, real_size, map, listed) {
            ((None, None), None, None, None, None) if blocks.is_none() && name.is_none() => return Ok(None),
            ((Some(1), Some(0)), None, Some(size), None, None) if blocks.is_none() && name.is_some() => {
                (size, None)
            }
            ((None, None), Some(size), None, Some(map), None) if name.is_some() => (size, Some(map)),
            ((None, None), Some(size), None, None, Some(listed)) if name.is_none() => (size, Some(listed)),
            _ => return Err("it is a sparse file of an unknown kind".into()),
        };
        if places.as_ref().is_some_and(|places| blocks != Some(places.len() as u64 / 2)) {
            return Err("its sparse map has a different number of segments than declared".into());
        }
        Ok(Some(Sparse { size, places }))
    }
}

/// Numbers in lines before the data of a file: how many parts, then places and lengths. They fill whole blocks.
#[derive(Debug, Default)]
pub(super) struct Lines {
    /// How many numbers follow.
    expected: Option<usize>,
    numbers: Vec<u64>,
    line: Vec<u8>,
}

impl Lines {
    /// Reads one block; true when it was the last.
    pub(super) fn take(&mut self, block: &Block) -> Result<bool, String> {
        let mut rest = block.iter();
        while self.expected.is_none_or(|expected| self.numbers.len() < expected) {
            match rest.next() {
                None => return Ok(false),
                Some(b'\n') => {
                    let number = decimal(&std::mem::take(&mut self.line))?;
                    if self.expected.is_some() {
                        self.numbers.push(number);
                    } else {
                        let parts = usize::try_from(number).ok().filter(|parts| *parts <= MAX_PARTS);
                        self.expected = Some(2 * parts.ok_or("its sparse map has too many segments")?);
                    }
                }
                Some(byte) if self.line.len() < 20 => self.line.push(*byte),
                Some(_) => return Err("its sparse map is not a list of numbers".into()),
            }
        }
        if rest.all(|byte| *byte == 0) {
            Ok(true)
        } else {
            Err("its sparse map is followed by extra data".into())
        }
    }

    pub(super) fn finish(self) -> Vec<u64> {
        self.numbers
    }
}

/// The list of parts in a header of GNU's old format, and in the blocks behind it that go on with it.
#[derive(Debug)]
pub(super) struct Old {
    /// Length of the file.
    pub(super) size: u64,
    places: Vec<u64>,
    is_over: bool,
}

impl Old {
    /// Reads the header; answers also whether another block follows.
    pub(super) fn begin(header: &Block) -> Result<(Self, bool), String> {
        let field = |from: usize, length: usize| header.get(from..from + length).unwrap_or_default();
        // What is before and behind is of incremental backups.
        if [(345, 41), (495, 17)].iter().any(|(at, length)| field(*at, *length).iter().any(|byte| *byte != 0))
        {
            return Err("it is part of an incremental backup".into());
        }
        let size = super::header::number(field(483, 12), "size")?;
        let mut old = Self { size, places: Vec::new(), is_over: false };
        let goes_on = old.add(field(386, 4 * PLACE), field(482, 1))?;
        Ok((old, goes_on))
    }

    /// Reads a block behind the header; answers whether another one follows.
    pub(super) fn take(&mut self, block: &Block) -> Result<bool, String> {
        let (places, rest) = block.split_at(21 * PLACE);
        let (more, padding) = rest.split_at(1);
        if padding.iter().any(|byte| *byte != 0) {
            return Err("there is extra data after its sparse map".into());
        }
        self.add(places, more)
    }

    fn add(&mut self, places: &[u8], more: &[u8]) -> Result<bool, String> {
        for place in places.as_chunks::<PLACE>().0 {
            if place.iter().all(|byte| *byte == 0) {
                self.is_over = true;
                continue;
            }
            if self.is_over || self.places.len() >= 2 * MAX_PARTS {
                return Err("its sparse map has gaps or too many segments".into());
            }
            let (offset, length) = place.split_at(PLACE / 2);
            self.places.push(super::header::number(offset, "offset of a sparse segment")?);
            self.places.push(super::header::number(length, "length of a sparse segment")?);
        }
        match more {
            [0] => Ok(false),
            [1] if !self.is_over => Ok(true),
            _ => Err("its sparse map has no clear end".into()),
        }
    }

    pub(super) fn finish(self) -> Vec<u64> {
        self.places
    }
}

/// Parts in their order, which come to `stored` bytes and lie within a file of `size` bytes.
pub(super) fn parts(numbers: &[u64], size: u64, stored: u64) -> Result<Vec<Part>, String> {
    let mut parts: Vec<Part> = Vec::new();
    let mut end = 0_u64;
    let mut sum = 0_u64;
    let mut is_whole = true;
    for pair in numbers.chunks(2) {
        let [offset, length] = *pair else { return Err("one of its sparse segments has no length".into()) };
        let next = offset.checked_add(length).filter(|next| *next <= size && offset >= end);
        end = next.ok_or("its sparse segments overlap, or lie outside the file")?;
        if length > 0 {
            if !is_whole {
                return Err("one of its sparse segments ends within a block".into());
            }
            is_whole = length.is_multiple_of(BLOCK as u64);
            sum += length;
            parts.push(Part { offset, length });
        }
    }
    if sum == stored {
        Ok(parts)
    } else {
        Err(format!("its sparse segments have {sum} bytes, but the archive stores {stored}"))
    }
}

fn decimal(value: &[u8]) -> Result<u64, String> {
    let digits = (1..=20).contains(&value.len()) && value.iter().all(u8::is_ascii_digit);
    let text = std::str::from_utf8(value).ok().filter(|_| digits);
    text.and_then(|text| text.parse().ok()).ok_or_else(|| "a value in its sparse map is not a number".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(records: &[(&str, &str)]) -> Result<Option<Sparse>, String> {
        let mut read = Records::default();
        for (key, value) in records {
            read.take(key.as_bytes(), value.as_bytes())?;
        }
        read.finish()
    }

    #[test]
    fn the_three_versions_of_records_are_read_and_no_mixture_of_them() {
        let listed = [("size", "9"), ("numblocks", "1"), ("offset", "4"), ("numbytes", "5")];
        let map = [("size", "9"), ("numblocks", "1"), ("map", "4,5"), ("name", "a")];
        let before = [("major", "1"), ("minor", "0"), ("name", "a"), ("realsize", "9")];
        let known = || Ok(Some(Sparse { size: 9, places: Some(vec![4, 5]) }));
        assert_eq!((read(&listed), read(&map)), (known(), known()));
        assert_eq!(read(&before), Ok(Some(Sparse { size: 9, places: None })));
        assert_eq!(read(&[]), Ok(None));
        for wrong in [
            &[listed.as_slice(), &before].concat()[..],
            &[map.as_slice(), &[("offset", "4")]].concat(),
            &[("size", "9"), ("numblocks", "2"), ("map", "4,5"), ("name", "a")],
            &[("size", "9"), ("numblocks", "1"), ("numbytes", "5"), ("offset", "4")],
            &before[..3],
            &[("major", "2")],
            &[("else", "1")],
            &[("size", "-1")],
            &[("size", "1"), ("size", "1")],
        ] {
            assert!(read(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn parts_lie_in_order_within_the_file_and_fill_blocks() {
        let whole = |offset, length| Part { offset, length };
        assert_eq!(parts(&[0, 512, 4096, 7, 9000, 0], 9000, 519), Ok(vec![whole(0, 512), whole(4096, 7)]));
        for (numbers, size, stored) in [
            (&[0, 512][..], 512, 511),
            (&[0, 512], 511, 512),
            (&[512, 512, 0, 512], 4096, 1024),
            (&[0, 1024, 512, 512], 4096, 1536),
            (&[0, 7, 512, 512], 4096, 519),
            (&[u64::MAX, 2], u64::MAX, 2),
            (&[0], 4096, 0),
        ] {
            assert!(parts(numbers, size, stored).is_err(), "{numbers:?}");
        }
    }
}
