//! The guards of calls about stacks and their services, networks, secrets and configs. What a service's specification
//! names, its handler checks with `controller_api::access`.

use std::collections::HashMap;

use container_spec::task::{ONE_OFF_LABEL, OWNER_LABEL};
use controller_api::access::{require, require_rules};
use controller_api::error::ApiError;
use controller_api::{convert, find, redact};
use controller_core::access::{Action, Kind, Object, may, rule};
use controller_core::spec::network::INGRESS_OPTION;
use controller_core::{INGRESS, STACK_LABEL};
use proto::v1;
use proto::v1::plan_service_request::Change;

use super::guard::{Checked, Guard, Scope, check, filter};

pub(super) fn guard(call: &str) -> Option<Guard> {
    of_services(call)
        .or_else(|| of_stacks(call))
        .or_else(|| of_start_checks(call))
        .or_else(|| of_networks_and_files(call))
}

fn of_services(call: &str) -> Option<Guard> {
    Some(match call {
        "Control/CreateService" => check(create_service)
            .filter::<v1::CreateServiceResponse>(|scope, it| scope.scrub(&mut it.warnings)),
        "Control/UpdateService" => check(update_service)
            .filter::<v1::UpdateServiceResponse>(|scope, it| scope.scrub(&mut it.warnings)),
        "Control/RemoveService" => check::<v1::RemoveServiceRequest>(|scope, it| scope.service(&it.service)),
        "Control/GetService" => check::<v1::GetServiceRequest>(|scope, it| scope.service(&it.service))
            .filter::<v1::GetServiceResponse>(|scope, it| {
                it.service.iter_mut().for_each(|it| service(scope, it));
            })
            .hiding_values(),
        "Control/ListServices" => filter::<v1::ListServicesResponse>(|scope, it| {
            it.services.retain(|service| scope.service(&service.id).is_ok());
            it.services.iter_mut().for_each(|it| service(scope, it));
        })
        .hiding_values(),
        "Control/WatchService" => check::<v1::WatchServiceRequest>(|scope, it| scope.service(&it.service))
            .filter::<v1::WatchServiceResponse>(|scope, it| {
                it.service.iter_mut().for_each(|it| service(scope, it));
                it.tasks.iter_mut().for_each(|it| task(scope, it));
            })
            .hiding_values(),
        "Control/ListTasks" => check::<v1::ListTasksRequest>(|scope, it| {
            scope
                .find_task(&it.id)
                .or(scope.find_service(&it.service).ok())
                .map_or(Ok(()), |object| scope.object(&object))
        })
        .filter::<v1::ListTasksResponse>(|scope, it| {
            it.tasks.retain(|task| scope.service(&task.service_id).is_ok());
            it.tasks.iter_mut().for_each(|it| task(scope, it));
        })
        .hiding_values(),
        "Control/ServiceLogs" => check(logs),
        "Steer/ListRevisions" => check::<v1::ListRevisionsRequest>(|scope, it| scope.service(&it.service)),
        "Steer/RollBackService" => {
            check::<v1::RollBackServiceRequest>(|scope, it| scope.service(&it.service))
        }
        "Steer/PromoteService" => check::<v1::PromoteServiceRequest>(|scope, it| scope.service(&it.service)),
        "Steer/RebalanceService" => {
            check::<v1::RebalanceServiceRequest>(|scope, it| scope.service(&it.service))
        }
        "Steer/PlanService" => check(plan_service).filter::<v1::PlanServiceResponse>(|scope, it| {
            it.moves.retain(|planned| scope.sees(Kind::Service, &planned.service));
            scope.scrub(it.moves.iter_mut().map(|planned| &mut planned.reason));
        }),
        "Steer/ExplainService" => check::<v1::ExplainServiceRequest>(|scope, it| scope.service(&it.service))
            .filter::<v1::ExplainServiceResponse>(|scope, it| {
                let refusals = it.nodes.iter_mut().map(|node| &mut node.refusal);
                let service = scope.request::<v1::ExplainServiceRequest>().service;
                messages(
                    scope,
                    scope.find_service(&service).map_or("", |it| it.name),
                    it.slots.iter_mut().map(|slot| &mut slot.text).chain(refusals).chain(&mut it.volumes),
                );
            })
            .hiding_values(),
        // Paths say as much as a log does.
        "Requests/ListRequests" => check::<v1::ListRequestsRequest>(|scope, it| {
            require(scope.user, Action::ReadLogs, &scope.find_service(&it.service)?)
        })
        .hiding_values(),
        "Routes/ListRoutes" => filter(routes).hiding_values(),
        _ => return None,
    })
}

