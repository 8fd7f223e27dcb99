//! Writes files with holes: where data is zeros for a whole block of the disk, nothing is written.

use std::os::fd::BorrowedFd;

use rustix::io::{Errno, pwrite};

/// A block of most file systems.
const BLOCK: usize = 4096;

/// Writes a piece of a new file to its place. The file has its length from whoever sets it in the end.
pub fn write(file: BorrowedFd<'_>, place: u64, piece: &[u8]) -> rustix::io::Result<()> {
    // What waits to be written at once, from the piece's beginning.
    let mut begin = 0;
    let mut end = 0;
    let waiting = |begin: usize, end: usize| write_all(file, place + begin as u64, piece.get(begin..end));
    while end < piece.len() {
        let into_block = usize::try_from((place + end as u64) % BLOCK as u64).unwrap_or_default();
        let next = piece.len().min(end + BLOCK - into_block);
        if piece.get(end..next).is_none_or(|block| block.iter().all(|byte| *byte == 0)) {
            waiting(begin, end)?;
            begin = next;
        }
        end = next;
    }
    waiting(begin, end)
}

fn write_all(file: BorrowedFd<'_>, mut place: u64, bytes: Option<&[u8]>) -> rustix::io::Result<()> {
    let mut bytes = bytes.unwrap_or_default();
    while !bytes.is_empty() {
        match pwrite(file, bytes, place) {
            Ok(0) => return Err(Errno::IO),
            Ok(count) => {
                bytes = bytes.get(count..).unwrap_or_default();
                place += count as u64;
            }
            Err(Errno::INTR) => {}
            Err(fault) => return Err(fault),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd;
    use std::os::unix::fs::{FileExt, MetadataExt};

    use super::*;

    #[test]
    fn data_arrives_in_its_place_and_zeros_take_no_room() {
        let file = tempfile::tempfile_in("/var/tmp").unwrap();
        let mut whole = vec![0; 1 << 20];
        whole[5] = 1;
        whole[700_000..720_000].fill(2);
        // Pieces of no round length.
        for (number, piece) in whole.chunks(10_007).enumerate() {
            write(file.as_fd(), number as u64 * 10_007, piece).unwrap();
        }
        file.set_len(1 << 20).unwrap();
        let mut read = vec![9; 1 << 20];
        file.read_exact_at(&mut read, 0).unwrap();
        assert!(read == whole);
        let taken = file.metadata().unwrap().blocks() * 512;
        assert!(taken < 64 << 10, "{taken} bytes on the disk");
    }
}
