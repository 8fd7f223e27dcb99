//! Mounts written with `~`. From a machine that is no node, they are files of the project, unless a node has that very path.

use compose::{ProjectMount, Translated};
use proto::v1::{FindDataRequest, MountKind, volumes_client::VolumesClient};

use super::{Local, kept::Deployed, place};
use crate::{Target, error::CommandError, ship};

/// Leaves among the project's mounts only those with `~` that are to be sent. A deployed mount stays what it is.
pub(super) async fn settle(
    target: &Target,
    stack: &mut Translated,
    deployed: &Deployed,
    local: &Local,
) -> Result<(), CommandError> {
    for mount in stack.project_mounts.extract_if(.., |mount| mount.is_in_home).collect::<Vec<_>>() {
        let path = &mount.source;
        let has_content = !place::is_missing(path) || !mount.read_only && !place::looks_like_file(path);
        let is_sent = match deployed.mount(&mount.service, &mount.target) {
            Some(old) if old.kind() == MountKind::Volume && old.no_copy => true,
            Some(old) if *path == *old.source => false,
            _ => {
                has_content
                    && !local.is_node
                    && !deployed.has_path(path)
                    && !may_be_on_a_node(target, &mount).await?
            }
        };
        stack.project_mounts.extend(is_sent.then_some(ProjectMount { is_relative: true, ..mount }));
    }
    Ok(())
}

/// Also if a node does not say, as to a user who is no administrator. The controller then finds or creates the path.
async fn may_be_on_a_node(target: &Target, mount: &ProjectMount) -> Result<bool, CommandError> {
    let request = FindDataRequest {
        sources: vec![mount.source.to_string_lossy().into_owned()],
        ..FindDataRequest::default()
    };
    for node in ship::ready_nodes(target).await? {
        let answer =
            VolumesClient::new(target.on_node(&node.id).host().await?).find_data(request.clone()).await;
        if !answer.is_ok_and(|answer| answer.get_ref().found.is_empty()) {
            return Ok(true);
        }
    }
    Ok(false)
}
