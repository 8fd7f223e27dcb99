//! Deletes large files without stalling the other users of their disk.
//!
//! Where freed blocks are discarded at once, unlinking a few gigabytes holds up all other I/O for seconds. Freeing them in
//! steps, with a pause as long as each step, leaves half of the disk's time to others, and costs little where freeing is quick.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;

use crate::Error;

const STEP_BYTES: u64 = 8 << 20;

/// Deletes a file, and returns when its space is free. Whoever still has it open sees it shrink.
///
/// # Errors
/// When it cannot be unlinked; it is whole then.
pub async fn delete(path: &Path) -> Result<(), Error> {
    let owned = path.to_owned();
    let deleted = tokio::task::spawn_blocking(move || {
        let file = File::options().write(true).open(&owned);
        // First, so that a crash leaves no truncated file under its name.
        fs::remove_file(&owned)?;
        // After an error, closing it frees the rest at once.
        let _ = file.and_then(|file| shrink(&file));
        Ok(())
    });
    deleted.await.unwrap_or_else(|error| Err(io::Error::from(error))).map_err(Error::host("delete", path))
}

/// Truncates a file step by step, unless it still has a name.
fn shrink(file: &File) -> io::Result<()> {
    let metadata = file.metadata()?;
    if metadata.nlink() != 0 {
        return Ok(());
    }
    for step in (0..metadata.len() / STEP_BYTES).rev() {
        let began = Instant::now();
        file.set_len(step * STEP_BYTES)?;
        std::thread::sleep(began.elapsed());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_is_truncated_only_with_its_last_name() {
        let dir = tempfile::tempdir().unwrap();
        let [path, link] = ["file", "link"].map(|name| dir.path().join(name));
        let file = File::create(&path).unwrap();
        file.set_len(3 * STEP_BYTES + 1).unwrap();
        fs::hard_link(&path, &link).unwrap();

        delete(&path).await.unwrap();
        assert!(!path.exists());
        assert_eq!(file.metadata().unwrap().len(), 3 * STEP_BYTES + 1);

        delete(&link).await.unwrap();
        assert!(!link.exists());
        assert_eq!(file.metadata().unwrap().len(), 0);
    }

    #[tokio::test]
    async fn the_target_of_a_symbolic_link_stays_whole() {
        let dir = tempfile::tempdir().unwrap();
        let [path, link] = ["file", "link"].map(|name| dir.path().join(name));
        File::create(&path).unwrap().set_len(2 * STEP_BYTES).unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();
        delete(&link).await.unwrap();
        assert_eq!(fs::metadata(&path).unwrap().len(), 2 * STEP_BYTES);
    }
}