fn of_stacks(call: &str) -> Option<Guard> {
    Some(match call {
        "Stacks/PlanStack" => {
            check::<v1::PlanStackRequest>(|scope, it| change_stack(scope, it.change.get_or_insert_default()))
                .filter::<v1::PlanStackResponse>(|scope, it| {
                scope.scrub(it.warnings.iter_mut().chain(&mut it.volumes));
            })
        }
        "Stacks/ChangeStack" => check::<v1::ChangeStackRequest>(|scope, it| {
            change_stack(scope, it.change.get_or_insert_default())
        })
        .filter::<v1::ChangeStackResponse>(|scope, it| {
            scope.scrub(it.warnings.iter_mut().chain(it.without_snapshot.values_mut()));
        }),
        "Stacks/CancelDeploy" => check::<v1::CancelDeployRequest>(|scope, it| scope.stack(&it.stack)),
        "Stacks/GetStack" => check::<v1::GetStackRequest>(|scope, it| scope.stack(&it.stack))
            .filter::<v1::GetStackResponse>(|scope, it| it.stack.iter_mut().for_each(|it| stack(scope, it)))
            .hiding_values(),
        "Stacks/WatchStack" => check::<v1::WatchStackRequest>(|scope, it| scope.stack(&it.stack))
            .filter::<v1::WatchStackResponse>(|scope, it| it.stack.iter_mut().for_each(|it| stack(scope, it)))
            .hiding_values(),
        "Stacks/ListStacks" => filter::<v1::ListStacksResponse>(|scope, it| {
            it.stacks.retain(|stack| scope.sees(Kind::Stack, &stack.name));
            it.stacks.iter_mut().for_each(|it| stack(scope, it));
        })
        .hiding_values(),
        "Variables/GetVariables" => check::<v1::GetVariablesRequest>(|scope, it| scope.stack(&it.stack)),
        "Variables/ChangeVariables" => {
            check::<v1::ChangeVariablesRequest>(|scope, it| scope.stack(&it.stack))
        }
        "Variables/PruneVariables" => check::<v1::PruneVariablesRequest>(|scope, it| scope.stack(&it.stack)),
        "Git/FollowBranch" => check::<v1::FollowBranchRequest>(|scope, it| scope.stack(&it.stack)),
        "Git/UnfollowBranch" => {
            check::<v1::UnfollowBranchRequest>(|scope, it| scope.stack(&it.stack)).hiding_values()
        }
        "Git/SyncStack" => check::<v1::SyncStackRequest>(|scope, it| scope.stack(&it.stack)).hiding_values(),
        "Git/GetRunOutput" => check::<v1::GetRunOutputRequest>(|scope, it| scope.stack(&it.stack)),
        "Git/ListFollowedStacks" => filter::<v1::ListFollowedStacksResponse>(|scope, it| {
            it.stacks.retain(|stack| scope.sees(Kind::Stack, &stack.name));
            for stack in &mut it.stacks {
                stack.runs.retain(|run| scope.sees(Kind::Stack, &run.stack));
                if !scope.may(Action::Change, Kind::Stack, &stack.name) {
                    stack.options = None;
                }
                messages(
                    scope,
                    &format!("{}_", stack.name),
                    stack.runs.iter_mut().map(|run| &mut run.message),
                );
            }
        })
        .hiding_values(),
        _ => return None,
    })
}

