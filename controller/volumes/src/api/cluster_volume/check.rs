//! Before a cluster volume is created or changed: whether its node can hold it, and whether it can keep its promises.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use container_spec::mount::cluster::Options;
use controller_api::error::ApiError;
use controller_ca::node_client::Destination;
use controller_core::command::VolumeChange;
use controller_core::object::volume::Pending;
use controller_core::volume::cluster::owner;
use controller_core::volume::group::all_sources;
use controller_core::volume::{self, Source, protection};
use controller_core::{DataLocation, Node, ServiceSpec, State, generation};
use proto::v1;
use proto::v1::volume_data_client::VolumeDataClient;
use tonic::{Response, Status};

use crate::api::data;
use crate::{Context, record};

/// A node may have to measure a large volume.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Makes a call to a node; its error names the node.
pub(crate) async fn ask<T>(
    context: &Context,
    node: &Node,
    call: impl AsyncFnOnce(VolumeDataClient) -> Result<Response<T>, Status>,
) -> Result<T, ApiError> {
    let failed = |why: &str| ApiError::Precondition(format!("node {}: {why}", node.name));
    if node.description.agent_generation < generation::CLUSTER_VOLUME {
        return Err(failed("its agent is too old to move, copy or back up volumes; upgrade it first"));
    }
    if !node.is_ready() {
        return Err(failed("it is down"));
    }
    let client = VolumeDataClient::new(context.nodes.channel(&Destination::of(node))?);
    let answer =
        tokio::time::timeout(TIMEOUT, call(client)).await.map_err(|_| failed("it does not answer"))?;
    answer.map(Response::into_inner).map_err(|status| failed(status.message()))
}

/// Fails unless a node has the programs and the room for such a volume.
pub async fn node(context: &Context, node: &Node, name: &str, options: &Options) -> Result<(), ApiError> {
    let request = v1::CheckVolumeRequest {
        name: name.to_owned(),
        size_bytes: options.size.unwrap_or_default(),
        needs_backups: options.backup.is_some(),
        needs_lease: options.failover.is_some(),
    };
    let checked = ask(context, node, async move |mut client| client.check_volume(request).await).await;
    checked.map(drop).map_err(|error| ApiError::Precondition(format!("volume {name}: {error}")))
}

pub(super) fn secret(state: &State, options: &Options) -> Result<(), ApiError> {
    options.backup.as_ref().map_or(Ok(()), |backup| has_secret(state, &backup.secret))
}

pub(super) fn has_secret(state: &State, name: &str) -> Result<(), ApiError> {
    protection::secret(state, name).map(drop).ok_or_else(|| {
        ApiError::Precondition(format!(
            "there is no secret {name:.200} for the backups; create one with a line RESTIC_PASSWORD=..., and the store's keys"
        ))
    })
}

/// The nodes that say that they have a volume of this name.
pub(super) async fn nodes_with<'a>(context: &Context, state: &'a State, name: &str) -> Vec<&'a Node> {
    let answers = data::ask(context, state, [name.to_owned()].into(), BTreeMap::new()).await;
    let ids = answers.iter().filter(|(_, found)| found.contains_key(name)).map(|(id, _)| id);
    ids.filter_map(|id| state.node(id)).map(AsRef::as_ref).collect()
}

/// Checks the cluster volumes that services declare, and answers warnings. `state` has their secrets already, and `found`
/// is where nodes have their data.
pub async fn specs(
    context: &Context,
    state: &State,
    specs: &[&ServiceSpec],
    found: &[DataLocation],
) -> Result<Vec<String>, ApiError> {
    let mut warnings = Vec::new();
    let mut seen = BTreeSet::new();
    let mut checked: Vec<Options> = Vec::new();
    for spec in specs.iter().filter(|spec| spec.has_volume_drivers()) {
        check_service(state, spec)
            .map_err(|why| ApiError::Precondition(format!("service {}: {why}", spec.name)))?;
        let sources: Vec<Source<'_>> =
            all_sources(spec).filter(|source| source.mount.is_of_cluster()).collect();
        for Source { name, mount } in sources.into_iter().filter(|source| seen.insert(source.name.clone())) {
            let options = Options::parse(&mount.volume.options).unwrap_or_default();
            secret(state, &options)?;
            warnings.extend(warning(state, &name, &options));
            let known = state.cluster_volume(&name);
            let record =
                found.iter().chain(state.locations().map(AsRef::as_ref)).find(|record| record.name == name);
            let place =
                known.map(|known| known.pinned_node()).or_else(|| record?.nodes.keys().next().copied());
            let options =
                known.map_or(options.clone(), |known| owner::merged(&known.options, options, mount));
            match place.and_then(|id| state.node(&id)) {
                Some(_) if known.is_some_and(|known| known.options == options) => {}
                Some(holder) if holder.is_ready() => node(context, holder, &name, &options).await?,
                None if !checked.contains(&options) => {
                    any_node(context, state, &name, &options).await?;
                    checked.push(options);
                }
                _ => {}
            }
        }
    }
    Ok(warnings)
}

