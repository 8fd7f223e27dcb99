//! The ClusterVolumes service. Each change is one command; the leader and the nodes carry it out afterwards.

pub mod check;
mod conversion;
mod create;
pub(super) mod replace;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use container_spec::mount::cluster::{MAX_SIZE, Options};
use controller_api::error::ApiError;
use controller_api::find::node as find_node;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::command::VolumeChange;
use controller_core::object::volume::{MoveLimits, Volume};
use controller_core::volume::cluster::group::{Group, Groups};
use controller_core::volume::cluster::{self, failover, moves};
use controller_core::volume::protection;
use controller_core::{Command, NodeId, State, try_apply};
use data_gate::Permit;
use proto::v1::cluster_volumes_server::ClusterVolumes;
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

use crate::Context;
use crate::convert::milliseconds;

#[tonic::async_trait]
impl ClusterVolumes for Context {
    async fn list_cluster_volumes(
        &self,
        request: Request<v1::ListClusterVolumesRequest>,
    ) -> Reply<v1::ListClusterVolumesResponse> {
        let state = self.store.state();
        let groups = Groups::of(&state);
        let all = state
            .volumes()
            .chain(state.removed_volumes())
            .filter(|volume| request.get_ref().with_plain || volume.is_cluster_wide());
        let volumes = all.map(|volume| crate::convert::shown(&state, &groups, volume, clock())).collect();
        Ok(Response::new(v1::ListClusterVolumesResponse { volumes }))
    }

    async fn create_cluster_volume(
        &self,
        request: Request<v1::CreateClusterVolumeRequest>,
    ) -> Reply<v1::CreateClusterVolumeResponse> {
        let caller = Caller::of(request.extensions())?;
        let change = create::create(self, request.into_inner()).await?;
        self.change(&caller, change).await?;
        Ok(Response::new(v1::CreateClusterVolumeResponse {}))
    }

    async fn adopt_volume(&self, request: Request<v1::AdoptVolumeRequest>) -> Reply<v1::AdoptVolumeResponse> {
        let caller = Caller::of(request.extensions())?;
        let change = create::adopt(self, request.into_inner()).await?;
        self.change(&caller, change).await?;
        Ok(Response::new(v1::AdoptVolumeResponse {}))
    }

    async fn move_volume(&self, request: Request<v1::MoveVolumeRequest>) -> Reply<v1::MoveVolumeResponse> {
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let name = &request.name;
        let state = self.store.state();
        let group = group_of(&state, name)?;
        let to = find_node(&state, &request.to)?;
        let max_pause = (request.max_pause_ms != 0).then(|| Duration::from_millis(request.max_pause_ms));
        let change = moves::start(&state, &group, to, MoveLimits { rate: request.rate, max_pause });
        let change =
            change.map_err(|why| ApiError::Precondition(format!("cannot move volume {name}: {why}")))?;
        self.change_unless(request.dry_run, &caller, change).await?;
        let from = node_name(&state, &group.node);
        Ok(Response::new(v1::MoveVolumeResponse { volumes: group.names, from, to: to.name.clone() }))
    }

    async fn cancel_volume_move(
        &self,
        request: Request<v1::CancelVolumeMoveRequest>,
    ) -> Reply<v1::CancelVolumeMoveResponse> {
        let caller = Caller::of(request.extensions())?;
        let name = request.into_inner().name;
        let attempt = find(&self.store.state(), &name)?.moving().map_or(0, |moving| moving.attempt);
        self.change(
            &caller,
            VolumeChange::AbortMove { name, attempt, reason: "it was cancelled".to_owned() },
        )
        .await?;
        Ok(Response::new(v1::CancelVolumeMoveResponse {}))
    }

    async fn fail_over_volume(
        &self,
        request: Request<v1::FailOverVolumeRequest>,
    ) -> Reply<v1::FailOverVolumeResponse> {
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let name = &request.name;
        let state = self.store.state();
        let from = find(&state, name)?.node_name.clone();
        let group = group_of(&state, name)?;
        let to = (!request.to.is_empty()).then(|| find_node(&state, &request.to)).transpose()?;
        let best = failover::best(&state, &group, to.map(|node| node.id), clock());
        let best =
            best.map_err(|why| ApiError::Precondition(format!("cannot fail volume {name} over: {why}")))?;
        let change =
            VolumeChange::Fence { volumes: group.names.clone(), from: group.node, to: Some(best.to.id) };
        self.change_unless(request.dry_run, &caller, change).await?;
        Ok(Response::new(v1::FailOverVolumeResponse {
            volumes: failover::needed(&state, &group).cloned().collect(),
            from,
            to: best.to.name.clone(),
            as_of_ms: best.as_of.0,
            loss_ms: milliseconds(best.loss),
            wait_ms: milliseconds(best.wait),
        }))
    }

