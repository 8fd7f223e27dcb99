//! Learns from the operating system when a rule's files need another scan.
//!
//! Each scan subscribes to every directory just before it reads it, so no change falls between the two, and ignored
//! directories such as `node_modules` use up none of the kernel's watches.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use notify::{Config, ErrorKind, EventKindMask, RecommendedWatcher, RecursiveMode, Watcher as _};
use tokio::sync::Notify;

use super::rule::Rule;
use super::scan::{self, Files};
use crate::error::CommandError;

pub(super) struct Notifier {
    /// Notified of every change.
    wake: Arc<Notify>,
    /// Set by the first change since the last scan began.
    changed: Arc<AtomicBool>,
    /// `None` if the last scan failed or could not subscribe. Then every round scans.
    watcher: Option<RecommendedWatcher>,
    has_warned: bool,
}

impl Notifier {
    pub(super) fn new(wake: &Arc<Notify>) -> Self {
        Self { wake: Arc::clone(wake), changed: Arc::default(), watcher: None, has_warned: false }
    }

    pub(super) fn may_have_changed(&self) -> bool {
        self.watcher.is_none() || self.changed.load(Ordering::SeqCst)
    }

    /// Lists the rule's files, and subscribes to their changes anew.
    pub(super) async fn scan(
        &mut self,
        rule: &Arc<Rule>,
        warn: impl Fn(&str),
    ) -> Result<Files, CommandError> {
        self.watcher = None;
        self.changed = Arc::default();
        let changed = Arc::clone(&self.changed);
        let wake = Arc::clone(&self.wake);
        // An error, such as an overflow of the kernel's queue, calls for a scan too.
        let handler = move |_: notify::Result<notify::Event>| {
            changed.store(true, Ordering::SeqCst);
            wake.notify_one();
        };
        let scanned = Arc::clone(rule);
        let scanning = tokio::task::spawn_blocking(move || {
            // Without events for reading, which each scan would cause.
            let mut watcher =
                RecommendedWatcher::new(handler, Config::default().with_event_kinds(EventKindMask::CORE));
            // The path itself may be created, replaced or renamed; so may the target of a link.
            let real = scanned.path.canonicalize().unwrap_or_else(|_| scanned.path.clone());
            for path in [&scanned.path, &real] {
                if let Some(parent) = path.ancestors().skip(1).find(|parent| parent.is_dir()) {
                    subscribe(&mut watcher, parent);
                }
            }
            (scan::walk(&scanned, |directory| subscribe(&mut watcher, directory)), watcher)
        });
        let (files, watcher) = scanning.await.map_err(|error| CommandError::internal(error.to_string()))?;
        let files = files?;
        match watcher {
            Ok(watcher) => self.watcher = Some(watcher),
            Err(error) if !self.has_warned => {
                self.has_warned = true;
                warn(&format!("polling {}, because changes are not reported: {error}", rule.path.display()));
            }
            Err(_) => {}
        }
        Ok(files)
    }
}

/// A failure replaces the watcher, unless the directory has just been removed: its parent reports that.
fn subscribe(watcher: &mut notify::Result<RecommendedWatcher>, directory: &Path) {
    if let Ok(active) = watcher
        && let Err(error) = active.watch(directory, RecursiveMode::NonRecursive)
        && !matches!(error.kind, ErrorKind::PathNotFound)
    {
        *watcher = Err(error);
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::Duration;

    use super::*;
    use crate::watch::rule::tests::rules;

    /// Scans, makes a change, waits for its notification, and returns the files of the next scan.
    async fn after(rule: &Arc<Rule>, change: impl FnOnce() -> std::io::Result<()>) -> Vec<PathBuf> {
        let wake = Arc::new(Notify::new());
        let mut notifier = Notifier::new(&wake);
        notifier.scan(rule, |warning| panic!("{warning}")).await.unwrap();
        assert!(!notifier.may_have_changed(), "a scan is no change");
        change().unwrap();
        tokio::time::timeout(Duration::from_secs(120), wake.notified()).await.expect("a notification");
        assert!(notifier.may_have_changed());
        notifier.scan(rule, |warning| panic!("{warning}")).await.unwrap().into_keys().collect()
    }

    #[tokio::test]
    async fn a_directory_may_appear_later_and_change_at_any_depth() {
        let top = tempfile::tempdir().unwrap();
        let rule = Arc::new(rules(top.path(), "{path: app/src, action: restart}").unwrap().remove(0));
        let deep = top.path().join("app/src/a");
        assert_eq!(after(&rule, || std::fs::create_dir_all(&deep)).await, [Path::new("a")]);
        assert_eq!(after(&rule, || std::fs::write(deep.join("b"), "")).await, ["a", "a/b"].map(Path::new));
        assert_eq!(after(&rule, || std::fs::remove_file(deep.join("b"))).await, [Path::new("a")]);
    }

    #[tokio::test]
    async fn a_file_may_be_replaced_as_editors_do_it_also_behind_a_link() {
        let top = tempfile::tempdir().unwrap();
        let elsewhere = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| elsewhere.path().join(name));
        [&old, &new].into_iter().for_each(|file| std::fs::write(file, "").unwrap());
        crate::platform::fixtures::symlink(&old, top.path().join("config")).unwrap();
        let rule = Arc::new(rules(top.path(), "{path: config, action: restart}").unwrap().remove(0));
        assert_eq!(after(&rule, || std::fs::rename(&new, &old)).await, [Path::new("")]);
    }
}
