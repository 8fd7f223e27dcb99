//! Calls on a folder for backups. It may be a network share, on which any call can hang for ever.
//!
//! Each call runs on a thread of its own, and not in tokio's pool, which the agent needs and waits for when it ends. A
//! destination has one call at a time, so one that hangs costs one thread, and others are not held up.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_base::problems;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use crate::Error;

/// Long enough for a file server to spin its disks up.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Between two checks of a folder that restic is working in.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const MAX_THREADS: usize = 64;

static THREADS: Semaphore = Semaphore::const_new(MAX_THREADS);
/// By destination: the folder that has the repositories.
static QUEUES: Mutex<BTreeMap<PathBuf, Arc<Queue>>> = Mutex::new(BTreeMap::new());

/// The calls on one destination.
#[derive(Debug, Default)]
struct Queue {
    turn: Arc<tokio::sync::Mutex<()>>,
    /// While a call is overdue: the ID of the mount that it hangs on.
    hangs_on: Mutex<Option<String>>,
}

/// Calls `work` with the folder of a repository. Fails if that takes too long, and at once while an earlier call hangs.
pub(super) async fn call<T: Send + 'static>(
    folder: &Path,
    work: impl FnOnce(&Path) -> T + Send + 'static,
) -> Result<T, Error> {
    call_within(TIMEOUT, folder, work).await
}

/// Returns once a call on the folder has hung.
pub(super) async fn stops_answering(folder: &Path) -> Error {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        // No cache answers this call for the server. If it fails, restic reports that better.
        if let Err(error) = call(folder, |folder| rustix::fs::statfs(folder).is_ok()).await {
            return error;
        }
    }
}

async fn call_within<T: Send + 'static>(
    timeout: Duration,
    folder: &Path,
    work: impl FnOnce(&Path) -> T + Send + 'static,
) -> Result<T, Error> {
    let destination = folder.parent().unwrap_or(folder);
    let queue = queue_for(destination)?;
    let Ok(turn) = tokio::time::timeout(timeout, Arc::clone(&queue.turn).lock_owned()).await else {
        return Err(mark_hanging(&queue, destination));
    };
    let thread = THREADS.try_acquire().map_err(|_| {
        Error::Interrupted(format!(
            "{MAX_THREADS} folders for backups are not answering on this node; see `ctl status`"
        ))
    })?;

    let (answer, answered) = oneshot::channel();
    let runtime = tokio::runtime::Handle::current();
    let path = folder.to_owned();
    let subject = subject(destination);
    let own_queue = Arc::clone(&queue);
    let run = move || {
        let _runtime = runtime.enter();
        let result = work(&path);

        let mut hangs_on = own_queue.hangs_on.lock();
        if hangs_on.take().is_some() {
            problems::clear(&subject);
        }
        drop(turn);
        drop(thread);
        drop(hangs_on);
        // The caller may have given up.
        drop(answer.send(result));
    };
    std::thread::Builder::new().name("folder".into()).spawn(run).map_err(Error::host("examine", folder))?;

    match tokio::time::timeout(timeout, answered).await {
        Ok(Ok(result)) => Ok(result),
        Ok(Err(ended)) => Err(Error::host("examine", folder)(std::io::Error::other(ended))),
        Err(_) => Err(mark_hanging(&queue, destination)),
    }
}

fn queue_for(destination: &Path) -> Result<Arc<Queue>, Error> {
    let mut queues = QUEUES.lock();
    queues.retain(|_, queue| Arc::strong_count(queue) > 1);

    let queue = queues.entry(destination.to_owned()).or_default();
    let hangs_on = queue.hangs_on.lock().clone();
    if let Some(mount) = hangs_on {
        if mount == current_mount(destination) {
            return Err(Error::Interrupted(no_answer(destination)));
        }
        // The share was mounted again. The call on the old mount may never return.
        *queue = Arc::default();
        problems::clear(&subject(destination));
    }
    Ok(Arc::clone(queue))
}

/// Makes further calls fail at once, and shows the problem in `ctl status`, until the call that hangs returns.
fn mark_hanging(queue: &Queue, destination: &Path) -> Error {
    let mut hangs_on = queue.hangs_on.lock();
    // The call may have returned just now.
    if queue.turn.try_lock().is_err() {
        *hangs_on = Some(current_mount(destination));
        problems::set(&subject(destination), [format!("backups fail: {}", no_answer(destination))]);
    }
    Error::Interrupted(no_answer(destination))
}

fn subject(destination: &Path) -> String {
    format!("backup folder {}", destination.display())
}

fn no_answer(destination: &Path) -> String {
    format!(
        "{} does not answer; if it is a network share, check its server or mount it again",
        destination.display()
    )
}

/// The ID of the mount that a path is on, found without touching the path.
fn current_mount(path: &Path) -> String {
    let table = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    mount_id(&table, path).unwrap_or_default().to_owned()
}

fn mount_id<'a>(mountinfo: &'a str, path: &Path) -> Option<&'a str> {
    let mut found = None;
    let mut longest = 0;
    for line in mountinfo.lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        let point = fields.get(4)?.replace("\\040", " ");
        // Of two mounts at one point, the later one hides the other.
        if path.starts_with(&point) && point.len() >= longest {
            found = Some(fields[0]);
            longest = point.len();
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_listed(destination: &str) -> bool {
        problems::watch().borrow().iter().any(|(_, summary)| summary.contains(destination))
    }

    #[tokio::test]
    async fn a_call_that_hangs_fails_its_own_destination_until_it_returns() {
        let (release, released) = std::sync::mpsc::channel::<()>();
        let hanging = call_within(Duration::from_millis(10), Path::new("/dead/a"), move |_| released.recv());
        assert!(hanging.await.unwrap_err().to_string().contains("/dead does not answer"));
        assert!(is_listed("/dead"));

        assert!(call(Path::new("/dead/b"), |_| ()).await.is_err());
        assert_eq!(call(Path::new("/alive/a"), Path::to_owned).await.unwrap(), Path::new("/alive/a"));

        drop(release);
        while call(Path::new("/dead/b"), |_| ()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(!is_listed("/dead"));
    }

    #[test]
    fn a_path_is_on_the_last_of_the_longest_mounts() {
        let table = "1 0 8:1 / / rw\n2 1 0:5 / /my\\040nas rw\n3 2 0:6 / /my\\040nas rw\n4 1 0:7 / /my rw\n";
        assert_eq!(mount_id(table, Path::new("/my nas/backups")), Some("3"));
        assert_eq!(mount_id(table, Path::new("/srv")), Some("1"));
    }
}
