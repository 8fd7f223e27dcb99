//! Refuses the deploy of a pushed commit that would leave data behind. The controller decides this, and not the `ctl` of
//! the run, so it holds with nodes of any version.

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::git::{self, left_data};
use controller_core::object::git::Step;

use super::plan::Plan;
use crate::Context;

pub(super) async fn check(context: &Context, caller: &Caller, plan: &Plan) -> Result<(), ApiError> {
    let Some(session) = caller.session() else { return Ok(()) };
    let specs: Vec<_> = plan.revision.content.services.iter().map(|service| &service.spec).collect();
    let Some(data) = left_data::unagreed(&context.store.state(), &plan.stack, session, &specs) else {
        return Ok(());
    };

    let reason = left_data::reason(&data);
    let step = Step::Hold { id: session.to_owned(), data };
    context.store.propose_as(caller, git::command(&plan.stack, step, clock())).await?;
    Err(ApiError::Precondition(reason))
}
