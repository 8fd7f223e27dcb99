//! The Controllers service: who the controllers are, who of them votes, and a backup of what they know.

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_ca::backup::{self, Saved};
use controller_consensus::Member;
use controller_core::{Command, Controller, Standing, State};
use proto::v1::controllers_server::Controllers;
use proto::{Reply, Responses, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::Context;
use crate::group::is_safe_without;

/// Bytes of a backup in one piece.
const PIECE: usize = 1 << 20;

#[tonic::async_trait]
impl Controllers for Context {
    async fn list_controllers(
        &self,
        _: Request<v1::ListControllersRequest>,
    ) -> Reply<v1::ListControllersResponse> {
        Ok(Response::new(v1::ListControllersResponse { controllers: list(self) }))
    }

    async fn set_controller_standing(
        &self,
        request: Request<v1::SetControllerStandingRequest>,
    ) -> Reply<v1::SetControllerStandingResponse> {
        let caller = Caller::of(request.extensions())?;
        let v1::SetControllerStandingRequest { controller, standing } = request.into_inner();
        let number = find(&self.store.state(), &controller)?.number;
        let standing = match standing.as_str() {
            "voter" => Standing::Voter,
            "learner" => Standing::Learner,
            _ => return Err(Status::invalid_argument("standing: must be \"voter\" or \"learner\"")),
        };
        if standing == Standing::Learner {
            spare(self, number)?;
        }
        let command = Command::StandController { number, standing };
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::SetControllerStandingResponse {}))
    }

    async fn remove_controller(
        &self,
        request: Request<v1::RemoveControllerRequest>,
    ) -> Reply<v1::RemoveControllerResponse> {
        let caller = Caller::of(request.extensions())?;
        let number = find(&self.store.state(), &request.into_inner().controller)?.number;
        spare(self, number)?;
        let command = Command::RemoveController { number };
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::RemoveControllerResponse {}))
    }

    async fn backup(&self, request: Request<v1::BackupRequest>) -> Reply<Responses<v1::BackupPiece>> {
        let store = &self.store;
        if !store.read().await {
            return Err(ApiError::NotLeading.into());
        }
        // The index may be older than the state, never newer; what begins from it has a log of its own.
        let status = store.status();
        let state = store.state();
        let authority = self.ca.export();
        let saved = Saved { authority, state, term: status.term, index: status.applied };
        let passphrase = request.into_inner().passphrase;
        let sealed = tokio::task::spawn_blocking(move || backup::seal(&saved, &passphrase)).await;
        let file = sealed.map_err(|error| Status::internal(error.to_string()))?;
        let file = file.map_err(|error| Status::invalid_argument(format!("passphrase: {error}")))?;
        let (sender, pieces) = mpsc::channel(2);
        tokio::spawn(async move {
            for piece in file.chunks(PIECE) {
                if sender.send(Ok(v1::BackupPiece { data: piece.to_vec() })).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(pieces))))
    }
}

/// The controllers, each with its wanted and its actual standing in the Raft group.
fn list(context: &Context) -> Vec<v1::Controller> {
    let state = context.store.state();
    let group = context.store.group();
    let status = context.store.status();
    let of = |number: u64, wanted: Option<&Controller>| {
        let member = group.members.iter().find(|member| member.id == number);
        let now = match member {
            Some(_) if status.leader == Some(number) => "leader",
            Some(_) if wanted.is_none() => "leaving",
            Some(Member { voter: true, .. }) => "voter",
            Some(_) if wanted.is_some_and(|wanted| wanted.standing == Standing::Learner) => "learner",
            _ => "joining",
        };
        let matched = member.map_or(0, |member| member.matched);
        v1::Controller {
            number,
            name: wanted.map(|wanted| wanted.name.clone()).unwrap_or_default(),
            address: wanted.map(|wanted| wanted.address.clone()).unwrap_or_default(),
            standing: wanted.map_or("", |wanted| word(wanted.standing)).to_owned(),
            status: now.to_owned(),
            reachable: match status.leading {
                true => Some(member.is_some_and(|member| member.active)),
                false => (status.leader == Some(number) || status.id == number).then_some(true),
            },
            behind: status.leading.then(|| group.last_index.saturating_sub(matched)),
            joined_at_ms: wanted.map_or(0, |wanted| wanted.joined_at.0),
            version: wanted.map(|wanted| wanted.release.version.clone()).unwrap_or_default(),
        }
    };
    let leaving = group.members.iter().filter(|member| state.controller(member.id).is_none());
    let known = state.controllers().map(|controller| of(controller.number, Some(controller)));
    known.chain(leaving.map(|member| of(member.id, None))).collect()
}

fn word(standing: Standing) -> &'static str {
    match standing {
        Standing::Voter => "voter",
        Standing::Learner => "learner",
    }
}

/// A controller by its number, or by a name that only one has.
fn find<'a>(state: &'a State, name: &str) -> Result<&'a Controller, ApiError> {
    let by_number = name.parse().ok().and_then(|number| state.controller(number));
    let by_name = || {
        let mut named = state.controllers().filter(|controller| controller.name == name);
        named.next().filter(|_| named.next().is_none())
    };
    by_number.or_else(by_name).map(AsRef::as_ref).ok_or_else(|| ApiError::unknown(state, "controller", name))
}

/// Refuses what would cost the cluster its majority.
pub(super) fn spare(context: &Context, number: u64) -> Result<(), Status> {
    let members = context.store.group().members;
    let votes = members.iter().any(|member| member.id == number && member.voter);
    if !votes || is_safe_without(&members, number) {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "without controller {number} the cluster would lose its quorum: first bring back the \
         unreachable controllers, remove those that are lost, or add new ones"
    )))
}
