//! The Steer service: what people ask of services and nodes beyond making and changing them. Each call is one command,
//! or a question that the core answers from the State.

use controller_api::error::ApiError;
use controller_api::find;
use controller_api::{access, convert, redact};
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_base::telemetry::current_traceparent;
use controller_consensus::store::ProposeError;
use controller_core::access::{Action, Object};
use controller_core::forecast::{Forecast, Move, forecast};
use controller_core::{Availability, Command, ServiceId, State, TaskId, explain, schedule};
use proto::v1::plan_service_request::Change;
use proto::v1::steer_server::Steer;
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

use crate::Context;

#[tonic::async_trait]
impl Steer for Context {
    async fn list_revisions(
        &self,
        request: Request<v1::ListRevisionsRequest>,
    ) -> Reply<v1::ListRevisionsResponse> {
        let state = self.store.state();
        let service = find::service(&state, &request.get_ref().service)?;
        let mut revisions = convert::revisions(service);
        if !Caller::of(request.extensions())?.may(&state, Action::ReadEnv, &Object::service(&service.spec)) {
            revisions.iter_mut().for_each(redact::revision);
        }
        Ok(Response::new(v1::ListRevisionsResponse { revisions }))
    }

    async fn roll_back_service(
        &self,
        request: Request<v1::RollBackServiceRequest>,
    ) -> Reply<v1::RollBackServiceResponse> {
        let caller = Caller::of(request.extensions())?;
        let store = &self.store;
        let state = store.state();
        let mut request = request.into_inner();
        let service = find::service(&state, &request.service)?;
        let mut warnings = Vec::new();
        let mut with_its_data = None;
        if request.restore_at_version != 0 {
            if let Some(previous) = &service.previous_spec {
                super::service::authorize(self, &state, &caller, &previous.spec, None).await?;
                controller_registry::trust::admit_rollback(
                    &self.registry,
                    &previous.spec,
                    previous.digest.as_deref(),
                )
                .await?;
            }
            // The specification that was checked: an older version is refused anyway, and a future one must be too.
            request.restore_at_version = request.restore_at_version.min(service.version);
        } else if let Some(revision) = service.rollback_target((request.to != 0).then_some(request.to)) {
            let mut spec = service.spec.clone();
            revision.restore(&mut spec);
            if !request.roll_back_volumes && state.stack_of(&spec.container).is_some() {
                warnings = controller_core::volume::plan::keep_data(&state, &service.spec, &mut spec);
            }
            super::service::authorize(self, &state, &caller, &spec, None).await?;
            controller_registry::trust::admit_rollback(
                &self.registry,
                &spec,
                revision.template.digest.as_deref(),
            )
            .await?;
            // The revision that was checked, also if another change comes first.
            request.to = revision.spec_version;
            with_its_data = (!warnings.is_empty()).then(|| Command::UpdateService {
                id: service.id,
                version: service.version,
                spec,
                source: controller_core::ImageSource {
                    digest: revision.template.digest.clone(),
                    login: None,
                },
                trace: current_traceparent(),
                at: clock(),
            });
        }
        let (name, command) = roll_back(&state, &request)?;
        store.propose_as(&caller, with_its_data.unwrap_or(command)).await.map_err(ApiError::from)?;
        let state = store.state();
        let service = Some(convert::service(&state, find::service(&state, &name)?, clock()));
        Ok(Response::new(v1::RollBackServiceResponse { service, warnings }))
    }

    async fn promote_service(
        &self,
        request: Request<v1::PromoteServiceRequest>,
    ) -> Reply<v1::PromoteServiceResponse> {
        let caller = Caller::of(request.extensions())?;
        let store = &self.store;
        let state = store.state();
        let service = find::service(&state, &request.get_ref().service)?;
        let id = service.id;
        let started_in = service.update.started_in;
        let command = Command::EndCanary { id, started_in, passed: true, reason: String::new(), at: clock() };
        store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        let state = store.state();
        let service = Some(convert::service(&state, find::service(&state, id.as_str())?, clock()));
        Ok(Response::new(v1::PromoteServiceResponse { service }))
    }

