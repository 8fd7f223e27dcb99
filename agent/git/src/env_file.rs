//! Lays the secret of `--env-secret` over the repository's `.env`. The result is one file, since a service may mount it.

use proto::v1::DeployCommitRequest;

use crate::checkout::project_folder;
use crate::failure::Failure;
use crate::git::Git;
use crate::workspace::Workspace;

/// Puts the committed lines before those of the secret, where they lose against them.
pub(crate) async fn add_committed(
    workspace: &Workspace,
    request: &mut DeployCommitRequest,
    commit: &str,
) -> Result<(), Failure> {
    let Some(secret) = &request.env_file else { return Ok(()) };
    let remote = request.remote.clone().unwrap_or_default();
    let git = Git { remote: &remote, workspace: Some(workspace) };

    let path = format!(":(literal){}", project_folder(request).join(".env").display());
    let listed = git.run(&["ls-tree", "--format=%(objectmode) %(objectname)", commit, "--", &path]).await?;
    // A link has another mode.
    let Some(("100644" | "100755", blob)) = listed.trim().split_once(' ') else { return Ok(()) };

    let committed = git.run(&["cat-file", "blob", blob]).await?;
    if let Some(joined) = join(&committed, secret) {
        request.env_file = Some(joined);
    }
    Ok(())
}

/// `None` if the committed file is no text, as when git-crypt has encrypted it.
fn join(committed: &str, secret: &[u8]) -> Option<Vec<u8>> {
    if committed.contains('\0') {
        return None;
    }

    // A byte order mark only counts at the start of a file.
    let from_utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        String::from_utf16(&Vec::from_iter(rest.as_chunks().0.iter().copied().map(unit))).ok()
    };
    let secret = match secret {
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes)?.into_bytes(),
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes)?.into_bytes(),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => rest.to_vec(),
    };
    Some([committed.as_bytes(), b"\n", &secret].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_that_was_saved_on_windows_follows_the_committed_lines() {
        for secret in [&b"B=2"[..], b"\xef\xbb\xbfB=2", b"\xff\xfeB\0=\x002\0"] {
            assert_eq!(join("A=1", secret).unwrap(), b"A=1\nB=2");
        }
        assert_eq!(join("\0GITCRYPT\0", b"B=2"), None);
    }
}
