//! What a request for logs means in the current State, and how much of it the caller may read.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller_api::error::ApiError;
use controller_api::{access, find, redact};
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::access::{Action, Kind, Object};
use controller_core::{NodeId, ServiceId, SpecError, State, Task, TaskState, User};
use proto::v1;
use tonic::Status;

use super::stack_revision::RevisionFilter;

/// The most bytes in a pattern.
const MAX_GREP_BYTES: usize = 1024;
/// The longest tail of a search: agents keep the time of each line in memory.
const MAX_GREP_TAIL: u32 = 1_000_000;

/// See the module.
pub(super) struct Query {
    /// As nodes get it: with the service's name and `since_ns`, and without a stack's revision.
    pub(super) request: v1::ServiceLogsRequest,
    /// The error if no node knows the name either. `None` if the service or stack exists.
    pub(super) not_found: Option<Status>,
    /// The services that matched when the call began. Without any, nodes match by name.
    services: Vec<ServiceId>,
    /// When the stack began. Its removed services count from then on; older ones belonged to an earlier stack.
    pub(super) stack_since_ms: u64,
    stack_revision: Option<RevisionFilter>,
    user: Option<User>,
    sees_env: bool,
}

impl Query {
    pub(super) fn new(
        state: &State,
        caller: &Caller,
        mut request: v1::ServiceLogsRequest,
    ) -> Result<Self, ApiError> {
        check(&request)?;
        request.since_ns.get_or_insert(request.since_ms.saturating_mul(1_000_000));
        let mut query = Self {
            request,
            not_found: None,
            services: Vec::new(),
            stack_since_ms: 0,
            stack_revision: None,
            user: caller.user(state).cloned(),
            sees_env: false,
        };
        if query.request.stack.is_empty() {
            query.find_service(state)?;
        } else {
            query.find_stack(state)?;
        }
        query.sees_env = match query.request.stack.as_str() {
            "" => caller.may(
                state,
                Action::ReadEnv,
                &Object::named(state, Kind::Service, &query.request.service),
            ),
            stack => {
                caller.may(state, Action::ReadEnv, &Object::stack(stack))
                    || state
                        .services_of_stack(stack)
                        .any(|service| caller.may(state, Action::ReadEnv, &Object::service(&service.spec)))
            }
        };
        query.request.follow = query.not_found.is_none() && query.goes_on(state);
        Ok(query)
    }

    fn find_service(&mut self, state: &State) -> Result<(), ApiError> {
        let id = match find::service_id(state, &self.request.service) {
            Ok(id) => id,
            Err(error) if self.request.service.is_empty() => return Err(error),
            Err(error) => {
                self.not_found = Some(error.into());
                return Ok(());
            }
        };
        let of_task = || state.tasks_of_service(&id).next().map(|task| &task.spec);
        let template = state.service(&id).map(|service| &service.template).or_else(of_task);
        let name = template.map(|template| template.service_name.clone()).unwrap_or_default();
        if let Some(user) = &self.user {
            access::require(user, Action::ReadLogs, &Object::named(state, Kind::Service, &name))?;
        }
        if name != self.request.service || !self.ends_before(state, &id) {
            self.services.push(id);
        }
        self.request.service = name;
        Ok(())
    }

    fn find_stack(&mut self, state: &State) -> Result<(), ApiError> {
        let name = &self.request.stack;
        let services: Vec<_> = state.services_of_stack(name).collect();
        if services.is_empty() && state.stack(name).is_none() {
            self.not_found = Some(ApiError::unknown(state, "stack", name).into());
        }
        if let Some(user) = self.user.as_ref().filter(|_| !services.is_empty())
            && !services.iter().any(|service| user.has_service(&service.spec.name))
        {
            access::require(user, Action::ReadLogs, &Object::stack(name))?;
        }
        let first_deploy = state.stack(name).and_then(|stack| Some(stack.revisions.first()?.started_at.0));
        let since_ms =
            services.iter().map(|service| service.created_at.0).chain(first_deploy).min().unwrap_or(0);
        if self.request.until_ns.is_none_or(|ns| ns / 1_000_000 >= since_ms) {
            self.stack_since_ms = since_ms;
            self.services = services.iter().map(|service| service.id).collect();
        }
        if self.request.revision != 0 {
            self.stack_revision = Some(RevisionFilter::new(state, name, self.request.revision)?);
            self.request.revision = 0;
        }
        Ok(())
    }