    async fn rebalance_service(
        &self,
        request: Request<v1::RebalanceServiceRequest>,
    ) -> Reply<v1::RebalanceServiceResponse> {
        let caller = Caller::of(request.extensions())?;
        let store = &self.store;
        let name = request.into_inner().service;
        let (id, tasks) = misplaced(store.state(), &name).await?;
        let moves = u32::try_from(tasks.len()).unwrap_or(u32::MAX);
        if moves > 0 {
            let command = Command::MoveTasks { service: id, tasks, at: clock() };
            store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        }
        let state = store.state();
        let service = Some(convert::service(&state, find::service(&state, id.as_str())?, clock()));
        Ok(Response::new(v1::RebalanceServiceResponse { service, moves }))
    }

    async fn plan_service(&self, request: Request<v1::PlanServiceRequest>) -> Reply<v1::PlanServiceResponse> {
        let state = self.store.state();
        let caller = Caller::of(request.extensions())?;
        let command = planned(self, &state, &caller, request.into_inner()).await?;
        // Of a large service this takes a while.
        let worked_out = tokio::task::spawn_blocking(move || {
            let foreseen = forecast(&state, &command, clock()).map_err(ProposeError::Refused)?;
            Ok::<_, ApiError>(planned_moves(&state, foreseen))
        });
        let answer = worked_out.await.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(answer?))
    }

    async fn explain_service(
        &self,
        request: Request<v1::ExplainServiceRequest>,
    ) -> Reply<v1::ExplainServiceResponse> {
        let state = self.store.state();
        let name = request.into_inner().service;
        let service = find::service(&state, &name)?;
        let told = explain::explain(&state, &service.id, clock())
            .ok_or_else(|| ApiError::not_found("service", &name))?;
        let slot = |note: explain::SlotNote| v1::SlotNote { slot: note.slot, text: note.text };
        let node = |verdict: explain::NodeVerdict| v1::NodeVerdict {
            node: verdict.name,
            tasks: verdict.tasks,
            refusal: verdict.refusal.unwrap_or_default(),
            turn: verdict.turn,
        };
        Ok(Response::new(v1::ExplainServiceResponse {
            wanted: told.wanted,
            running: told.running,
            slots: told.slots.into_iter().map(slot).collect(),
            nodes: told.nodes.into_iter().map(node).collect(),
            volumes: told.volumes,
            scaling: self.steering.explain(service),
        }))
    }

    async fn update_node(&self, request: Request<v1::UpdateNodeRequest>) -> Reply<v1::UpdateNodeResponse> {
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let store = &self.store;
        let id = find::node(&store.state(), &request.node)?.id;
        if !request.remove_labels.is_empty() || !request.set_labels.is_empty() {
            access::check_node_labels(&store.state(), &caller)?;
        }
        let availability = request.availability.map(convert::availability).transpose();
        let removed = request.remove_labels.into_iter().map(|name| (name, None));
        let set = request.set_labels.into_iter().map(|(name, value)| (name, Some(value)));
        let availability = availability.map_err(ApiError::from)?;
        let labels = removed.chain(set).collect();
        let command = Command::UpdateNode { id, availability, labels, at: clock() };
        store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        let state = store.state();
        let node = Some(convert::node(&state, find::node(&state, id.as_str())?));
        Ok(Response::new(v1::UpdateNodeResponse { node }))
    }

    async fn remove_node(&self, request: Request<v1::RemoveNodeRequest>) -> Reply<v1::RemoveNodeResponse> {
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let state = self.store.state();
        let node = find::node(&state, &request.node)?;
        state
            .check_node_removal(node, request.force)
            .map_err(|why| ApiError::from(ProposeError::Refused(why)))?;
        let command = Command::RemoveNode { id: node.id, force: request.force, at: clock() };
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::RemoveNodeResponse {}))
    }

    async fn set_lost_after(
        &self,
        request: Request<v1::SetLostAfterRequest>,
    ) -> Reply<v1::SetLostAfterResponse> {
        let caller = Caller::of(request.extensions())?;
        let command = Command::SetLostAfter { seconds: request.into_inner().seconds };
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::SetLostAfterResponse {}))
    }

    async fn set_strict_defaults(
        &self,
        request: Request<v1::SetStrictDefaultsRequest>,
    ) -> Reply<v1::SetStrictDefaultsResponse> {
        let caller = Caller::of(request.extensions())?;
        let command = Command::SetStrictDefaults { strict: request.into_inner().strict };
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::SetStrictDefaultsResponse {}))
    }

    async fn set_underlay(&self, request: Request<v1::SetUnderlayRequest>) -> Reply<v1::SetUnderlayResponse> {
        let caller = Caller::of(request.extensions())?;
        let change = convert::underlay::change(request.get_ref()).map_err(ApiError::from)?;
        self.store.propose_as(&caller, Command::ChangeUnderlay(change)).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::SetUnderlayResponse {}))
    }

    async fn set_certificate_expiry(
        &self,
        request: Request<v1::SetCertificateExpiryRequest>,
    ) -> Reply<v1::SetCertificateExpiryResponse> {
        let caller = Caller::of(request.extensions())?;
        let command = Command::SetAbsence { hours: request.into_inner().hours };
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::SetCertificateExpiryResponse {}))
    }
}

