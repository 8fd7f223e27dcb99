//! Which shell a terminal starts.

use crate::url::Url;
use crate::view::View;

/// A link must not be able to run any other program.
pub(crate) const SHELLS: [&str; 3] = ["sh", "bash", "zsh"];

pub(crate) fn shell(url: &Url) -> &'static str {
    SHELLS.into_iter().find(|shell| *shell == url.get("value")).unwrap_or(SHELLS[0])
}

/// The `ctl` command that opens the same shell.
pub(crate) fn command(view: &View, container: &str) -> String {
    view.ctl_on(view.url.get("node"), &["exec", "-it"], &[container, shell(&view.url)])
}
