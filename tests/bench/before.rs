//! An earlier build as one more side: `ROADSTEAD_BEFORE` names the folder with its `agent` and `ctl`.

use std::path::{Path, PathBuf};

use itest::host::Host;
use itest::programs;
use itest::solo::Solo;

/// The earlier client, and its running agent.
pub(crate) struct Before<'h> {
    pub(crate) ctl: PathBuf,
    pub(crate) solo: Solo<'h>,
}

impl<'h> Before<'h> {
    /// Starts the earlier agent, if a folder is named.
    pub(crate) fn start(host: &'h Host, root: &Path, flags: &[&str]) -> Option<Self> {
        let folder = PathBuf::from(std::env::var_os("ROADSTEAD_BEFORE")?);
        programs::take("agent", Some(&folder));
        let solo = Solo::start_with(host, root, flags);
        programs::take("agent", None);
        Some(Self { ctl: folder.join("ctl"), solo })
    }
}
