//! New cluster volumes: empty, filled from another one or a backup, or adopted from a node.

use std::collections::{BTreeMap, HashMap};

use container_spec::mount::cluster::{Filesystem, Options, check_repository};
use container_spec::mount::is_volume_name;
use controller_api::error::ApiError;
use controller_api::find::node as find_node;
use controller_core::command::VolumeChange;
use controller_core::object::volume::{Origin, Pending, Volume};
use controller_core::placement::ability;
use controller_core::volume::protection::{self, places};
use controller_core::{Node, Refusal, SpecError, State, generation};
use data_gate::Permit;
use proto::v1;

use super::{check, find};
use crate::Context;
use crate::protection::{catalog, node};

const MAX_LABEL_BYTES: usize = 32 << 10;

fn invalid(field: &str, rule: impl Into<String>) -> ApiError {
    SpecError { field: field.to_owned(), rule: rule.into() }.into()
}

fn options(name: &str, given: HashMap<String, String>) -> Result<Options, ApiError> {
    if !is_volume_name(name) {
        return Err(invalid(
            "name",
            "must be 1 to 200 letters, digits, '_', '.' and '-', beginning with a letter or digit",
        ));
    }
    Options::parse(&given.into_iter().collect()).map_err(|rule| invalid("options", rule))
}

pub(super) async fn create(
    context: &Context,
    request: v1::CreateClusterVolumeRequest,
) -> Result<VolumeChange, ApiError> {
    let state = context.store.state();
    let name = request.name;
    let mut options = options(&name, request.options)?;
    if request.labels.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() > MAX_LABEL_BYTES {
        return Err(invalid("labels", format!("have at most {MAX_LABEL_BYTES} bytes together")));
    }
    if state.cluster_volume(&name).is_some() {
        return Err(Refusal::Exists { object: format!("volume {name}") }.into());
    }
    if let Some(node) = check::nodes_with(context, &state, &name).await.first() {
        return Err(ApiError::Precondition(format!(
            "node {0} has a volume {name}; choose another name, or keep its data with  ctl volume adopt --node {0} {name}",
            node.name
        )));
    }
    let source = request.origin.as_ref().filter(|origin| origin.repository.is_empty());
    let source = source.map(|origin| find(&state, &origin.volume)).transpose()?;
    options.size = options.size.or(source.and_then(|source| source.options.size));
    let mut asked = request.origin;
    if let (Some(asked), Some(source)) = (asked.as_mut().filter(|asked| asked.is_backup), source)
        && needs_search(&state, source, asked)
    {
        let node = match request.node.as_str() {
            "" => node::near(&state, &source.name)?,
            name => find_node(&state, name)?,
        };
        *asked = Box::pin(catalog::resolve(context, &state, node, asked)).await?;
    }
    let origin = asked.map(|origin| origin_of(&state, origin)).transpose()?;
    let beside = source.and_then(|source| state.node(&source.node()?));
    let node: &Node = match (&origin, beside) {
        (Some(Origin::Volume { .. }), Some(beside)) => beside,
        _ if !request.node.is_empty() => find_node(&state, &request.node)?,
        _ if let Some(node) = source.and_then(|source| node_with_backups(&state, source)) => node,
        (_, Some(beside)) if beside.takes_tasks() => beside,
        _ => emptiest(&state, &options)?,
    };
    check::secret(&state, &options)?;
    check::node(context, node, &name, &options).await?;
    let labels = request.labels.into_iter().collect();
    Ok(VolumeChange::Create { name, node: node.id, labels, options, pending: Pending::Create(origin) })
}

/// Whether the backup that is asked for may be elsewhere than under the volume's name, or another volume's may be there.
fn needs_search(state: &State, volume: &Volume, asked: &v1::VolumeOrigin) -> bool {
    let current = protection::backup_of(state, volume).map(|backup| backup.repository(&volume.name));
    let mut places =
        places::of_volume(state, volume.id).iter().chain(places::of_removed(state, &volume.name));
    let has_other_places = places.any(|place| Some(place.repository()) != current);

    if asked.snapshot.is_empty() {
        return volume.backups.last.is_none() && (current.is_some() || has_other_places);
    }
    has_other_places
}

