//! Reads a volume's files while containers may change them: no link is followed, and only regular files and
//! directories are opened.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;

use rustix::fs::{Mode, OFlags, ResolveFlags};
use rustix::io::Errno;

use super::options::{self, Elsewhere};
use super::{Stored, VolumeError, Volumes, blocking, host, open};

const MAX_ENTRIES: usize = 5000;
/// Keeps a listing below gRPC's 4 MB.
const MAX_LINK_BYTES: usize = 400;

/// A file of any type.
#[derive(Debug)]
pub struct FileEntry {
    /// The last part of its path.
    pub name: Vec<u8>,
    /// Of a link, its own.
    pub metadata: Metadata,
    /// The beginning of a symbolic link's text.
    pub link: Vec<u8>,
}

/// What a file holds.
#[derive(Debug)]
pub enum Content {
    /// That of a regular file.
    Data(File),
    /// That of a directory.
    Entries {
        /// In no order.
        entries: Vec<FileEntry>,
        /// Some are left out.
        has_more: bool,
    },
    /// It is a link, a device, a FIFO or a socket.
    Nothing,
}

impl Volumes {
    /// Opens a path of a volume. It goes by `volume`, so what a caller has checked of that holds for what is read.
    pub async fn browse(&self, volume: Stored, path: Vec<u8>) -> Result<(FileEntry, Content), VolumeError> {
        // Copies and the trash are stored too.
        self.get(&volume.config.name)?;
        if volume.is_image {
            self.mount_image(&volume.config.name).await?;
        }
        blocking(move || {
            let unreadable = |reason: &str| VolumeError::Unreadable {
                name: volume.config.name.clone(),
                path: format!("/{}", String::from_utf8_lossy(&path)),
                reason: reason.to_owned(),
            };
            let root =
                root(&volume)?.ok_or_else(|| unreadable("it is mounted only while a container uses it"))?;
            read(root, &path).map_err(|error| match Errno::from_io_error(&error) {
                Some(Errno::LOOP) => unreadable("the path contains a symbolic link, which is not followed"),
                Some(Errno::XDEV) => unreadable("it leads out of the volume"),
                Some(Errno::NOENT | Errno::NOTDIR) => unreadable("there is no such file or directory"),
                _ => unreadable(&error.to_string()),
            })
        })
        .await
    }
}

/// `None` for a device or a plugin's volume that is not mounted: mounting it here could keep it from another node.
fn root(volume: &Stored) -> Result<Option<OwnedFd>, VolumeError> {
    let config = &volume.config;
    let is_device = !volume.is_movable() && config.driver.is_empty();
    let elsewhere = if is_device { options::parse(&config.name, &config.options)?.elsewhere } else { None };
    let path = match &elsewhere {
        Some(Elsewhere::Bind { device, .. }) => Path::new(device),
        Some(Elsewhere::System(_)) if !open::is_mounted(&volume.dir, &volume.data)? => return Ok(None),
        _ if volume.data.as_os_str().is_empty() => return Ok(None),
        _ => &volume.data,
    };
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::empty()).map(Some).map_err(|error| host("open", path, error))
}

fn read(root: impl AsFd, path: &[u8]) -> io::Result<(FileEntry, Content)> {
    let path = if path.is_empty() { b"." } else { path };
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
    let found = File::from(confined::openat2(root, path, flags, Mode::empty(), resolve)?);
    let metadata = found.metadata()?;
    // This stays the same file, whatever takes its name meanwhile.
    let same = format!("/proc/self/fd/{}", found.as_raw_fd());
    let content = if metadata.is_file() {
        // A container's lease on the file would block the open.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Content::Data(rustix::fs::open(same, flags, Mode::empty())?.into())
    } else if metadata.is_dir() {
        let mut listed = std::fs::read_dir(same)?;
        let mut entries = Vec::new();
        for entry in listed.by_ref().take(MAX_ENTRIES) {
            let entry = entry?;
            let metadata = match entry.metadata() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                metadata => metadata?,
            };
            let name = entry.file_name().into_vec();
            entries.push(FileEntry { link: link(&found, &name), name, metadata });
        }
        Content::Entries { entries, has_more: listed.next().is_some() }
    } else {
        Content::Nothing
    };
    let name = path.rsplit(|byte| *byte == b'/').next().unwrap_or_default().to_vec();
    Ok((FileEntry { name, metadata, link: link(&found, b"") }, content))
}

/// Empty for what is no link.
fn link(at: &File, name: &[u8]) -> Vec<u8> {
    let mut text = rustix::fs::readlinkat(at, name, Vec::new()).unwrap_or_default().into_bytes();
    text.truncate(MAX_LINK_BYTES);
    text
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn no_path_leaves_the_volume_and_a_fifo_is_not_opened() {
        let host = tempfile::tempdir().unwrap();
        let volume = host.path().join("volume");
        fs::create_dir(&volume).unwrap();
        let outside = host.path().join("outside");
        fs::write(&outside, "").unwrap();
        fs::write(volume.join("inside"), "text").unwrap();
        symlink("..", volume.join("up")).unwrap();
        symlink("../outside", volume.join("link")).unwrap();
        let root = File::open(volume).unwrap();
        rustix::fs::mknodat(&root, "fifo", rustix::fs::FileType::Fifo, Mode::RWXU, 0).unwrap();

        for path in ["..", "../outside", "up/", "up/outside", outside.to_str().unwrap(), "inside\0"] {
            read(&root, path.as_bytes()).expect_err(path);
        }
        assert!(matches!(read(&root, b"link"), Ok((file, Content::Nothing)) if file.link == b"../outside"));
        assert!(matches!(read(&root, b"fifo"), Ok((_, Content::Nothing))));
        let Ok((_, Content::Data(file))) = read(&root, b"inside") else { panic!("no data") };
        assert_eq!(io::read_to_string(file).unwrap(), "text");
    }

    #[test]
    fn a_large_directory_is_cut() {
        let volume = tempfile::tempdir().unwrap();
        (0..=MAX_ENTRIES).for_each(|name| fs::write(volume.path().join(name.to_string()), "").unwrap());
        let (_, content) = read(File::open(volume.path()).unwrap(), b"").unwrap();
        assert!(
            matches!(content, Content::Entries { entries, has_more: true } if entries.len() == MAX_ENTRIES)
        );
    }
}
