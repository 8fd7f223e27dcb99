//! A layer that is made on this machine, for an image that only carries files.

use std::fs::File;
use std::io::{self, Read, Write};

use ring::digest::{Context, SHA256};

/// A tar.gz in a file without a name.
#[derive(Debug)]
pub(crate) struct Layer {
    pub(crate) file: File,
    pub(crate) size: u64,
    /// Its SHA-256, hexadecimal.
    pub(crate) digest: String,
    /// That of the uncompressed archive.
    pub(crate) diff_id: String,
}

/// Computes the SHA-256 of what is read or written through it.
pub(crate) struct Hashed<T>(T, Context);

impl<T> Hashed<T> {
    pub(crate) fn new(inner: T) -> Self {
        Self(inner, Context::new(&SHA256))
    }

    /// The digest is hexadecimal.
    pub(crate) fn finish(self) -> (T, String) {
        (self.0, hex::encode(self.1.finish()))
    }
}

impl<T: Read> Read for Hashed<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).inspect(|count| self.1.update(&buffer[..*count]))
    }
}

impl<T: Write> Write for Hashed<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).inspect(|count| self.1.update(&bytes[..*count]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