/// The node whose folder has a volume's latest backup, if it is up.
fn node_with_backups<'a>(state: &'a State, volume: &Volume) -> Option<&'a Node> {
    volume.options.backup.as_ref().filter(|backup| backup.is_to_folder())?;
    state.node(&volume.backups.last.as_ref()?.node).filter(|node| node.is_ready()).map(AsRef::as_ref)
}

fn origin_of(state: &State, asked: v1::VolumeOrigin) -> Result<Origin, ApiError> {
    let v1::VolumeOrigin { volume, mut snapshot, is_backup, mut repository, mut secret } = asked;
    if !snapshot.is_empty() && !is_volume_name(&snapshot) {
        return Err(invalid("origin.snapshot", "is not the name of a snapshot or the ID of a backup"));
    }
    if !is_backup {
        return Ok(Origin::Volume { name: volume, snapshot });
    }
    if repository.is_empty() {
        let known = find(state, &volume)?;
        let backup = protection::backup_of(state, known);
        let backup =
            backup.ok_or_else(|| ApiError::Precondition(format!("volume {volume} has no backups")))?;
        repository = backup.repository(&volume);
        secret.clone_from(&backup.secret);
        if snapshot.is_empty()
            && let Some(last) = &known.backups.last
        {
            snapshot.clone_from(&last.id);
        }
    }
    check_repository(&repository).map_err(|rule| invalid("origin.repository", rule))?;
    if !secret.is_empty() || state.protection().policy.is_none() {
        check::has_secret(state, &secret)?;
    }
    Ok(Origin::Backup { repository, secret, id: snapshot })
}

fn emptiest<'a>(state: &'a State, options: &Options) -> Result<&'a Node, ApiError> {
    let held = |node: &Node| state.cluster_volumes().filter(|volume| volume.node() == Some(node.id)).count();
    let nodes = state.nodes().filter(|node| node.takes_tasks()).map(AsRef::as_ref);
    let rank = |node: &&Node| {
        let is_unfit = node.description.agent_generation < generation::CLUSTER_VOLUME
            || ability::Ability::lacking(node, options).is_some();
        let is_slower = node.description.lacks_xfs && options.size >= Some(Filesystem::MIN_XFS_SIZE);
        (is_unfit, is_slower, held(node), state.usage(&node.id).tasks)
    };
    nodes.min_by_key(rank).ok_or_else(|| ApiError::Precondition("no node is ready and active".to_owned()))
}

pub(super) async fn adopt(
    context: &Context,
    request: v1::AdoptVolumeRequest,
) -> Result<VolumeChange, ApiError> {
    let state = context.store.state();
    let name = request.name;
    let options = options(&name, request.options)?;
    let node = find_node(&state, &request.node)?;
    if !check::nodes_with(context, &state, &name).await.iter().any(|found| found.id == node.id) {
        return Err(ApiError::Precondition(format!(
            "node {} has no volume {name}, or does not answer",
            node.name
        )));
    }
    check::secret(&state, &options)?;
    check::node(context, node, &name, &options).await?;
    let is_plain_there =
        |known: &Volume| !known.is_cluster_wide() && known.node() == Some(node.id) && known.error.is_empty();
    Ok(match state.volume(&name).filter(|known| !is_plain_there(known)) {
        Some(_) => {
            #[expect(clippy::disallowed_methods, reason = "the request AdoptVolume")]
            let permit = Permit::for_command(data_gate::Command::Adopt);
            VolumeChange::Relocate { name, node: node.id, permitted: permit.into() }
        }
        None => VolumeChange::Create {
            name,
            node: node.id,
            labels: BTreeMap::new(),
            options,
            pending: Pending::Adopt,
        },
    })
}
