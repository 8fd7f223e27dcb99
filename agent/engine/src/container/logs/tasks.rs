//! Finds the logs of this host's tasks, in containers and in the archive, and follows them as tasks come and go.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast;

use super::archive::LogArchive;
use super::merge::{Found, LogQuery, LogSink, Merge};
use super::now_ns;
use super::task_log::TaskLog;
use crate::ContainerEvent;
use crate::container::registry::Registry;

/// Between two looks for new lines; each costs one system call for an idle task.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Reads the logs of tasks for one caller.
#[derive(Debug)]
pub struct TaskLogReader {
    pub(crate) registry: Arc<Registry>,
    pub(crate) archive: Arc<LogArchive>,
    pub(crate) events: broadcast::Receiver<ContainerEvent>,
}

impl TaskLogReader {
    /// Hands the lines to `sink`, merged by time. It blocks, for as long as the query follows.
    pub fn read(mut self, query: &LogQuery, sink: &mut impl LogSink) -> io::Result<()> {
        let mut merge = Merge::new(&self.archive, query);
        let mut known = HashSet::new();
        merge.add(self.find_new(&mut known, sink), query.options.tail, sink)?;
        loop {
            let is_last = !query.options.follow || query.options.until_ns.is_some_and(|ns| ns < now_ns());
            merge.deliver(sink)?;
            sink.caught_up()?;
            if is_last {
                return merge.failure.map_or(Ok(()), Err);
            }
            std::thread::sleep(POLL_INTERVAL);
            sink.check_open()?;
            self.registry.check_open().map_err(io::Error::other)?;
            if !self.events.is_empty() {
                self.events = self.events.resubscribe();
                merge.add(self.find_new(&mut known, sink), None, sink)?;
            }
        }
    }

    /// The wanted logs whose containers are not yet `known`.
    fn find_new(&self, known: &mut HashSet<String>, sink: &mut impl LogSink) -> Vec<Found> {
        let before = std::mem::take(known);
        let mut is_new = |container: &String| known.insert(container.clone()) && !before.contains(container);
        let mut found = Vec::new();
        // In this order none is missed: a log is in the archive before its container is forgotten.
        for entry in self.registry.all().into_iter().filter(|entry| is_new(&entry.id)) {
            let log = TaskLog::of(&entry.live().record);
            found.extend(log.map(|log| Found { log: Arc::new(log), container: Some(entry) }));
        }
        let archived = self.archive.list().into_iter().filter(|log| is_new(&log.container));
        found.extend(archived.map(|log| Found { log, container: None }));
        found.retain(|found| sink.wants(&found.log));
        found
    }
}
