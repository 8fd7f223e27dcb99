//! A file's extents: the offsets and lengths of its data, between which are holes. Holes are never read from the disk.

use std::fs::File;
use std::io::{self, Read};
#[cfg(unix)]
use std::os::unix::fs::FileExt;

#[cfg(unix)]
use rustix::fs::{SeekFrom, seek};

/// Data is taken in blocks of this size, whatever the file system counts in.
#[cfg(unix)]
const BLOCK: u64 = 4096;

/// After this many extents, the rest of a file counts as one.
#[cfg(unix)]
const MAX_EXTENTS: usize = 100_000;

/// The extents of a file of `size` bytes that takes `blocks` blocks of 512 bytes on its disk, in order.
#[cfg(unix)]
pub(crate) fn of(file: &File, size: u64, blocks: u64) -> Vec<(u64, u64)> {
    let is_full = blocks.saturating_mul(512) >= size;
    let whole = vec![(0, size)];
    if is_full {
        return whole;
    }
    let mut extents: Vec<(u64, u64)> = Vec::new();
    let mut at = 0;
    while at < size {
        let data = match seek(file, SeekFrom::Data(at)) {
            Ok(data) => data,
            Err(rustix::io::Errno::NXIO) => break,
            // The file system does not report holes.
            Err(_) => return whole,
        };
        let begin = data / BLOCK * BLOCK;
        let hole = seek(file, SeekFrom::Hole(data)).unwrap_or(size);
        let end = if extents.len() < MAX_EXTENTS { hole.next_multiple_of(BLOCK).min(size) } else { size };
        match extents.last_mut() {
            Some((before, length)) if *before + *length >= begin => *length = end - *before,
            _ if begin < end => extents.push((begin, end - begin)),
            // The file shrank meanwhile.
            _ => break,
        }
        at = end;
    }
    extents
}

/// Holes are not looked for on Windows.
#[cfg(windows)]
pub(crate) fn of(_file: &File, size: u64, _blocks: u64) -> Vec<(u64, u64)> {
    vec![(0, size)]
}

/// Reads extents of a file, and zeros for the holes if those are wanted.
#[derive(Debug)]
pub(crate) struct Reader<'f> {
    file: &'f File,
    /// Offsets, lengths, and whether there is data; the next one last.
    extents: Vec<(u64, u64, bool)>,
}

impl<'f> Reader<'f> {
    /// The data alone.
    pub(crate) fn data(file: &'f File, extents: &[(u64, u64)]) -> Self {
        Self {
            file,
            extents: extents.iter().rev().map(|(offset, length)| (*offset, *length, true)).collect(),
        }
    }

    /// A whole file of `size` bytes, with zeros for its holes.
    pub(crate) fn whole(file: &'f File, extents: &[(u64, u64)], size: u64) -> Self {
        let mut all = Vec::new();
        let mut end = 0;
        for (offset, length) in extents {
            all.extend([(end, offset - end, false), (*offset, *length, true)]);
            end = offset + length;
        }
        all.push((end, size.saturating_sub(end), false));
        all.reverse();
        Self { file, extents: all }
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.extents.last().is_some_and(|(_, length, _)| *length == 0) {
            self.extents.pop();
        }
        let Some((offset, length, has_data)) = self.extents.last_mut() else { return Ok(0) };
        let most = usize::try_from(*length).unwrap_or(usize::MAX).min(buffer.len());
        let room = buffer.get_mut(..most).unwrap_or_default();
        let count = if *has_data {
            #[cfg(unix)]
            let read = self.file.read_at(room, *offset);
            #[cfg(windows)]
            let read = std::os::windows::fs::FileExt::seek_read(self.file, room, *offset);
            read?
        } else {
            room.fill(0);
            room.len()
        };
        *offset += count as u64;
        *length -= count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    fn now(file: &File) -> Vec<(u64, u64)> {
        let metadata = file.metadata().unwrap();
        of(file, metadata.len(), metadata.blocks())
    }

    #[test]
    fn holes_are_found_and_read_as_zeros_or_not_at_all() {
        let file = tempfile::tempfile_in("/var/tmp").unwrap();
        let size = (300 << 30) + 5;
        file.write_all_at(&[1; 10], 1 << 20).unwrap();
        file.write_all_at(&[2; 5], size - 5).unwrap();
        let extents = now(&file);
        assert_eq!(extents, [(1 << 20, 4096), (300 << 30, 5)]);
        let mut data = Vec::new();
        Reader::data(&file, &extents).read_to_end(&mut data).unwrap();
        assert_eq!(
            (data.len(), &data[..11], &data[4096..]),
            (4101, &[1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 0][..], &[2; 5][..])
        );
        file.set_len((1 << 20) + 10).unwrap();
        let mut whole = Vec::new();
        Reader::whole(&file, &now(&file), (1 << 20) + 10).read_to_end(&mut whole).unwrap();
        assert!(whole[..1 << 20].iter().all(|byte| *byte == 0) && whole[1 << 20..] == [1; 10]);
    }

    #[test]
    fn a_file_without_data_has_no_extents_and_one_without_holes_has_one() {
        let file = tempfile::tempfile_in("/var/tmp").unwrap();
        assert_eq!(now(&file), [(0, 0)]);
        file.set_len(1 << 40).unwrap();
        assert_eq!(now(&file), []);
        file.set_len(0).unwrap();
        file.write_all_at(&[1; 10_000], 0).unwrap();
        assert_eq!(now(&file), [(0, 10_000)]);
    }
}
