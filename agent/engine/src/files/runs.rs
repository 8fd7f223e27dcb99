//! Where a file has data and where holes, as its file system says, and reading it by that: no hole is read.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;

use rustix::fs::{SeekFrom, Stat, seek};

/// Data is taken in blocks of this size, whatever the file system counts in.
const BLOCK: u64 = 4096;

/// Runs of one file. What is behind so many counts as one.
const MAX_RUNS: usize = 100_000;

/// Places and lengths of a file's data, in order.
pub(super) fn of(file: &File, stat: &Stat) -> Vec<(u64, u64)> {
    let size = u64::try_from(stat.st_size).unwrap_or(0);
    let is_full = u64::try_from(stat.st_blocks).unwrap_or(0).saturating_mul(512) >= size;
    let whole = vec![(0, size)];
    if is_full {
        return whole;
    }
    let mut runs: Vec<(u64, u64)> = Vec::new();
    let mut at = 0;
    while at < size {
        let data = match seek(file, SeekFrom::Data(at)) {
            Ok(data) => data,
            Err(rustix::io::Errno::NXIO) => break,
            // It cannot say it.
            Err(_) => return whole,
        };
        let begin = data / BLOCK * BLOCK;
        let hole = seek(file, SeekFrom::Hole(data)).unwrap_or(size);
        let end = if runs.len() < MAX_RUNS { hole.next_multiple_of(BLOCK).min(size) } else { size };
        match runs.last_mut() {
            Some((before, length)) if *before + *length >= begin => *length = end - *before,
            _ if begin < end => runs.push((begin, end - begin)),
            // It became shorter.
            _ => break,
        }
        at = end;
    }
    runs
}

/// Reads runs of a file, and zeros for the holes if those are wanted.
#[derive(Debug)]
pub(super) struct Reader<'f> {
    file: &'f File,
    /// Places, lengths, and whether there is data; the next one last.
    runs: Vec<(u64, u64, bool)>,
}

impl<'f> Reader<'f> {
    /// The data alone.
    pub(super) fn data(file: &'f File, runs: &[(u64, u64)]) -> Self {
        Self { file, runs: runs.iter().rev().map(|(place, length)| (*place, *length, true)).collect() }
    }

    /// All of a file of so many bytes.
    pub(super) fn whole(file: &'f File, runs: &[(u64, u64)], size: u64) -> Self {
        let mut all = Vec::new();
        let mut end = 0;
        for (place, length) in runs {
            all.extend([(end, place - end, false), (*place, *length, true)]);
            end = place + length;
        }
        all.push((end, size.saturating_sub(end), false));
        all.reverse();
        Self { file, runs: all }
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.runs.last().is_some_and(|(_, length, _)| *length == 0) {
            self.runs.pop();
        }
        let Some((place, length, has_data)) = self.runs.last_mut() else { return Ok(0) };
        let most = usize::try_from(*length).unwrap_or(usize::MAX).min(buffer.len());
        let room = buffer.get_mut(..most).unwrap_or_default();
        let count = if *has_data {
            self.file.read_at(room, *place)?
        } else {
            room.fill(0);
            room.len()
        };
        *place += count as u64;
        *length -= count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_are_found_and_read_as_zeros_or_not_at_all() {
        let file = tempfile::tempfile_in("/var/tmp").unwrap();
        let size = (300 << 30) + 5;
        file.write_all_at(&[1; 10], 1 << 20).unwrap();
        file.write_all_at(&[2; 5], size - 5).unwrap();
        let runs = of(&file, &rustix::fs::fstat(&file).unwrap());
        assert_eq!(runs, [(1 << 20, 4096), (300 << 30, 5)]);
        let mut data = Vec::new();
        Reader::data(&file, &runs).read_to_end(&mut data).unwrap();
        assert_eq!(
            (data.len(), &data[..11], &data[4096..]),
            (4101, &[1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 0][..], &[2; 5][..])
        );
        file.set_len((1 << 20) + 10).unwrap();
        let stat = rustix::fs::fstat(&file).unwrap();
        let mut whole = Vec::new();
        Reader::whole(&file, &of(&file, &stat), (1 << 20) + 10).read_to_end(&mut whole).unwrap();
        assert!(whole[..1 << 20].iter().all(|byte| *byte == 0) && whole[1 << 20..] == [1; 10]);
    }

    #[test]
    fn a_file_without_data_has_no_runs_and_one_without_holes_has_one() {
        let file = tempfile::tempfile_in("/var/tmp").unwrap();
        let now = |file: &File| of(file, &rustix::fs::fstat(file).unwrap());
        assert_eq!(now(&file), [(0, 0)]);
        file.set_len(1 << 40).unwrap();
        assert_eq!(now(&file), []);
        file.set_len(0).unwrap();
        file.write_all_at(&[1; 10_000], 0).unwrap();
        assert_eq!(now(&file), [(0, 10_000)]);
    }
}
