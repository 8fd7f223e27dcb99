//! Files with holes for the comparison, in the four ways in which archives have them, some of them wrong.

use super::archives::{BLOCK, Random, append, header, record};

/// Places and lengths of data in files with holes, and the files' lengths.
const HOLES: &[(&[(usize, usize)], usize)] = &[
    (&[(0, 512)], 512),
    (&[(512, 512), (2048, 7)], 2055),
    (&[(1024, 1024), (4096, 0)], 4096),
    (&[], 3000),
    (&[(0, 512), (1024, 512), (2048, 512), (3072, 512), (4096, 512), (5120, 9)], 9000),
    (&[(512, 7), (1024, 512)], 2048),
    (&[(1024, 512), (512, 512)], 2048),
    (&[(0, 512)], 100),
];

/// A file with holes, in one of the four ways to write them.
pub(super) fn member(random: &mut Random, bytes: &mut Vec<u8>, headers: &mut Vec<usize>) {
    let (parts, size) = HOLES[random.below(HOLES.len())];
    let mut data = vec![b'd'; parts.iter().map(|(_, length)| length).sum()];
    let numbers = parts.iter().flat_map(|(place, length)| [*place, *length]);
    let pairs = |keys: [&str; 2]| {
        let all = parts.iter().flat_map(|(place, length)| [(keys[0], *place), (keys[1], *length)]);
        all.map(|(key, number)| record(key, number.to_string().as_bytes(), 0)).collect::<Vec<_>>().concat()
    };
    let number = |key: &str, number: usize| record(key, number.to_string().as_bytes(), 0);
    let name = record("GNU.sparse.name", b"dir/sparse", 0);
    let known = match random.below(4) {
        0 => return old_sparse(random, bytes, headers, parts, size),
        1 => [
            number("GNU.sparse.size", size),
            number("GNU.sparse.numblocks", parts.len()),
            pairs(["GNU.sparse.offset", "GNU.sparse.numbytes"]),
        ],
        2 => {
            let list = numbers.map(|number| number.to_string()).collect::<Vec<_>>().join(",");
            let map =
                [number("GNU.sparse.numblocks", parts.len()), record("GNU.sparse.map", list.as_bytes(), 0)];
            [number("GNU.sparse.size", size), map.concat(), name]
        }
        _ => {
            let lines = std::iter::once(parts.len()).chain(numbers).map(|number| format!("{number}\n"));
            let mut list = lines.collect::<String>().into_bytes();
            list.resize(list.len().next_multiple_of(BLOCK), 0);
            data.splice(0..0, list);
            let version = [number("GNU.sparse.major", 1), number("GNU.sparse.minor", 0)];
            [version.concat(), name, number("GNU.sparse.realsize", size)]
        }
    };
    let known = known.concat();
    append(bytes, headers, header(random, b'x', b"PaxHeaders/a", known.len()), &known);
    append(bytes, headers, header(random, b'0', b"dir/sparse", data.len()), &data);
}

/// The way of GNU tar's own format: in the header, and in further ones where that is full.
fn old_sparse(
    random: &mut Random,
    bytes: &mut Vec<u8>,
    headers: &mut Vec<usize>,
    parts: &[(usize, usize)],
    size: usize,
) {
    let length = parts.iter().map(|(_, length)| length).sum();
    let mut header = header(random, b'S', b"dir/sparse", length);
    let octal = |number: usize| format!("{number:011o}\0").into_bytes();
    let places = |parts: &[(usize, usize)]| -> Vec<u8> {
        parts.iter().flat_map(|(place, length)| [octal(*place), octal(*length)].concat()).collect()
    };
    let (first, rest) = parts.split_at(parts.len().min(4));
    header.put(257, 8, b"ustar  \0");
    header.put(345, 167, b"");
    header.put(386, 96, &places(first));
    header.0[482] = u8::from(!rest.is_empty());
    header.put(483, 12, &octal(size));
    let mut data = places(rest);
    if !rest.is_empty() {
        data.resize(BLOCK, 0);
    }
    data.resize(data.len() + length, b'd');
    append(bytes, headers, header, &data);
}