fn of_start_checks(call: &str) -> Option<Guard> {
    Some(match call {
        "StartChecks/BeginStartCheck" => {
            check::<v1::BeginStartCheckRequest>(|scope, it| scope.stack(&it.stack))
        }
        "StartChecks/CancelStartCheck" => {
            check::<v1::CancelStartCheckRequest>(|scope, it| scope.stack(&it.stack))
        }
        "StartChecks/ScheduleStartCheck" => {
            check::<v1::ScheduleStartCheckRequest>(|scope, it| scope.stack(&it.stack))
        }
        "StartChecks/ListStartChecks" => filter(start_checks).hiding_values(),
        _ => return None,
    })
}

fn start_checks(scope: &Scope<'_>, response: &mut v1::ListStartChecksResponse) {
    response.checks.retain(|check| scope.sees(Kind::Stack, &check.stack));

    for check in &mut response.checks {
        let any_service = format!("{}_", check.stack);
        messages(scope, &any_service, [&mut check.progress]);

        let Some(last) = &mut check.last else { continue };
        messages(scope, &any_service, [&mut last.error]);
        for service in &mut last.services {
            messages(scope, &service.name, [&mut service.detail]);
            if !scope.may(Action::ReadLogs, Kind::Service, &service.name) {
                service.logs.clear();
            }
        }
    }
}

fn of_networks_and_files(call: &str) -> Option<Guard> {
    Some(match call {
        "Control/CreateNetwork" => check::<v1::CreateNetworkRequest>(|scope, it| {
            let spec = it.spec.get_or_insert_default();
            claim(scope, Kind::Network, &spec.name, &mut spec.labels)?;
            network_settings(scope, spec)
        }),
        "Control/RemoveNetwork" => check::<v1::RemoveNetworkRequest>(|scope, it| {
            scope.object(&Object::network(find::network(scope.state, &it.network)?))
        }),
        "Control/GetNetwork" => check::<v1::GetNetworkRequest>(|scope, it| {
            let network = Object::network(find::network(scope.state, &it.network)?);
            if network.name == INGRESS { Ok(()) } else { scope.object(&network) }
        })
        .filter::<v1::GetNetworkResponse>(|scope, it| {
            it.network.iter_mut().for_each(|it| network(scope, it));
        }),
        "Control/ListNetworks" => filter::<v1::ListNetworksResponse>(|scope, it| {
            it.networks.retain(|it| {
                it.spec
                    .as_ref()
                    .is_some_and(|spec| spec.name == INGRESS || scope.sees(Kind::Network, &spec.name))
            });
            it.networks.iter_mut().for_each(|it| network(scope, it));
        }),
        "Secrets/CreateFile" => check::<v1::CreateFileRequest>(|scope, it| {
            claim(scope, convert::file_kind("kind", it.kind)?.into(), &it.name, &mut it.labels)
        }),
        "Secrets/UpdateFile" => check(update_file).filter::<v1::UpdateFileResponse>(|scope, it| {
            scope.retain_services(&mut it.updated);
            it.file.iter_mut().for_each(|file| scope.retain_services(&mut file.services));
        }),
        "Secrets/RemoveFile" => {
            check::<v1::RemoveFileRequest>(|scope, it| scope.object(&find_file(scope, it.kind, &it.name)?))
        }
        "Secrets/GetFile" => check::<v1::GetFileRequest>(|scope, it| {
            require(scope.user, Action::Read, &find_file(scope, it.kind, &it.name)?)
        })
        .filter::<v1::GetFileResponse>(|scope, it| {
            let file = it.file.get_or_insert_default();
            scope.retain_services(&mut file.services);
            it.value.take_if(|_| !scope.may(Action::Use, Kind::Config, &file.name));
        })
        .hiding_values(),
        "Secrets/ListFiles" => filter::<v1::ListFilesResponse>(|scope, it| {
            it.files.retain(|file| {
                find_file(scope, file.kind, &file.name).is_ok_and(|file| may(scope.user, Action::Read, &file))
            });
            it.files.iter_mut().for_each(|file| scope.retain_services(&mut file.services));
        }),
        _ => return None,
    })
}