fn check_service(state: &State, spec: &ServiceSpec) -> Result<(), String> {
    let mounts = || spec.options.mounts.iter().filter(|mount| mount.is_of_cluster());
    if spec.mode.is_global() && mounts().next().is_some() {
        return Err(
            "a global service cannot mount a volume with `driver: cluster`, which is on one node".to_owned()
        );
    }
    if mounts().any(|mount| {
        mount.source.contains(".Node.")
            || mount.source.contains(".Task.ID")
            || mount.source.contains(".Task.Name")
    }) {
        return Err(
            "the name of a volume with `driver: cluster` may depend on {{.Service.Name}} and {{.Task.Slot}} only".to_owned()
        );
    }
    let restores = |source: &Source<'_>| match source.mount.is_of_cluster() {
        true => Options::parse(&source.mount.volume.options).is_ok_and(|options| options.failover.is_some()),
        false => state.cluster_volume(&source.name).is_some_and(|known| known.options.failover.is_some()),
    };
    let sources = || volume::sources(&spec.name, &spec.options, 1).filter(Source::can_be_claimed);
    match sources().find(|source| restores(source)).zip(sources().find(|source| !restores(source))) {
        Some((one, other)) => Err(format!(
            "volume {} has on-loss: restore, but its tasks also need {}, which would be lost with the node; give that the \
             same options or x-per-node: true, or add :ro if it is a file or folder that they only read",
            one.name,
            controller_core::object::location::title(&other.name)
        )),
        None => Ok(()),
    }
}

fn warning(state: &State, name: &str, options: &Options) -> Option<String> {
    let others = state.nodes().count().saturating_sub(1);
    let size = state.cluster_volume(name).and_then(|known| known.options.size);
    if others < options.copies.into() {
        return Some(format!(
            "volume {name} gets {others} of its {} copies until more nodes join",
            options.copies
        ));
    }
    let kept = size.filter(|size| options.size.is_some_and(|asked| asked < *size))?;
    Some(format!("volume {name} keeps its size of {} MiB, as a volume never shrinks", kept >> 20))
}

async fn any_node(context: &Context, state: &State, name: &str, options: &Options) -> Result<(), ApiError> {
    let mut outcome = Ok(());
    let nodes: Vec<&Node> = state.nodes().filter(|node| node.takes_tasks()).map(AsRef::as_ref).collect();
    for candidate in nodes {
        outcome = node(context, candidate, name, options).await;
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

/// For a service outside of stacks: checks its cluster volumes, and keeps the data that a node has under such a name.
pub(crate) async fn service(context: &Context, state: &State, spec: &ServiceSpec) -> Result<(), ApiError> {
    specs(context, state, &[spec], &[]).await?;
    let is_new =
        |source: &Source<'_>| source.mount.is_of_cluster() && state.cluster_volume(&source.name).is_none();
    let sources: Vec<Source<'_>> = all_sources(spec).filter(is_new).collect();
    for Source { name, mount } in sources {
        let holder = match nodes_with(context, state, &name).await.as_slice() {
            [] => continue,
            [holder] => *holder,
            _ => {
                return Err(ApiError::Precondition(format!(
                    "several nodes have a volume {name}; say which one has the data:  ctl volume adopt --node NODE {name}"
                )));
            }
        };
        let options = Options::parse(&mount.volume.options).unwrap_or_default();
        node(context, holder, &name, &options).await?;
        let labels = mount.volume.labels.clone();
        let adopt = VolumeChange::Create { name, node: holder.id, labels, options, pending: Pending::Adopt };
        record::record_cluster_volume(context, adopt).await?;
    }
    Ok(())
}
