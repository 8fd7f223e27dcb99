//! Runs `ctl` on a checkout. It makes a folder with nothing else its root before it reads the Compose file, and gets its
//! certificate on a pipe. So no `include`, link or `file:` can name anything of the host, or the certificate.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use agent_engine::storage::tool::CTL;
use prost::Message as _;
use proto::v1::{CheckoutDeploy, DeployCommitRequest, DeployCommitResponse};
use tokio::fs;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::unix::pipe;

use crate::checkout::project_folder;
use crate::failure::Failure;
use crate::output::Output;
use crate::workspace::Workspace;

const ROOT: &str = "/run-root";
const MAX_RESPONSE_BYTES: u64 = 64 << 10;

pub(crate) async fn run(
    workspace: &Workspace,
    request: &DeployCommitRequest,
    output: &mut Output,
) -> Result<DeployCommitResponse, Failure> {
    let mut job = CheckoutDeploy { root: ROOT.to_owned(), ..request.deploy.clone().unwrap_or_default() };
    // The builder keeps a copy of each context by its path: one for the branch, and one for all pull requests.
    job.checkout = format!("/{}/{}", if job.preview.is_empty() { "git" } else { "preview" }, job.project);
    let checkout = PathBuf::from(format!("{ROOT}{}", job.checkout));
    let mut run = CTL
        .confined(&["CAP_SYS_CHROOT"])?
        .networked()
        .read_only(&workspace.checkout(), &checkout)
        .writable(&workspace.scratch().await?, format!("{ROOT}/tmp"));
    if let Some(content) = &request.env_file {
        let path = make_env_file(&workspace.checkout(), project_folder(request)).await?;
        run = run.file(checkout.join(path), 0o644, content.as_slice());
    }
    let (stderr, mut printed) = pipe::pipe()?;
    run.command.args(["stack", "deploy-checkout"]).env("DOCKER_AUTH_CONFIG", &request.registry_auth);
    run.command.stdin(Stdio::piped()).stderr(stderr.into_blocking_fd()?);
    let mut running = run.spawn()?;
    if let Some(mut stdin) = running.stdin() {
        // If it has ended already, its output says why.
        let _ = stdin.write_all(&job.encode_to_vec()).await;
    }
    let mut chunk = Vec::with_capacity(64 << 10);
    while printed.read_buf(&mut chunk).await? > 0 {
        output.write(&chunk);
        chunk.clear();
    }
    running.stdout().take(MAX_RESPONSE_BYTES).read_to_end(&mut chunk).await?;
    running.finish().await?;
    DeployCommitResponse::decode(chunk.as_slice())
        .map_err(|error| Failure::Invalid(format!("cannot read the answer of ctl: {error}")))
}

/// Puts an empty `.env` in the place of whatever has that name, to mount the real one on. Returns its path in the checkout,
/// which has no link in it.
async fn make_env_file(checkout: &Path, folder: &Path) -> Result<PathBuf, Failure> {
    let checkout = fs::canonicalize(checkout).await?;
    let path = fs::canonicalize(checkout.join(folder)).await.unwrap_or_default().join(".env");
    let inside = path.strip_prefix(&checkout).map_err(|_| Failure::NoFolder(folder.to_owned()))?;
    // Usually there is none. Whatever stays is refused next.
    let _ = fs::remove_file(&path).await;
    fs::File::create_new(&path)
        .await
        .map_err(|error| Failure::Invalid(format!("cannot create {inside:?} for --env-secret: {error}")))?;
    Ok(inside.to_owned())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[tokio::test]
    async fn no_link_leads_the_env_file_out_of_the_checkout() {
        let host = tempfile::tempdir().unwrap();
        let checkout = tempfile::tempdir().unwrap();
        std::fs::write(host.path().join(".env"), "kept").unwrap();
        symlink(host.path(), checkout.path().join("app")).unwrap();
        symlink(host.path().join(".env"), checkout.path().join(".env")).unwrap();
        make_env_file(checkout.path(), "app".as_ref()).await.unwrap_err();
        assert_eq!(make_env_file(checkout.path(), "".as_ref()).await.unwrap(), Path::new(".env"));
        assert_eq!(std::fs::read_to_string(host.path().join(".env")).unwrap(), "kept");
    }
}
