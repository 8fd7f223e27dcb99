//! The strict parser of layers reads back what the archive writer writes.

use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use pax::{Entry, EntryType, Writer};
use rustix::fs::Timespec;

use crate::image::{ArchiveReader, Limits};

#[test]
fn whatever_is_written_our_own_strict_reader_reads_back() {
    let long = [b"d/".repeat(90), b"\xff\xfe-name".to_vec()].concat();
    let xattrs = [(b"user.note".to_vec(), b"a\nb=\0c".to_vec())];
    let entry = Entry {
        path: &long,
        mode: 0o104_755,
        uid: 70_000,
        gid: 3_000_000,
        size: 5,
        mtime: Timespec { tv_sec: -12, tv_nsec: 500_000_000 },
        xattrs: &xattrs,
        ..Entry::default()
    };
    let mut writer = Writer::new(Vec::new());
    assert!(writer.entry(EntryType::Regular, &entry, &b"hello, more"[..]).unwrap());
    let short =
        Entry { path: b"short", size: 9, mtime: Timespec { tv_sec: 5, tv_nsec: 1 }, ..Entry::default() };
    assert!(!writer.entry(EntryType::Regular, &short, &b"abc"[..]).unwrap());
    let bytes = writer.finish().unwrap();
    let mut reader = ArchiveReader::new(bytes.as_slice(), &Limits::default());
    let first = reader.next_entry().unwrap().unwrap();
    assert_eq!((first.path, first.mode, first.mtime), (long, 0o4755, (-12, 0)));
    assert_eq!((first.uid, first.gid, first.xattrs), (70_000, 3_000_000, xattrs.to_vec()));
    let second = reader.next_entry().unwrap().unwrap();
    let mut data = Vec::new();
    reader
        .copy_data::<crate::image::UnpackError>(|_, piece| {
            data.extend_from_slice(piece);
            Ok(())
        })
        .unwrap();
    assert_eq!((second.size, data.as_slice()), (9, &b"abc\0\0\0\0\0\0"[..]));
    assert!(reader.next_entry().unwrap().is_none());
}

#[test]
fn a_file_with_holes_is_read_back_with_them() {
    let long = [b"d/".repeat(90), b"\xff\xfe-name".to_vec()].concat();
    for path in [b"holes".as_slice(), &long] {
        let size = (300 << 30) + 3;
        let entry = Entry { path, size, mtime: Timespec { tv_sec: 5, tv_nsec: 1 }, ..Entry::default() };
        let mut writer = Writer::new(Vec::new());
        let file = tempfile::tempfile_in("/var/tmp").unwrap();
        file.write_all_at(&[1; 4096], 4096).unwrap();
        file.write_all_at(b"end", size - 3).unwrap();
        assert!(writer.file(&entry, &file, file.metadata().unwrap().blocks()).unwrap());
        let bytes = writer.finish().unwrap();
        let mut reader = ArchiveReader::new(bytes.as_slice(), &Limits::default());
        let read = reader.next_entry().unwrap().unwrap();
        assert_eq!((read.path.as_slice(), read.size, read.stored), (path, size, 4099));
        let mut found = Vec::new();
        reader
            .copy_data::<crate::image::UnpackError>(|place, piece| {
                found.push((place, piece.to_vec()));
                Ok(())
            })
            .unwrap();
        assert_eq!(found, [(4096, vec![1; 4096]), (size - 3, b"end".to_vec())]);
        assert!(reader.next_entry().unwrap().is_none());
    }
}
