//! What a builder may read from this machine and write to it during one build.

use std::collections::HashMap;
use std::path::PathBuf;

use super::layout::Layout;

/// Each thing is stored under the name that the builder asks for.
#[derive(Default)]
pub(super) struct Offers {
    /// Names the project, so that the builder finds its copy of the context again.
    pub(super) shared_key: String,
    pub(super) directories: HashMap<String, PathBuf>,
    pub(super) temporary: Option<tempfile::TempDir>,
    pub(super) has_stdin: bool,
    pub(super) secrets: HashMap<String, Vec<u8>>,
    pub(super) agents: HashMap<String, PathBuf>,
    pub(super) own_agents: Vec<super::ssh::OwnAgent>,
    pub(super) destinations: HashMap<String, Destination>,
    pub(super) layouts: HashMap<String, Layout>,
    pub(super) pending_tags: Vec<PendingTag>,
}

/// A tag that is written into a layout once the build has ended.
pub(super) struct PendingTag {
    pub(super) layout: Layout,
    pub(super) tag: String,
    /// The key of the build's metadata that holds the descriptor to tag.
    pub(super) descriptor: &'static str,
}

/// Where an archive goes.
pub(super) enum Destination {
    Stdout,
    File(PathBuf),
    /// Unpacked.
    Directory(PathBuf),
}

impl Offers {
    pub(super) fn uses_stdout(&self) -> bool {
        self.destinations.values().any(|destination| matches!(destination, Destination::Stdout))
    }
}