    async fn resize_cluster_volume(
        &self,
        request: Request<v1::ResizeClusterVolumeRequest>,
    ) -> Reply<v1::ResizeClusterVolumeResponse> {
        let caller = Caller::of(request.extensions())?;
        let v1::ResizeClusterVolumeRequest { name, size_bytes } = request.into_inner();
        let state = self.store.state();
        let volume = find(&state, &name)?;
        let holder = volume.node().and_then(|holder| state.node(&holder));
        let holder = holder.ok_or_else(|| ApiError::not_found("node", &volume.node_name))?;
        if size_bytes > MAX_SIZE {
            return Err(Status::invalid_argument("size_bytes: the maximum is 1024t"));
        }
        // The node first: if its disk has no room, the volume stays as it was.
        let grow = v1::GrowVolumeRequest { name: name.clone(), size_bytes };
        check::ask(self, holder, async |mut node| node.grow_volume(grow).await).await?;
        let options = Options { size: Some(size_bytes), ..find(&self.store.state(), &name)?.options.clone() };
        self.change(&caller, VolumeChange::Configure { name, options }).await?;
        Ok(Response::new(v1::ResizeClusterVolumeResponse {}))
    }

    async fn convert_volume(
        &self,
        request: Request<v1::ConvertVolumeRequest>,
    ) -> Reply<v1::ConvertVolumeResponse> {
        let caller = Caller::of(request.extensions())?;
        self.change(&caller, conversion::convert(self, request.into_inner()).await?).await?;
        Ok(Response::new(v1::ConvertVolumeResponse {}))
    }

    async fn replace_volume(
        &self,
        request: Request<v1::ReplaceVolumeRequest>,
    ) -> Reply<v1::ReplaceVolumeResponse> {
        let caller = Caller::of(request.extensions())?;
        self.change(&caller, replace::replace(self, request.into_inner()).await?).await?;
        Ok(Response::new(v1::ReplaceVolumeResponse {}))
    }

    async fn remove_cluster_volume(
        &self,
        request: Request<v1::RemoveClusterVolumeRequest>,
    ) -> Reply<v1::RemoveClusterVolumeResponse> {
        let caller = Caller::of(request.extensions())?;
        let v1::RemoveClusterVolumeRequest { name, now } = request.into_inner();
        let command = if now { data_gate::Command::Purge } else { data_gate::Command::Remove };
        #[expect(clippy::disallowed_methods, reason = "the request RemoveClusterVolume")]
        let permitted = Permit::for_command(command).into();

        let change = if now {
            VolumeChange::Purge { name, permitted }
        } else {
            VolumeChange::Remove { name, permitted }
        };
        self.change(&caller, change).await?;
        Ok(Response::new(v1::RemoveClusterVolumeResponse {}))
    }
}

impl Context {
    async fn change(&self, caller: &Caller, change: VolumeChange) -> Result<(), ApiError> {
        self.change_unless(false, caller, change).await
    }

    /// A dry run is refused like the real one.
    async fn change_unless(
        &self,
        dry_run: bool,
        caller: &Caller,
        change: VolumeChange,
    ) -> Result<(), ApiError> {
        if protection::is_learning(&self.store.state()) {
            return Err(replace::still_learning());
        }
        let command = Command::ChangeVolume { change: Box::new(change), at: clock() };
        if dry_run {
            try_apply(&mut self.store.state(), &command)?;
        } else {
            self.store.propose_as(caller, command).await?;
        }
        Ok(())
    }
}

fn find<'a>(state: &'a State, name: &str) -> Result<&'a Arc<Volume>, ApiError> {
    state.volume(name).ok_or_else(|| ApiError::not_found("volume", name))
}

fn node_name(state: &State, id: &NodeId) -> String {
    state.node(id).map(|node| node.name.clone()).unwrap_or_default()
}

fn group_of<'a>(state: &'a State, name: &str) -> Result<Group<'a>, Status> {
    moves::group_of(state, &Groups::of(state), name).map_err(|why| match why {
        Some(why) => Status::failed_precondition(why),
        None => Status::not_found(format!(
            "the cluster does not know a volume {name:.200}; hand it one of a node with  ctl volume adopt --node NODE {name:.200}"
        )),
    })
}

/// The services that use the data of this name on a node. Several stacks may have a record of it, also one that was removed.
fn services_on_node(state: &State, name: &str, node: &NodeId) -> Vec<String> {
    let records =
        Vec::from_iter(state.locations().filter(|record| record.name == name && record.allows(node)));
    if records.is_empty() {
        return cluster::services_with(state, name);
    }
    records.into_iter().flat_map(|record| controller_core::volume::services_with(state, record)).collect()
}

/// The data of a node that services use, and what a drain would do with it.
pub fn drain_forecast(state: &State, node: &str) -> Result<Vec<v1::StackVolume>, ApiError> {
    let node = find_node(state, node)?;
    let mut taken: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut volumes = Vec::new();
    for group in Groups::of(state).iter().filter(|group| group.node == node.id) {
        let target = moves::drain_target(state, group, &taken);
        if let Ok(target) = target {
            *taken.entry(target.id).or_default() += 1;
        }
        volumes.extend(group.names.iter().map(|name| v1::StackVolume {
            name: name.clone(),
            nodes: vec![node.name.clone()],
            services: services_on_node(state, name, &node.id),
            drain_target: target.as_ref().map(|target| target.name.clone()).unwrap_or_default(),
            drain_obstacle: target.as_ref().err().map(ToString::to_string).unwrap_or_default().to_string(),
            ..v1::StackVolume::default()
        }));
    }
    Ok(volumes)
}
