//! Plans a deploy although the user's own earlier one is still in progress, as when that waits for what this one corrects.

use ctl_client::deploy::{self, Options, Plan};
use ctl_client::view::printable;
use ctl_client::{Client, Project};

use super::change;
use crate::error::{CommandError, Kind, Reason};
use crate::terminal::Enter;
use crate::{output, terminal};

/// Builds and plans. The earlier deploy is stopped if it is stuck, with `replace`, or if the user is asked and agrees.
pub(super) async fn plan(
    client: &Client,
    project: &Project,
    options: &Options,
    replace: bool,
    may_ask: bool,
) -> Result<Plan, CommandError> {
    let plan = async || deploy::plan(client, project, options.clone()).await;

    Box::pin(when_free(client, project.name(), plan, replace, may_ask)).await.map_err(|error| {
        if error.kind == Kind::Conflict && error.message.contains("is already published") {
            return error.hint("two stacks cannot share a port; use `x-route` instead of `ports`, or make the port a variable");
        }
        error
    })
}

/// As [`plan`], for any change that `plan` plans.
pub(in crate::cmd) async fn when_free(
    client: &Client,
    stack: &str,
    plan: impl AsyncFn() -> Result<Plan, CommandError>,
    replace: bool,
    may_ask: bool,
) -> Result<Plan, CommandError> {
    let busy = match plan().await {
        Err(error) if error.reason == Some(Reason::StackBusy) => error,
        planned => return planned,
    };
    let Some(own) = deploy::own_deploy(client, stack).await? else {
        return Err(
            busy.hint(format!("try again when that has ended; to see how far it is:  ctl stack ps {stack}"))
        );
    };

    let state = if own.is_stuck { "is stuck" } else { "is still in progress" };
    let progress =
        if own.progress.is_empty() { String::new() } else { format!(" ({})", printable(&own.progress)) };
    let earlier = format!("your earlier deploy of {stack} {state}{progress}");
    if own.is_stuck || replace {
        output::note(&format!("{earlier}; this one replaces it"));
    } else if !may_ask || !terminal::agrees(&format!("{earlier}. Replace it?"), Enter::No) {
        return Err(busy.hint(earlier).hint(format!(
            "wait for it, give `ctl up` or `ctl deploy` --replace, or roll it back:  ctl stack cancel {stack}"
        )));
    }

    if let Some(mut rollback) = deploy::make_way(client, stack).await? {
        change::wait(stack, false, async |report| rollback.ended(report).await).await?;
    }
    plan().await
}