    /// Whether the range of time ends before a service was created. Its name then means those that had it earlier.
    fn ends_before(&self, state: &State, id: &ServiceId) -> bool {
        let both = self.request.until_ns.zip(state.service(id));
        both.is_some_and(|(until_ns, service)| until_ns / 1_000_000 < service.created_at.0)
    }

    /// With those that a stack has got since the call began.
    pub(super) fn services(&self, state: &State) -> BTreeSet<ServiceId> {
        let mut services: BTreeSet<_> = self.services.iter().copied().collect();
        if self.request.follow && !self.request.stack.is_empty() {
            services.extend(state.services_of_stack(&self.request.stack).map(|service| service.id));
        }
        services
    }

    pub(super) fn allowed_services(&self) -> Vec<String> {
        self.user.as_ref().map(|user| user.services.clone()).unwrap_or_default()
    }

    /// The nodes to ask.
    pub(super) fn nodes<'s>(&self, state: &'s State) -> impl Iterator<Item = NodeId> + use<'s> {
        let only = self.request.task.parse().ok().and_then(|id| state.task(&id)?.node);
        state.nodes().map(|node| node.id).filter(move |id| only.is_none_or(|only| only == *id))
    }

    /// The wanted tasks that the State knows to have had a container on a node.
    pub(super) fn tasks_on(&self, state: &State, node: &NodeId) -> Vec<Arc<Task>> {
        let services = self.services(state);
        let is_wanted = |task: &&Arc<Task>| {
            services.contains(&task.service)
                && task.state >= TaskState::Starting
                && task.state != TaskState::Rejected
                && ["", task.id.as_str()].contains(&self.request.task.as_str())
                && self.covers(&task.spec.service_name, task.spec_version)
        };
        state.tasks_on_node(node).filter(is_wanted).cloned().collect()
    }

    fn covers(&self, service: &str, revision: u64) -> bool {
        [0, revision].contains(&self.request.revision)
            && self.user.as_ref().is_none_or(|user| user.has_service(service))
    }

    /// A node's line as the caller gets it, if at all.
    pub(super) fn admit(&self, mut entry: v1::ServiceLogsResponse) -> Option<v1::ServiceLogsResponse> {
        let line = entry.line.as_mut()?;
        if !self.sees_env {
            redact::log_line(line);
        }
        let time_ms = line.time_ns / 1_000_000;
        let is_of_revision = self
            .stack_revision
            .as_ref()
            .is_none_or(|filter| filter.covers(&entry.service_name, entry.revision, time_ms));
        (is_of_revision && self.covers(&entry.service_name, entry.revision)).then_some(entry)
    }

    /// Whether lines are wanted that may still be written.
    pub(super) fn goes_on(&self, state: &State) -> bool {
        let exists = || {
            state.stack(&self.request.stack).is_some()
                || self.services(state).iter().any(|id| state.service_touched(id).is_some())
        };
        self.request.follow && self.request.until_ns.is_none_or(|ns| ns / 1_000_000 >= clock().0) && exists()
    }
}

fn check(request: &v1::ServiceLogsRequest) -> Result<(), SpecError> {
    let refuse = |field: &str, rule: String| Err(SpecError { field: field.to_owned(), rule });
    if !request.service.is_empty() && !request.stack.is_empty() {
        return refuse("stack", "name either a service or a stack".to_owned());
    }
    if request.grep.len() > MAX_GREP_BYTES {
        return refuse("grep", format!("must be at most {MAX_GREP_BYTES} bytes"));
    }
    if !request.grep.is_empty() && request.tail.is_some_and(|lines| lines > MAX_GREP_TAIL) {
        return refuse(
            "tail",
            format!("must be at most {MAX_GREP_TAIL} in a search; leave it out for all lines"),
        );
    }
    regex::bytes::Regex::new(&request.grep).map(drop).or_else(|error| {
        // The last line has the reason; those before it repeat the pattern.
        let text = error.to_string();
        let why = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
        refuse("grep", format!("{:?} is not a valid regular expression: {why}", request.grep))
    })
}
