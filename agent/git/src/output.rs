//! The output of a run, in a file of bounded size. A full disk loses output, and fails no deploy.

use std::fs::{self, File};
use std::io::{self, SeekFrom, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _};

/// So much of its beginning is kept.
const MAX_HEAD_BYTES: usize = 2 << 20;
/// And so much of its end, which has the error.
const MAX_TAIL_BYTES: usize = 256 << 10;
/// For each stack; more than the controllers list.
const MAX_FILES: usize = 25;

/// Dropping it writes the end.
#[derive(Debug)]
pub(crate) struct Output {
    file: Option<File>,
    total: usize,
    tail: Vec<u8>,
}

impl Output {
    /// Also deletes the oldest files beside it.
    pub(crate) fn create(path: &Path) -> Self {
        let open = || {
            let folder = path.with_file_name("");
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
            let mut files: Vec<_> = fs::read_dir(folder)?.flatten().collect();
            files.sort_by_cached_key(|file| file.metadata().and_then(|found| found.modified()).ok());
            files.iter().rev().skip(MAX_FILES).try_for_each(|file| fs::remove_file(file.path()))?;
            File::create(path)
        };
        Self { file: open().ok(), total: 0, tail: Vec::new() }
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) {
        let (head, rest) = bytes.split_at(bytes.len().min(MAX_HEAD_BYTES.saturating_sub(self.total)));
        self.file.take_if(|file| file.write_all(head).is_err());
        self.total += bytes.len();
        self.tail.extend(rest);
        self.tail.drain(..self.tail.len().saturating_sub(MAX_TAIL_BYTES));
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        let dropped = self.total.saturating_sub(MAX_HEAD_BYTES + MAX_TAIL_BYTES);
        let notice = if dropped > 0 { format!("\n[{dropped} bytes are left out]\n") } else { String::new() };
        self.file.take_if(|file| file.write_all(&[notice.as_bytes(), &self.tail].concat()).is_err());
    }
}

/// Empty if the run has not begun, or its file is gone.
pub(crate) async fn read(path: &Path, offset: u64) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    if let Ok(mut file) = tokio::fs::File::open(path).await {
        file.seek(SeekFrom::Start(offset)).await?;
        file.read_to_end(&mut data).await?;
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn of_endless_output_the_beginning_and_the_end_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("runs/a");
        let mut output = Output::create(&path);
        for part in ["first", &"x".repeat(10 * MAX_HEAD_BYTES), "last"] {
            output.write(part.as_bytes());
        }
        drop(output);
        let kept = String::from_utf8(read(&path, 1).await.unwrap()).unwrap();
        assert!(kept.starts_with("irst") && kept.contains("left out") && kept.ends_with("last"));
        assert!(kept.len() < MAX_HEAD_BYTES + MAX_TAIL_BYTES + 100);
    }
}
