//! Cluster volumes and their nodes: what each is told, with the secrets that it needs; what they report; and leases.

use std::collections::BTreeSet;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::Ca;
use controller_ca::identity::known_node;
use controller_core::command::VolumeChange;
use controller_core::command::protection::ProtectionChange;
use controller_core::volume::cluster;
use controller_core::{Command, NodeId, State, try_apply};
use controller_registry::grant::{self, Grant};
use controller_registry::login;
use proto::v1::volume_assignment::Role;
use proto::v1::volume_reports_server::VolumeReports;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::convert::milliseconds;
use crate::{Context, inventory, node_acts, protection};

/// The volumes that were last sent to one agent.
#[derive(Debug, Default)]
pub struct LastSent {
    version: Option<u64>,
    volumes: v1::VolumeAssignments,
}

impl LastSent {
    /// The node's volumes, if they have changed.
    pub fn next(&mut self, ca: &Ca, state: &State, node: &NodeId) -> Option<v1::VolumeAssignments> {
        let version = Some(state.cluster_volumes_version());
        if std::mem::replace(&mut self.version, version) == version {
            return None;
        }
        let mut told = crate::convert::volume_assignments(state, node);
        told.volumes.iter_mut().for_each(|volume| lend(ca, state, volume));
        protection::known::add_to_volumes(&mut told.volumes, ca, state, node);
        (told != self.volumes).then(|| {
            self.volumes.clone_from(&told);
            // Only now: no two grants are equal.
            told.volumes.iter_mut().for_each(|volume| add_grants(ca, state, volume));
            told
        })
    }
}

fn add_grants(ca: &Ca, state: &State, volume: &mut v1::VolumeAssignment) {
    for wanted in volume.r#move.iter_mut().flat_map(|moving| &mut moving.images).chain(&mut volume.images) {
        wanted.auth = grant::login_for(ca, state, &wanted.image).or(wanted.auth.take());
        let mut templates = cluster::services_mounting(state, &volume.name).map(|service| &service.template);
        if templates.any(|template| template.digest.is_some() && template.image() == wanted.image) {
            wanted.grant = Grant::image(&wanted.image).seal(ca);
        }
    }
}

fn lend(ca: &Ca, state: &State, volume: &mut v1::VolumeAssignment) {
    let secret = |name: &str| protection::secret(ca, state, name);
    volume.origin_secret =
        volume.origin.as_ref().filter(|origin| origin.is_backup).and_then(|origin| secret(&origin.secret));
    if let Some(backup) = &mut volume.backup {
        backup.secret = secret(&backup.secret_name);
    }
    if volume.role() != Role::Copy {
        return;
    }
    let images = volume.r#move.as_mut().map_or(&mut volume.images, |moving| &mut moving.images);
    let mut seen = BTreeSet::new();
    for service in cluster::services_mounting(state, &volume.name) {
        let template = &service.template;
        let login = service.login_for(template);
        let auth = login.and_then(|login| login::open(ca, &service.id, &template.container.image, login));
        if seen.insert(template.image()) {
            images.push(v1::MoveImage { image: template.image(), auth, grant: String::new() });
        }
    }
}

#[tonic::async_trait]
impl VolumeReports for Context {
    async fn report_volumes(
        &self,
        request: Request<v1::ReportVolumesRequest>,
    ) -> Reply<v1::ReportVolumesResponse> {
        let node = known_node(&self.store, request.extensions())?;
        let request = request.into_inner();
        protection::known::record(self, node, request.repositories).await?;

        let has_backups =
            request.reports.iter().any(|report| report.kind() == v1::volume_report::Kind::BackedUp);
        let reports = crate::convert::volume_reports(request.reports).map_err(ApiError::from)?;
        let command =
            Command::ChangeVolume { change: Box::new(VolumeChange::Report { node, reports }), at: clock() };
        // What is no news is not written.
        if try_apply(&mut self.store.state(), &command).is_ok_and(|events| !events.is_empty()) {
            self.store.propose_checked(command).await.map_err(ApiError::from)?;
        }
        // Before the backup counts as done, since the volume may be renamed next.
        if has_backups {
            protection::record(self, ProtectionChange::LearnBackups).await?;
        }
        Ok(Response::new(v1::ReportVolumesResponse {}))
    }

    async fn report_trash(&self, request: Request<v1::ReportTrashRequest>) -> Reply<v1::ReportTrashResponse> {
        let node = known_node(&self.store, request.extensions())?;
        let mut request = request.into_inner();
        let acts = std::mem::take(&mut request.acts);
        let mut trash = inventory::trash(request);
        if !self.store.state().records(controller_core::generation::LATE_RETURNS) {
            trash.copied_at.clear();
        }

        protection::record(self, ProtectionChange::Trash { node, trash }).await?;
        let has_recorded_acts = node_acts::record(self, node, acts).await?;
        Ok(Response::new(v1::ReportTrashResponse { has_recorded_acts }))
    }

    async fn renew_volume_leases(
        &self,
        request: Request<v1::RenewVolumeLeasesRequest>,
    ) -> Reply<v1::RenewVolumeLeasesResponse> {
        let node = known_node(&self.store, request.extensions())?;
        // Another leader may have written a fence.
        if !self.store.read().await {
            return Err(ApiError::NotLeading.into());
        }
        let state = self.store.state();
        let grant = |asked: v1::VolumeLease| {
            let lease = cluster::lease(&state, &node, &asked.name, asked.id, asked.epoch)?;
            Some(v1::VolumeLease { lease_ms: milliseconds(lease), ..asked })
        };
        let granted = request.into_inner().leases.into_iter().filter_map(grant).collect();
        Ok(Response::new(v1::RenewVolumeLeasesResponse { granted }))
    }
}
