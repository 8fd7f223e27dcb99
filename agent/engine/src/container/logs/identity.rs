//! Which file is which, while they are renamed, compressed and removed. A file that is held open keeps the number of its
//! inode from being given to another; one that was compressed says of which file it was made.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};

/// Bytes at the beginning of a file that tell it from others: the first lines, with their times.
const HEAD: usize = 256;
/// The name and length of our field among a gzip file's extra ones (RFC 1952, 2.3.1.1).
const FIELD: [u8; 4] = [b'R', b'S', 4, 0];

/// A file of a log, whatever it is called now.
#[derive(Debug)]
pub(super) struct Identity {
    held: File,
    inode: u64,
    /// Of a compressed file: what it was made of.
    made_of: Option<Sealed>,
}

/// A file that is no longer written: its inode, when it last was, and how it begins. The first two are the same for two files
/// of a busy log, when one got the inode of the other within a tick of the kernel's clock.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sealed {
    pub(super) inode: u64,
    /// Nanoseconds since 1970.
    pub(super) written_ns: i128,
    /// A checksum; unknown of files that were compressed before it was kept.
    pub(super) head: Option<u32>,
}

impl PartialEq for Sealed {
    fn eq(&self, other: &Sealed) -> bool {
        let are_heads_equal = self.head.zip(other.head).is_none_or(|(ours, theirs)| ours == theirs);
        (self.inode, self.written_ns) == (other.inode, other.written_ns) && are_heads_equal
    }
}

impl Sealed {
    pub(super) fn of(file: &File) -> io::Result<Sealed> {
        let found = file.metadata()?;
        let written_ns = i128::from(found.mtime()) * 1_000_000_000 + i128::from(found.mtime_nsec());
        let mut head = [0; HEAD];
        let read = file.read_at(&mut head, 0)?;
        Ok(Sealed { inode: found.ino(), written_ns, head: Some(crc32fast::hash(&head[..read])) })
    }

    /// As the comment in a compressed file's head.
    pub(super) fn to_comment(self) -> String {
        format!("{} {}", self.inode, self.written_ns)
    }

    /// The checksum as an extra field of a compressed file's head.
    pub(super) fn to_extra(self) -> Vec<u8> {
        self.head.map(|head| [FIELD, head.to_le_bytes()].concat()).unwrap_or_default()
    }

    /// What a compressed file's head says.
    pub(super) fn from_head(comment: &[u8], extra: Option<&[u8]>) -> Option<Sealed> {
        let (inode, written_ns) = std::str::from_utf8(comment).ok()?.split_once(' ')?;
        let head =
            extra.and_then(|extra| extra.strip_prefix(&FIELD)?.try_into().ok()).map(u32::from_le_bytes);
        Some(Sealed { inode: inode.parse().ok()?, written_ns: written_ns.parse().ok()?, head })
    }
}

impl Identity {
    pub(super) fn of(file: &File, made_of: Option<Sealed>) -> io::Result<Identity> {
        Ok(Identity { held: file.try_clone()?, inode: file.metadata()?.ino(), made_of })
    }

    pub(super) fn try_clone(&self) -> io::Result<Identity> {
        Identity::of(&self.held, self.made_of)
    }

    pub(super) fn made_of(&self) -> Option<Sealed> {
        self.made_of
    }

    /// Whether both are the same file, or were before one was compressed.
    pub(super) fn is(&self, other: &Identity) -> bool {
        let sealed = |one: &Identity| one.made_of.or_else(|| Sealed::of(&one.held).ok());
        match (self.made_of, other.made_of) {
            (None, None) => self.inode == other.inode,
            _ => sealed(self) == sealed(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_got_the_inode_of_another_at_once_is_another() {
        let dir = tempfile::tempdir().unwrap();
        let seal = |text: &str| {
            let path = dir.path().join("log");
            std::fs::write(&path, text).unwrap();
            Sealed::of(&File::open(path).unwrap()).unwrap()
        };
        let first = seal("line 1");
        // As if within one tick.
        let second = Sealed { written_ns: first.written_ns, ..seal("line 2") };
        assert_eq!(first.inode, second.inode);
        assert_ne!(first, second);
        let read = |extra: Option<&[u8]>| Sealed::from_head(first.to_comment().as_bytes(), extra).unwrap();
        assert_eq!(read(Some(&first.to_extra())), first);
        assert_ne!(read(Some(&first.to_extra())), second);
        assert_eq!(read(None), second, "nothing tells them apart");
    }
}
