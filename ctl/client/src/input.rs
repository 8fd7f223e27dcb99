//! Reads small files that users name. A larger one is refused, and is neither read whole nor cut short.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// More than any key, certificate, password or list of patterns needs.
pub const MAX_BYTES: u64 = 1 << 20;

/// A secret of a build is one gRPC message.
pub(crate) const MAX_BUILD_SECRET_BYTES: u64 = 16 << 20;

/// The content of a file, pipe or device with at most `max_bytes`.
pub fn read(path: impl AsRef<Path>, max_bytes: u64) -> io::Result<Vec<u8>> {
    bounded(File::open(path)?, max_bytes)
}

/// As [`read`], and `-` is standard input.
pub fn read_or_stdin(path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    if path == Path::new("-") { bounded(io::stdin(), max_bytes) } else { read(path, max_bytes) }
}

/// The content of a UTF-8 file with at most [`MAX_BYTES`].
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(read(path, MAX_BYTES)?.as_slice())
}

fn bounded(source: impl Read, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if source.take(max_bytes + 1).read_to_end(&mut bytes)? as u64 > max_bytes {
        let message =
            format!("it is too large: at most {} KiB ({max_bytes} bytes) are allowed", max_bytes >> 10);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_file_is_refused_with_the_limit() {
        assert_eq!(bounded(io::repeat(0).take(2048), 2048).unwrap().len(), 2048);
        assert!(bounded(io::repeat(0), 2048).unwrap_err().to_string().contains("at most 2 KiB"));
    }
}
