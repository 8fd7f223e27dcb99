//! `ctl user can`: the verdict that a user's call would get, with its reasons.

use controller_api::error::ApiError;
use controller_api::{access, convert, host_access};
use controller_core::access::{Action, Kind, Object, decide};
use controller_core::{State, UserRole};
use proto::v1;

pub(super) fn explain(
    state: &State,
    request: &v1::CheckUserRequest,
) -> Result<v1::CheckUserResponse, ApiError> {
    let user =
        state.user_by_name(&request.user).ok_or_else(|| ApiError::unknown(state, "user", &request.user))?;
    let action =
        Action::ALL.into_iter().chain([("", Action::Change)]).find(|(name, _)| *name == request.action);
    let (_, action) =
        action.ok_or(ApiError::Protocol("action: must be read, logs, env, use, change, exec or restore"))?;
    let kind = if request.kind.is_empty() { Some(Kind::Service) } else { Kind::parse(&request.kind) };
    let kind = kind.ok_or(ApiError::Protocol(
        "kind: must be stack, service, network, secret, config, volume or image",
    ))?;
    let object = Object::named(state, kind, &request.service);

    let verdict = decide(user, action, &object);
    let mut reasons = Vec::from_iter((!verdict.is_allowed()).then(|| verdict.reason(user, &object)));
    let is_meant =
        |service: &Object<'_>| *service == object || kind == Kind::Stack && service.stack == object.stack;
    for spec in state
        .services()
        .map(|service| &service.spec)
        .filter(|spec| verdict.is_allowed() && is_meant(&Object::service(spec)))
    {
        let wire = convert::spec_to_wire(spec);
        if action == Action::Change {
            reasons.extend(
                host_access::missing_constraint(&wire, user)
                    .map(|constraint| format!("it lacks the constraint {constraint}")),
            );
            let missing = access::missing_rules(state, user, spec, None);
            reasons.extend(
                missing.iter().map(|rule| format!("its containers use {rule}, which is not allowed")),
            );
        } else if action == Action::Exec
            && user.role < UserRole::Admin
            && !user.has_rule("exec")
            && container_spec::reach::leads_to_the_host(&spec.options.isolation, &spec.options.mounts)
        {
            reasons.push(format!(
                "the containers of {} have access to their host, which takes the rule exec",
                spec.name
            ));
        }
    }
    reasons.dedup();
    let allowed_by = if reasons.is_empty() { verdict.reason(user, &object) } else { String::new() };
    Ok(v1::CheckUserResponse { reasons, allowed_by })
}