/// A service that is created by hand joins the stack that its name begins with.
fn create_service(scope: &Scope<'_>, request: &mut v1::CreateServiceRequest) -> Checked {
    let spec = request.spec.get_or_insert_default();
    if let Some(origin) = spec.container.as_ref().and_then(|container| container.labels.get(ONE_OFF_LABEL)) {
        return scope.service(origin);
    }
    let stack = new_object(scope, Kind::Service, &spec.name)?;
    label_service(spec, stack);
    Ok(())
}

fn update_service(scope: &Scope<'_>, request: &mut v1::UpdateServiceRequest) -> Checked {
    let current = &find::service(scope.state, &request.service)?.spec;
    scope.object(&Object::service(current))?;
    if let Some(stack) = current.labels.get(STACK_LABEL) {
        label_service(request.spec.get_or_insert_default(), stack.clone());
    }
    Ok(())
}

/// Without a label of its own, a container would have that of its image.
fn label_service(spec: &mut v1::ServiceSpec, stack: String) {
    if !stack.is_empty() {
        let stack = spec.labels.entry(STACK_LABEL.to_owned()).or_insert(stack);
        spec.container
            .get_or_insert_default()
            .labels
            .entry(STACK_LABEL.to_owned())
            .or_insert_with(|| stack.clone());
    }
}

fn plan_service(scope: &Scope<'_>, request: &mut v1::PlanServiceRequest) -> Checked {
    match &mut request.change {
        Some(Change::Create(create)) => create_service(scope, create),
        Some(Change::Update(update)) => update_service(scope, update),
        Some(Change::RollBack(v1::RollBackServiceRequest { service, .. }) | Change::Rebalance(service)) => {
            scope.service(service)
        }
        Some(Change::Drain(_)) | None => Ok(()),
    }
}

/// Nodes keep the logs of removed services, by name.
fn logs(scope: &Scope<'_>, request: &mut v1::ServiceLogsRequest) -> Checked {
    let object = match request.stack.as_str() {
        "" => scope
            .find_service(&request.service)
            .unwrap_or_else(|_| Object::named(scope.state, Kind::Service, &request.service)),
        stack => Object::stack(stack),
    };
    require(scope.user, Action::ReadLogs, &object)
}

fn change_stack(scope: &Scope<'_>, change: &v1::StackChange) -> Checked {
    scope.stack(&change.stack)?;
    let Some(v1::stack_change::To::Deploy(spec)) = &change.to else { return Ok(()) };
    for service in spec.services.iter().flat_map(|service| &service.spec) {
        scope.object(&Object::named(scope.state, Kind::Service, &service.name))?;
    }
    let mut named: Vec<(Kind, &String)> =
        spec.networks.iter().map(|network| (Kind::Network, &network.name)).collect();
    for file in &spec.files {
        named.push((convert::file_kind("kind", file.kind)?.into(), &file.name));
    }
    let objects = named.into_iter().map(|(kind, name)| Object::named(scope.state, kind, name));
    let foreign = objects.filter(|object| !may(scope.user, Action::Use, object));
    require_rules(scope.user, &Object::stack(&change.stack), foreign.map(|object| object.rule()))?;
    spec.networks.iter().try_for_each(|network| network_settings(scope, network))
}

/// Nodes route a network's subnets, so one that is chosen by hand could take the traffic for any address.
fn network_settings(scope: &Scope<'_>, spec: &v1::NetworkSpec) -> Checked {
    scope.refuse_if(spec.options.contains_key(INGRESS_OPTION), "replace the ingress network")?;
    let new = spec.pools.iter().filter(|_| scope.state.network_by_name(&spec.name).is_none());
    let missing = new
        .map(|pool| format!("subnet={}", pool.subnet))
        .filter(|asked| rule::find(scope.user, asked).is_none());
    require_rules(scope.user, &Object::named(scope.state, Kind::Network, &spec.name), missing)
}

