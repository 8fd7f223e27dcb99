//! Which volumes and paths this host has, without ever hanging on a dead network mount.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use container_spec::mount::{Mount, Storage, VolumeOptions};
use rustix::fs::FileType;
use rustix::io::Errno;
use tokio::sync::{Semaphore, mpsc};

use super::Engine;
use crate::EngineError;

/// How long one path may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A thread that hangs in a dead mount cannot be ended, so there are never more than these.
static THREADS: Semaphore = Semaphore::const_new(32);

/// NFS, SMB, CIFS, SMB2, Ceph, Lustre, GFS2 and OCFS2, as `statfs` names them. FUSE is left out: it may be a local disk.
const SHARED_FILE_SYSTEMS: [u32; 8] =
    [0x6969, 0x517b, 0xff53_4d42, 0xfe53_4d42, 0x00c3_6400, 0x0bd0_0bd0, 0x0116_1970, 0x7461_636f];

/// A volume or path that exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundData {
    /// The volume's name, or the path.
    pub source: String,
    /// It is on a network file system.
    pub is_shared: bool,
    /// It is a socket, pipe or device.
    pub is_special: bool,
    /// It is a folder without entries.
    pub is_empty: bool,
}

impl Engine {
    /// Those of `sources`, names of volumes and absolute paths, that exist. `plugins` has the drivers of those
    /// that are to be a plugin's: one of global scope has every volume, or creates it for all hosts.
    pub async fn find_data(
        &self,
        sources: Vec<String>,
        plugins: BTreeMap<String, String>,
    ) -> Result<Vec<FoundData>, EngineError> {
        let (paths, names): (Vec<_>, Vec<_>) =
            sources.into_iter().partition(|source| source.starts_with('/'));
        let mut found = find_paths(&paths, examine, TIMEOUT).await?;
        let volumes = &self.context.volumes;
        volumes.discover().await;
        for name in names {
            let volume = volumes.get(&name).ok();
            let driver = volume.as_ref().map(|volume| &volume.driver).or(plugins.get(&name));
            let is_global = match driver {
                Some(driver) => volumes.is_global(driver).await,
                None => false,
            };
            let is_mounted = volume.map(|volume| {
                let options = VolumeOptions {
                    options: volume.options,
                    driver: volume.driver,
                    ..VolumeOptions::default()
                };
                Mount { volume: options, ..Mount::default() }.storage() == Storage::Network
            });
            if is_global || is_mounted.is_some() {
                found.push(FoundData {
                    source: name,
                    is_shared: is_global || is_mounted == Some(true),
                    is_special: false,
                    is_empty: false,
                });
            }
        }
        Ok(found)
    }
}

async fn find_paths(
    paths: &[String],
    examine: fn(&str) -> Result<FoundData, Errno>,
    timeout: Duration,
) -> Result<Vec<FoundData>, EngineError> {
    let Some(first) = paths.first() else { return Ok(Vec::new()) };
    let failed = |path: &str, error| EngineError::file("examine", Path::new(path), error);
    let timed_out = |path: &str| {
        let reason = "its file system does not answer; repair or unmount it";
        failed(path, std::io::Error::new(std::io::ErrorKind::TimedOut, reason))
    };
    let permit = tokio::time::timeout(timeout, THREADS.acquire()).await.map_err(|_| timed_out(first))?;
    let (sender, mut answers) = mpsc::channel(64);
    let asked = paths.to_vec();
    // Not one of the runtime's threads, for which the agent would wait when it exits.
    let thread = std::thread::Builder::new().spawn(move || {
        let _permit = permit;
        asked.iter().all(|path| sender.blocking_send(examine(path)).is_ok())
    });
    thread.map_err(|error| failed(first, error))?;
    let mut found = Vec::new();
    for path in paths {
        match tokio::time::timeout(timeout, answers.recv()).await {
            Ok(Some(Ok(data))) => found.push(data),
            Ok(Some(Err(Errno::NOENT | Errno::NOTDIR))) => {}
            Ok(Some(Err(error))) => return Err(failed(path, error.into())),
            Ok(None) | Err(_) => return Err(timed_out(path)),
        }
    }
    Ok(found)
}

fn examine(path: &str) -> Result<FoundData, Errno> {
    let kind = FileType::from_raw_mode(rustix::fs::stat(path)?.st_mode);
    let file_system = u32::try_from(rustix::fs::statfs(path)?.f_type).unwrap_or_default();
    Ok(FoundData {
        source: path.to_owned(),
        is_shared: SHARED_FILE_SYSTEMS.contains(&file_system),
        is_special: !matches!(kind, FileType::RegularFile | FileType::Directory),
        is_empty: std::fs::read_dir(path)
            .is_ok_and(|entries| entries.flatten().all(|entry| entry.file_name() == "lost+found")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn missing_paths_are_left_out_and_devices_are_special() {
        let paths = ["/tmp", "/tmp/no/such/path", "/dev/null", "/dev/null/below"].map(str::to_owned);
        let found = find_paths(&paths, examine, TIMEOUT).await.unwrap();
        let found: Vec<_> = found.iter().map(|data| (data.source.as_str(), data.is_special)).collect();
        assert_eq!(found, [("/tmp", false), ("/dev/null", true)]);
    }

    #[tokio::test]
    async fn a_path_that_does_not_answer_is_named() {
        let hang = |_: &str| loop {
            std::thread::park();
        };
        let error = find_paths(&["/mnt/nfs".to_owned()], hang, Duration::from_millis(50)).await.unwrap_err();
        assert!(error.to_string().contains("/mnt/nfs"), "{error}");
    }
}
