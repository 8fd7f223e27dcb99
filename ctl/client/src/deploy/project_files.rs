//! Bind mounts of a project's own files, which nodes do not have.
//!
//! | the path is | it becomes |
//! |---|---|
//! | written by the deployed stack already (`kept.rs`) | what it is now: that volume, or that path of a node |
//! | on the cluster's only node | a bind of the real path |
//! | written by a service, or below such a path | a volume of the stack, filled from an archive |
//! | only read | an anonymous volume, made from an archive for each task |
//!
//! This file asks the cluster and the local agent; `layout.rs` decides.

mod home;
mod kept;
mod layout;
pub(super) mod place;
pub(crate) mod snapshot;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use compose::{Project, ProjectMount, Translated};
use proto::v1::volumes_client::VolumesClient;
use proto::v1::{FindDataRequest, GetInfoRequest, ListNodesRequest, ListStackVolumesRequest, ServiceSpec};
use tonic::Code;

use crate::connect::{self, Stacks};
use crate::error::{CommandError, Kind};
use crate::ship::Source;
use crate::target::Target;
use kept::Deployed;

/// So many entries of the project's directory are looked for on the local agent.
const MAX_PROBES: usize = 20;

/// What the agent of this machine says about the project's files, if it sees them.
#[derive(Debug, Default)]
struct Local {
    /// It is the cluster's only node.
    is_only_node: bool,
    /// Paths that running containers write, each with the name of one.
    written: Vec<(PathBuf, String)>,
    /// It is a node of the cluster.
    is_node: bool,
}

/// Rewrites the project's mounts, adds their archives, and returns warnings and the images to send. A dry run creates no folders.
///
/// # Errors
/// When a path is missing, too large or unreadable, or a change would leave a volume's data behind.
pub(super) async fn add(
    target: &Target,
    stacks: &mut Stacks,
    project: &Project,
    stack: &mut Translated,
    deployed_services: &[ServiceSpec],
    is_dry_run: bool,
) -> Result<(Vec<String>, Vec<Source>), CommandError> {
    let deployed = deployed(stacks, project.name(), deployed_services).await?;
    deployed.keep_shared_volumes(&mut stack.spec)?;
    if stack.project_mounts.is_empty() {
        return Ok((Vec::new(), Vec::new()));
    }
    let mut local = local(target, project.directory(), &stack.project_mounts).await?;
    // The stack that it previews may have bound the same folders.
    local.is_only_node &= project.preview().is_none();
    home::settle(target, stack, &deployed, &local).await?;
    let outcome = layout::apply(project, stack, &deployed, &local)?;
    for folder in &outcome.missing_folders {
        if is_dry_run {
            // The controller would refuse a path that no node has.
            let specs =
                stack.spec.services.iter_mut().filter_map(|service| service.spec.as_mut()?.options.as_mut());
            let mounts = specs.flat_map(|options| &mut options.mounts);
            mounts
                .filter(|mount| Path::new(&mount.source) == folder)
                .for_each(|mount| mount.create_source = true);
        } else if let Err(error) = std::fs::create_dir_all(folder) {
            return Err(CommandError::new(
                Kind::Environment,
                format!("cannot create the folder {folder:?}: {error}"),
            )
            .hint("create it yourself, or mount a named volume"));
        }
    }
    Ok((outcome.warnings, outcome.images.into_values().collect()))
}

async fn deployed(
    stacks: &mut Stacks,
    name: &str,
    services: &[ServiceSpec],
) -> Result<Deployed, CommandError> {
    let volumes = match stacks.list_stack_volumes(ListStackVolumesRequest::default()).await {
        // An older controller keeps no such records.
        Err(status) if status.code() == Code::Unimplemented => Vec::new(),
        answer => answer?.into_inner().volumes,
    };
    let recorded = volumes.into_iter().filter(|volume| volume.stack == name).map(|volume| volume.name);
    Ok(Deployed::new(services.iter().cloned(), recorded.collect()))
}

async fn local(target: &Target, directory: &Path, mounts: &[ProjectMount]) -> Result<Local, CommandError> {
    let agent = match async { connect::agent(&target.agent_socket()?).await }.await {
        Err(error) if error.is_no_agent() => return Ok(Local::default()),
        agent => agent?,
    };
    // The socket may lead to another machine, or out of the container that this program runs in.
    let entries =
        directory.read_dir().into_iter().flatten().flatten().take(MAX_PROBES).map(|entry| entry.path());
    let paths = entries.chain(mounts.iter().map(|mount| mount.source.clone())).filter(|path| path.exists());
    let sources: Vec<String> = paths.filter_map(|path| path.to_str().map(str::to_owned)).collect();
    let found = match VolumesClient::new(agent.clone())
        .find_data(FindDataRequest { sources: sources.clone(), ..FindDataRequest::default() })
        .await
    {
        // An older agent cannot fill volumes either.
        Err(status) if status.code() == Code::Unimplemented => None,
        answer => Some(answer?.into_inner().found),
    };
    if found
        .as_ref()
        .is_some_and(|found| !sources.iter().all(|path| found.iter().any(|it| it.source == *path)))
    {
        return Ok(Local::default());
    }
    let node_id = connect::Node::new(agent).get_info(GetInfoRequest::default()).await?.into_inner().node_id;
    let nodes = target.control().await?.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    let written = found
        .into_iter()
        .flatten()
        .filter_map(|data| Some((data.source.into(), data.writers.into_iter().next()?.container)));
    Ok(Local {
        is_node: nodes.iter().any(|node| node.id == node_id),
        is_only_node: matches!(&nodes[..], [only] if only.id == node_id),
        written: written.collect(),
    })
}
