//! The Backups service. `crate::protection` does the work.

mod destination;
pub mod origins;
mod password;
pub mod plan;
mod policy;
mod restore;
mod state;

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_core::State;
use controller_core::volume::protection;
use proto::v1::backups_server::Backups;
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

use crate::Context;
use crate::protection::catalog::Catalog;
use crate::protection::schedule::Extent;
use crate::protection::{check_not_rehearsal, checks, cluster, node, refused, together};

#[tonic::async_trait]
impl Backups for Context {
    async fn get_backup_policy(
        &self,
        _: Request<v1::GetBackupPolicyRequest>,
    ) -> Reply<v1::GetBackupPolicyResponse> {
        Ok(Response::new(policy::get(&self.store.state())))
    }

    async fn set_backup_policy(
        &self,
        request: Request<v1::SetBackupPolicyRequest>,
    ) -> Reply<v1::SetBackupPolicyResponse> {
        check_not_rehearsal(&self.store.state())?;
        let warnings = policy::set(self, &self.caller(&request)?, request.into_inner()).await?;
        Ok(Response::new(v1::SetBackupPolicyResponse { warnings }))
    }

    async fn plan_backup(&self, request: Request<v1::BackUpRequest>) -> Reply<v1::PlanBackupResponse> {
        let state = self.store.state();
        let warnings = plan::freezes(self, &state, &volumes(&state, request.get_ref())?).await;
        Ok(Response::new(v1::PlanBackupResponse { warnings }))
    }

    async fn back_up(&self, request: Request<v1::BackUpRequest>) -> Reply<v1::BackUpResponse> {
        let caller = self.caller(&request)?;
        let request = request.into_inner();
        check_not_rehearsal(&self.store.state())?;
        let is_of_cluster = request == v1::BackUpRequest::default();
        let object =
            if is_of_cluster { "cluster".to_owned() } else { format!("{}{}", request.stack, request.volume) };
        crate::protection::audit(self, &caller, "back up", object).await?;
        let _alone = self.backup_lock.lock().await;
        let state = self.store.state();
        let backups = if is_of_cluster {
            Box::pin(cluster::back_up(self, Extent::Everything)).await?
        } else {
            together::back_up(self, &state, &volumes(&state, &request)?).await?
        };
        let left_out = if is_of_cluster {
            policy::unprotected(&state)
        } else {
            Vec::from_iter(protection::unprotected(&state, Some(&request.stack)))
        };
        let mut warnings: Vec<String> =
            left_out.into_iter().map(|title| format!("{title} has no backups")).collect();
        if is_of_cluster {
            checks::list_now(self).await;
            warnings.extend(policy::problems(&self.store.state()));
        }
        Ok(Response::new(v1::BackUpResponse { backups, warnings }))
    }

    async fn list_volume_backups(
        &self,
        request: Request<v1::ListVolumeBackupsRequest>,
    ) -> Reply<v1::ListBackupsResponse> {
        self.search_backups(
            request.map(|request| v1::VolumeOrigin { volume: request.volume, ..v1::VolumeOrigin::default() }),
        )
        .await
    }

    async fn search_backups(&self, request: Request<v1::VolumeOrigin>) -> Reply<v1::ListBackupsResponse> {
        let state = self.store.state();
        let origin = request.into_inner();
        let catalog = Catalog::read(self, &state, node::near(&state, &origin.volume)?, &origin).await?;
        catalog.check_not_vanished()?;
        Ok(Response::new(v1::ListBackupsResponse { backups: catalog.backups, warnings: catalog.warnings }))
    }

    async fn start_backups_over(
        &self,
        request: Request<v1::StartBackupsOverRequest>,
    ) -> Reply<v1::StartBackupsOverResponse> {
        check_not_rehearsal(&self.store.state())?;
        destination::start_over(self, &self.caller(&request)?, &request.get_ref().destination).await?;
        Ok(Response::new(v1::StartBackupsOverResponse {}))
    }

    async fn restore(&self, request: Request<v1::RestoreRequest>) -> Reply<v1::RestoreResponse> {
        Ok(Response::new(restore::restore(self, &self.caller(&request)?, request.into_inner()).await?))
    }

    async fn list_state_backups(
        &self,
        _: Request<v1::ListStateBackupsRequest>,
    ) -> Reply<v1::ListBackupsResponse> {
        Ok(Response::new(v1::ListBackupsResponse { backups: state::list(self).await?, warnings: Vec::new() }))
    }

    async fn verify_state_backups(
        &self,
        request: Request<v1::VerifyStateBackupsRequest>,
    ) -> Reply<v1::VerifyBackupsResponse> {
        self.caller(&request)?;
        checks::list_now(self).await;
        state::verify(self).await?;
        Ok(Response::new(v1::VerifyBackupsResponse {}))
    }

    async fn change_backup_password(
        &self,
        request: Request<v1::ChangeBackupPasswordRequest>,
    ) -> Reply<v1::ChangeBackupPasswordResponse> {
        check_not_rehearsal(&self.store.state())?;
        Ok(Response::new(
            Box::pin(password::change(self, &self.caller(&request)?, request.into_inner())).await?,
        ))
    }
}

impl Context {
    /// Nodes work before anything is proposed, so a user who may change only some services is refused here.
    fn caller<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        let caller = Caller::of(request.extensions())?;
        match caller.user(&self.store.state()).filter(|user| !user.services.is_empty()) {
            Some(user) => Err(Status::permission_denied(format!(
                "user {} may only change services {}",
                user.name,
                user.services.join(", ")
            ))),
            None => Ok(caller),
        }
    }
}

fn volumes(state: &State, request: &v1::BackUpRequest) -> Result<Vec<String>, ApiError> {
    match (request.stack.as_str(), request.volume.as_str()) {
        ("", "") => Ok(cluster::sets(state).concat()),
        ("", name) => Ok(vec![name.to_owned()]),
        (stack, _) => of_stack(state, stack),
    }
}

/// The volumes of a stack that have a backup policy; at least one.
fn of_stack(state: &State, stack: &str) -> Result<Vec<String>, ApiError> {
    let is_removed = state.stack(stack).is_none();
    let mut all = protection::of_stack(state, stack).peekable();
    if is_removed && all.peek().is_none() {
        return Err(ApiError::unknown(state, "stack", stack));
    }
    let is_mounted = |name: &str| {
        is_removed || controller_core::volume::cluster::services_mounting(state, name).next().is_some()
    };
    let names: Vec<String> = all
        .filter(|volume| protection::backup_of(state, volume).is_some() && is_mounted(&volume.name))
        .map(|volume| volume.name.clone())
        .collect();
    match names.is_empty() {
        true => Err(refused(format!(
            "no volume of stack {stack} has backups; give them x-backup, or see `ctl backup enable`"
        ))),
        false => Ok(names),
    }
}
