//! Tasks: read only, because only the cluster makes and ends them.

use std::sync::Arc;

use controller_api::convert;
use controller_api::error::ApiError;
use controller_api::find::{self, service_id};
use controller_base::clock::clock;
use controller_core::Task;
use proto::v1;

use crate::Context;

/// Handles `Control/ListTasks`.
pub fn list(context: &Context, request: &v1::ListTasksRequest) -> Result<v1::ListTasksResponse, ApiError> {
    let state = context.store.state();
    if !request.id.is_empty() {
        let task = request.id.parse().ok().and_then(|id| state.task(&id));
        let task = task.ok_or_else(|| ApiError::not_found("task", &request.id))?;
        return Ok(answer(vec![convert::task(&state, task)]));
    }
    let of_service = match request.service.as_str() {
        "" => None,
        name => Some(service_id(&state, name)?),
    };
    let on_node = match request.node.as_str() {
        "" => None,
        name => Some(find::node(&state, name)?.id),
    };
    let here = |task: &&Arc<Task>| on_node.is_none_or(|node| task.node == Some(node));
    let render = |task: &Arc<Task>| convert::task(&state, task);
    let tasks = match (of_service, on_node) {
        (Some(service), _) => state.tasks_of_service(&service).filter(here).map(render).collect(),
        (None, Some(node)) => state.tasks_on_node(&node).map(render).collect(),
        (None, None) => state.tasks().map(render).collect(),
    };
    Ok(answer(tasks))
}

fn answer(tasks: Vec<v1::Task>) -> v1::ListTasksResponse {
    v1::ListTasksResponse { tasks, now_ms: clock().0 }
}
