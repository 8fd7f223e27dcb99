//! What a guard consists of, and the questions that it asks about its user.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use bytes::Bytes;
use controller_api::error::ApiError;
use controller_api::{access, find};
use controller_core::access::{Action, Kind, Object, may};
use controller_core::{State, User};
use proto::rpc::Payload;
use proto::rules::{Role, Rpc};
use tonic::Status;

use super::scrub;

pub(super) type Checked = Result<(), ApiError>;

type Step<T> = Box<dyn Fn(&Scope<'_>, Bytes) -> Result<T, Status> + Send + Sync>;
/// Replaces the container that a request names. Returns the one that it had, and the new request.
type ContainerField =
    Box<dyn Fn(Bytes, String) -> Result<(Option<String>, Box<dyn Payload>), Status> + Send + Sync>;

/// How one call is kept to a user's objects. The default is for a call that is about nobody's.
#[derive(Default)]
pub(super) struct Guard {
    pub(super) request: Option<Step<Box<dyn Payload>>>,
    pub(super) container: Option<(Action, ContainerField)>,
    /// `None` from it drops the message.
    pub(super) response: Option<Step<Option<Box<dyn Payload>>>>,
    pub(super) hides_values: bool,
}

fn decode<T: Payload>(bytes: Bytes) -> Result<T, Status> {
    T::read(bytes).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// A guard that checks the first message of a request, and may complete it.
pub(super) fn check<T: Payload>(check: fn(&Scope<'_>, &mut T) -> Checked) -> Guard {
    let step: Step<Box<dyn Payload>> = Box::new(move |scope, bytes| {
        let mut request = decode(bytes)?;
        check(scope, &mut request)?;
        Ok(Box::new(request))
    });
    Guard { request: Some(step), ..Guard::default() }
}

/// A guard that has the node look up the container in this field of a request, and checks its owner.
pub(super) fn container<T: Payload>(action: Action, field: fn(&mut T) -> Option<&mut String>) -> Guard {
    let replace: ContainerField = Box::new(move |bytes, new| {
        let mut request = decode(bytes)?;
        Ok((field(&mut request).map(|name| std::mem::replace(name, new)), Box::new(request)))
    });
    Guard { container: Some((action, replace)), ..Guard::default() }
}

/// A guard that only filters responses.
pub(super) fn filter<T: Payload>(filter: fn(&Scope<'_>, &mut T)) -> Guard {
    Guard::default().filter(filter)
}

/// A guard that passes only some messages of a stream.
pub(super) fn retain<T: Payload>(is_kept: fn(&Scope<'_>, &T) -> bool) -> Guard {
    let step: Step<Option<Box<dyn Payload>>> = Box::new(move |scope, bytes| {
        Ok(is_kept(scope, &decode(bytes.clone())?).then(|| Box::new(bytes) as _))
    });
    Guard { response: Some(step), ..Guard::default() }
}

impl Guard {
    /// Removes from each response what the user may not see.
    pub(super) fn filter<T: Payload>(self, filter: fn(&Scope<'_>, &mut T)) -> Self {
        let step: Step<Option<Box<dyn Payload>>> = Box::new(move |scope, bytes| {
            let mut response = decode(bytes)?;
            filter(scope, &mut response);
            Ok(Some(Box::new(response)))
        });
        Self { response: Some(step), ..self }
    }

    /// Applies it also to viewers and to users with a list of services, who see all objects but not all values.
    pub(super) fn hiding_values(self) -> Self {
        Self { hides_values: true, ..self }
    }
}

/// One user's view of the cluster, during one message.
pub(super) struct Scope<'a> {
    pub(super) state: &'a State,
    pub(super) user: &'a User,
    /// The one that the request names.
    pub(super) container: Option<&'a proto::v1::Container>,
    /// What the call does to the objects that it names, by the role that it declares.
    action: Action,
    request: &'a Bytes,
    foreign_names: OnceLock<BTreeSet<&'a str>>,
}

impl<'a> Scope<'a> {
    pub(super) fn new(state: &'a State, user: &'a User, rpc: &Rpc, request: &'a Bytes) -> Self {
        let action = match rpc.role {
            Some(Role::Viewer) => Action::Read,
            Some(Role::Operator) => Action::Change,
            _ => Action::Restore,
        };
        Self { state, user, container: None, action, request, foreign_names: OnceLock::new() }
    }

    /// The request, for the filter of a guard that has checked it.
    pub(super) fn request<T: Payload + Default>(&self) -> T {
        T::read(self.request.clone()).unwrap_or_default()
    }

    /// Refuses the call for this object.
    pub(super) fn object(&self, object: &Object<'_>) -> Checked {
        access::require(self.user, self.action, object)
    }

    pub(super) fn stack(&self, name: &str) -> Checked {
        self.object(&Object::stack(name))
    }

    /// Names of volumes become parts of paths, where `shop_a/../b` would be another's.
    pub(super) fn volume(&self, name: &str) -> Checked {
        self.refuse_if(name.contains('/'), "name a volume by a path")?;
        self.object(&Object::named(self.state, Kind::Volume, name))
    }

    pub(super) fn service(&self, name: &str) -> Checked {
        self.object(&self.find_service(name)?)
    }

    /// By name or ID, as handlers find it; also a removed one that still has tasks.
    pub(super) fn find_service(&self, name: &str) -> Result<Object<'a>, ApiError> {
        let state = self.state;
        let removed = || Some(Object::task(state, state.tasks_of_service(&name.parse().ok()?).next()?));
        find::service(state, name)
            .map(|service| Object::service(&service.spec))
            .or_else(|error| removed().ok_or(error))
    }

    /// The service of the task with this ID.
    pub(super) fn find_task(&self, id: &str) -> Option<Object<'a>> {
        Some(Object::task(self.state, self.state.task(&id.parse().ok()?)?))
    }

    pub(super) fn may(&self, action: Action, kind: Kind, name: &str) -> bool {
        may(self.user, action, &Object::named(self.state, kind, name))
    }

    pub(super) fn sees(&self, kind: Kind, name: &str) -> bool {
        self.may(Action::Read, kind, name)
    }

    /// Whether the user sees what belongs to no stack.
    pub(super) fn sees_cluster(&self) -> bool {
        self.sees(Kind::Stack, "")
    }

    pub(super) fn retain_services(&self, names: &mut Vec<String>) {
        names.retain(|name| self.sees(Kind::Service, name));
    }

    /// Refuses a part of a call that only users of the whole cluster may ask for.
    pub(super) fn refuse_if(&self, is_asked: bool, what: &str) -> Checked {
        match is_asked {
            true => Err(ApiError::Denied(format!(
                "user {} has only some stacks, and may not {what}",
                self.user.name
            ))),
            false => Ok(()),
        }
    }

    /// Hides the names of others' objects in messages.
    pub(super) fn scrub<'t>(&self, texts: impl IntoIterator<Item = &'t mut String>) {
        for text in texts.into_iter().filter(|text| !text.is_empty() && !self.sees_cluster()) {
            let names = self.foreign_names.get_or_init(|| scrub::foreign_names(self.state, self.user));
            *text = scrub::hide(text, names, self.request);
        }
    }
}