/// Checks the name of a new object, and returns the stack that it will belong to.
pub(super) fn new_object(scope: &Scope<'_>, kind: Kind, name: &str) -> Result<String, ApiError> {
    let object = Object::named(scope.state, kind, name);
    require(scope.user, Action::Change, &object).map_err(|refusal| {
        ApiError::Denied(format!("{refusal}; name it STACK_NAME, after one of your stacks"))
    })?;
    Ok(object.stack.to_owned())
}

/// Gives a new network, secret or config its owner.
fn claim(scope: &Scope<'_>, kind: Kind, name: &str, labels: &mut HashMap<String, String>) -> Checked {
    let stack = new_object(scope, kind, name)?;
    if !labels.contains_key(STACK_LABEL) {
        labels.entry(OWNER_LABEL.to_owned()).or_insert(stack);
    }
    owner_labels(scope, labels)
}

fn owner_labels(scope: &Scope<'_>, labels: &HashMap<String, String>) -> Checked {
    [STACK_LABEL, OWNER_LABEL]
        .into_iter()
        .filter_map(|key| labels.get(key))
        .try_for_each(|stack| scope.stack(stack))
}

fn update_file(scope: &Scope<'_>, request: &mut v1::UpdateFileRequest) -> Checked {
    scope.object(&find_file(scope, request.kind, &request.name)?)?;
    request.labels_remove.retain(|key| key != OWNER_LABEL);
    scope.refuse_if(
        request.labels_remove.iter().any(|key| key == STACK_LABEL),
        "take a secret or config out of its stack",
    )?;
    owner_labels(scope, &request.labels_add)
}

fn find_file<'a>(scope: &Scope<'a>, kind: i32, name: &str) -> Result<Object<'a>, ApiError> {
    Ok(Object::file(find::file(scope.state, convert::file_kind("kind", kind)?, name)?))
}

/// Messages about a service can quote its health check, whose output is as private as its logs.
pub(super) fn messages<'t>(
    scope: &Scope<'_>,
    service: &str,
    texts: impl IntoIterator<Item = &'t mut String>,
) {
    let sees_output = scope.may(Action::ReadLogs, Kind::Service, service);
    for text in texts {
        let output = ["unhealthy: ", "not healthy yet: "]
            .iter()
            .filter_map(|words| Some(text.find(words)? + words.len()))
            .min();
        if let Some(start) = output.filter(|_| !sees_output) {
            text.replace_range(start.., redact::HIDDEN);
        }
        scope.scrub([text]);
    }
}

fn service(scope: &Scope<'_>, service: &mut v1::Service) {
    let texts = service
        .update_status
        .iter_mut()
        .map(|it| &mut it.message)
        .chain(service.convergence.iter_mut().map(|it| &mut it.message));
    messages(scope, service.spec.as_ref().map_or("", |spec| &spec.name), texts);
}

fn task(scope: &Scope<'_>, task: &mut v1::Task) {
    messages(scope, &task.service_name, [&mut task.message, &mut task.error]);
}

fn stack(scope: &Scope<'_>, stack: &mut v1::Stack) {
    stack.services.iter_mut().for_each(|it| service(scope, it));
    let texts = stack.revisions.iter_mut().map(|revision| &mut revision.message).chain([&mut stack.progress]);
    messages(scope, &format!("{}_", stack.name), texts);
}

fn network(scope: &Scope<'_>, network: &mut v1::Network) {
    scope.retain_services(&mut network.services);
    network.endpoints.retain(|endpoint| {
        scope.sees(Kind::Service, endpoint.container_name.split('.').next().unwrap_or_default())
    });
}

fn routes(scope: &Scope<'_>, response: &mut v1::ListRoutesResponse) {
    response.routes.retain(|route| scope.sees(Kind::Service, &route.service));
    for status in
        response.routes.iter_mut().filter(|route| !scope.may(Action::ReadEnv, Kind::Service, &route.service))
    {
        status.route.iter_mut().for_each(redact::route);
    }
}
