//! Files with holes. In an archive they are as GNU tar writes them by default (PAX, version 1.0): records say that it is one,
//! and its data begins with a list of the parts that follow, in lines.

use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};

use rustix::fs::{SeekFrom, seek};

const BLOCK: usize = 512;

/// Parts of one file; what is behind so many counts as one.
const MAX_RUNS: usize = 100_000;

/// Places and lengths of data.
pub(super) type Parts = Vec<(u64, u64)>;

/// Where a file has data, in whole blocks of 4 KiB, as its file system says.
pub(super) fn parts(file: &File, metadata: &Metadata) -> Parts {
    let size = metadata.len();
    if metadata.blocks().saturating_mul(512) >= size {
        return vec![(0, size)];
    }
    let mut parts = Parts::new();
    let mut at = 0;
    while at < size {
        let data = match seek(file, SeekFrom::Data(at)) {
            Ok(data) => data,
            Err(rustix::io::Errno::NXIO) => break,
            // It cannot say it.
            Err(_) => return vec![(0, size)],
        };
        let begin = (data / 4096 * 4096).max(at);
        let hole = seek(file, SeekFrom::Hole(data)).unwrap_or(size);
        let end = if parts.len() < MAX_RUNS { hole.next_multiple_of(4096).min(size) } else { size };
        if begin >= end {
            break;
        }
        parts.push((begin, end - begin));
        at = end;
    }
    parts
}

/// The list before the data.
pub(super) fn list(parts: &[(u64, u64)]) -> Vec<u8> {
    let lines = parts.iter().map(|(place, length)| format!("{place}\n{length}\n"));
    let mut list =
        std::iter::once(format!("{}\n", parts.len())).chain(lines).collect::<String>().into_bytes();
    list.resize(list.len().next_multiple_of(BLOCK), 0);
    list
}

/// Reads the list again, and no more. The parts lie in order within a file of this size.
pub(super) fn read_list(source: &mut impl Read, size: u64) -> io::Result<Parts> {
    let wrong = || io::Error::other("the archive has an invalid sparse file map");
    let mut numbers = Vec::new();
    let mut line = String::new();
    let mut expected = 1;
    while numbers.len() < expected {
        let mut block = [0; BLOCK];
        source.read_exact(&mut block)?;
        for byte in block {
            match byte {
                b'\n' if numbers.len() < expected => {
                    numbers.push(std::mem::take(&mut line).parse::<u64>().map_err(|_| wrong())?);
                    if let [count] = *numbers {
                        let count = usize::try_from(count).ok().filter(|count| *count <= 5 * MAX_RUNS);
                        expected += 2 * count.ok_or_else(wrong)?;
                    }
                }
                b'0'..=b'9' if line.len() < 20 => line.push(char::from(byte)),
                0 if numbers.len() == expected => {}
                _ => return Err(wrong()),
            }
        }
    }
    let pairs = numbers.get(1..).unwrap_or_default().chunks_exact(2);
    let parts: Parts = pairs.filter_map(|pair| Some((*pair.first()?, *pair.last()?))).collect();
    let mut end = 0_u64;
    for (place, length) in &parts {
        let next = place.checked_add(*length).filter(|next| *place >= end && *next <= size);
        end = next.ok_or_else(wrong)?;
    }
    Ok(parts)
}

/// Reads the parts of a file, one behind the other.
#[derive(Debug)]
pub(super) struct Data<'f> {
    file: &'f File,
    /// The next one last.
    parts: Parts,
}

impl<'f> Data<'f> {
    pub(super) fn new(file: &'f File, mut parts: Parts) -> Self {
        parts.reverse();
        Self { file, parts }
    }
}

impl Read for Data<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.parts.pop_if(|(_, length)| *length == 0).is_some() {}
        let Some((place, length)) = self.parts.last_mut() else { return Ok(0) };
        let most = usize::try_from(*length).unwrap_or(usize::MAX).min(buffer.len());
        let count = self.file.read_at(buffer.get_mut(..most).unwrap_or_default(), *place)?;
        *place += count as u64;
        *length -= count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_read_back_and_nothing_else_is_taken() {
        let parts: Parts = (0..100).map(|part| (part * 10_000, 512)).collect();
        let bytes = [list(&parts), b"data".to_vec()].concat();
        let mut source = bytes.as_slice();
        assert_eq!(read_list(&mut source, 1_000_000).unwrap(), parts);
        assert_eq!(source, b"data");
        assert!(read_list(&mut list(&[]).as_slice(), 5).unwrap().is_empty());
        for wrong in
            [list(&[(512, 1), (0, 1)]), list(&[(0, 6)]), b"x".repeat(512), b"9".repeat(512), vec![0; 512]]
        {
            assert!(read_list(&mut wrong.as_slice(), 5).is_err());
        }
    }

    #[test]
    fn parts_are_where_data_is() {
        let file = tempfile::tempfile_in("/var/tmp").unwrap();
        file.set_len(300 << 30).unwrap();
        file.write_all_at(b"data", 1 << 30).unwrap();
        let found = parts(&file, &file.metadata().unwrap());
        assert_eq!(found, [(1 << 30, 4096)]);
        let mut read = String::new();
        Data::new(&file, found).take(4).read_to_string(&mut read).unwrap();
        assert_eq!(read, "data");
    }
}