/// The id of the service that is meant, and what returns it.
fn roll_back(state: &State, request: &v1::RollBackServiceRequest) -> Result<(String, Command), ApiError> {
    let id = find::service(state, &request.service)?.id;
    let to = (request.to != 0).then_some(request.to);
    let trace = current_traceparent();
    let command = match request.restore_at_version {
        0 => Command::RollBackService { id, to, trace, at: clock() },
        version => Command::RestoreService { id, version, trace, at: clock() },
    };
    Ok((id.to_string(), command))
}

/// Which tasks of a service are to move so that it is spread again.
async fn misplaced(state: State, name: &str) -> Result<(ServiceId, Vec<TaskId>), Status> {
    let id = find::service(&state, name)?.id;
    // Of a large service this takes a while.
    let found = tokio::task::spawn_blocking(move || {
        state.service(&id).map(|service| schedule::misplaced(&state, service, clock())).unwrap_or_default()
    });
    Ok((id, found.await.map_err(|error| Status::internal(error.to_string()))?))
}

/// The command that a change would be. Images are not looked up for it: they change nothing of the moves.
async fn planned(
    context: &Context,
    state: &State,
    caller: &Caller,
    request: v1::PlanServiceRequest,
) -> Result<Command, Status> {
    let source = controller_core::ImageSource::default();
    let trace = None;
    let at = clock();
    Ok(match request.change {
        Some(Change::Create(create)) => {
            let spec = convert::service_spec(state, create.spec, None).map_err(ApiError::from)?;
            Command::CreateService { id: context.ids.service(), spec, source, trace, at }
        }
        Some(Change::Update(mut update)) => {
            let service = find::service(state, &update.service)?;
            let wanted = update.spec.as_mut().and_then(|spec| spec.container.as_mut());
            if let Some(wanted) =
                wanted.filter(|_| !caller.may(state, Action::ReadEnv, &Object::service(&service.spec)))
            {
                redact::planned(wanted, &service.spec.container);
            }
            let id = service.id;
            let version = service.version;
            let spec =
                convert::service_spec(state, update.spec, Some(&service.spec)).map_err(ApiError::from)?;
            Command::UpdateService { id, version, spec, source, trace, at }
        }
        Some(Change::RollBack(request)) => roll_back(state, &request)?.1,
        Some(Change::Drain(node)) => {
            let id = find::node(state, &node)?.id;
            let labels = std::collections::BTreeMap::new();
            Command::UpdateNode { id, availability: Some(Availability::Drain), labels, at }
        }
        Some(Change::Rebalance(name)) => {
            let (service, tasks) = misplaced(state.clone(), &name).await?;
            Command::MoveTasks { service, tasks, at }
        }
        None => return Err(ApiError::Protocol("change: must be given").into()),
    })
}

fn planned_moves(state: &State, forecast: Forecast) -> v1::PlanServiceResponse {
    let planned = |one: Move| {
        let node = one.task.node.and_then(|id| state.node(&id)).map(|node| node.name.clone());
        v1::PlannedMove {
            service: one.task.spec.service_name.clone(),
            slot: one.task.slot,
            reason: if node.is_none() { one.task.message.clone() } else { String::new() },
            node: node.unwrap_or_default(),
            starts: one.starts,
            image: one.task.spec.container.image.clone(),
            wave: one.wave,
        }
    };
    v1::PlanServiceResponse {
        moves: forecast.moves.into_iter().map(planned).collect(),
        is_cut: forecast.is_cut,
    }
}
