//! `ctl cluster root` and `ctl cluster rotate-root`.

use std::time::Duration;

use proto::v1::roots_client::RootsClient;
use proto::v1::{GetRootRequest, GetRootResponse, ReplaceRootRequest};
use serde::Serialize;
use tokio::time::Instant;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Row};

/// How often the progress of a rotation is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A node renews its certificate within a second of being told; one that fails tries again after half a minute.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The root certificate, and who has no certificate from it yet.
#[derive(Debug, Serialize)]
struct RootRow {
    sha256: String,
    replacing: bool,
    waits_for: Vec<String>,
    away: Vec<String>,
}

impl From<GetRootResponse> for RootRow {
    fn from(root: GetRootResponse) -> Self {
        let GetRootResponse { replacing, waits_for, left_behind, sha256 } = root;
        Self { sha256, replacing, waits_for, away: left_behind }
    }
}

impl Row for RootRow {
    fn headings() -> Vec<&'static str> {
        vec!["SHA256", "STATUS", "WAITS FOR", "OFFLINE NODES"]
    }
    fn cells(&self) -> Vec<String> {
        let status = if self.replacing { "replacing the old one" } else { "in use" };
        vec![self.sha256.clone(), status.to_owned(), self.waits_for.join(", "), self.away.join(", ")]
    }
}

/// Shows the root.
pub(super) async fn show(global: &Global) -> Result<(), CommandError> {
    let mut client = RootsClient::new(crate::cmd::controller(global).await?);
    let root = client.get_root(GetRootRequest {}).await?.into_inner();
    output::list(global.output, &[RootRow::from(root)]);
    Ok(())
}

/// Replaces the root, and waits until the old one is retired.
pub(super) async fn run(global: &Global, detach: bool) -> Result<(), CommandError> {
    let mut client = RootsClient::new(crate::cmd::controller(global).await?);
    let made = client.replace_root(ReplaceRootRequest {}).await?.into_inner().sha256;
    if !detach {
        let now = until_retired(global).await?;
        if !now.left_behind.is_empty() {
            let names = now.left_behind.join(", ");
            output::note(&format!(
                "these nodes were offline and have one day to renew their certificates: {names}"
            ));
        }
        output::note("users have one day to renew their certificates:  ctl user renew");
    } else {
        output::note("check the progress:  ctl cluster root");
    }
    output::line(&made);
    Ok(())
}

/// Connects anew each time: the certificates of this very context are replaced meanwhile.
async fn until_retired(global: &Global) -> Result<GetRootResponse, CommandError> {
    let end = Instant::now() + TIMEOUT;
    let mut waits_for = Vec::new();
    while Instant::now() < end {
        let asked = async {
            let mut client = RootsClient::new(crate::cmd::controller(global).await?);
            Ok::<_, CommandError>(client.get_root(GetRootRequest {}).await?.into_inner())
        };
        match asked.await {
            Ok(now) if !now.replacing => return Ok(now),
            Ok(now) => waits_for = now.waits_for,
            // A certificate that was read while it was replaced, or a leader that changes.
            Err(error) if matches!(error.kind, Kind::Unavailable | Kind::Denied) => {}
            Err(error) => return Err(error),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let names = waits_for.join(", ");
    let late = format!(
        "the old root certificate is still trusted: waiting for {names} to get a certificate from the new one"
    );
    Err(CommandError::new(Kind::NotConverged, late).hint(
        "the rotation continues in the background; remove controllers that are permanently lost:  ctl controller rm",
    ))
}
