//! Reads the map of a sparse file (PAX sparse format 1.0). It stands before the file's data: the number of extents, then
//! the offset and length of each, one number a line, padded to a whole block.

use std::io::{self, Read};

const BLOCK: usize = 512;
const MAX_EXTENTS: usize = 500_000;

/// Offsets and lengths of data.
type Parts = Vec<(u64, u64)>;

/// Reads the map and nothing after it. The extents must lie in order within a file of this size.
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
                        let count = usize::try_from(count).ok().filter(|count| *count <= MAX_EXTENTS);
                        expected += 2 * count.ok_or_else(wrong)?;
                    }
                }
                b'0'..=b'9' if line.len() < 20 => line.push(char::from(byte)),
                0 if numbers.len() == expected => {}
                _ => return Err(wrong()),
            }
        }
    }
    let pairs = numbers.get(1..).unwrap_or_default().as_chunks().0;
    let parts: Parts = pairs.iter().map(|&[place, length]| (place, length)).collect();
    let mut end = 0_u64;
    for (place, length) in &parts {
        let next = place.checked_add(*length).filter(|next| *place >= end && *next <= size);
        end = next.ok_or_else(wrong)?;
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(parts: &[(u64, u64)]) -> Vec<u8> {
        let lines = parts.iter().map(|(place, length)| format!("{place}\n{length}\n"));
        let mut list =
            std::iter::once(format!("{}\n", parts.len())).chain(lines).collect::<String>().into_bytes();
        list.resize(list.len().next_multiple_of(BLOCK), 0);
        list
    }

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
}
