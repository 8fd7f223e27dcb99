//! Actions: who may take them, the dialog with their plan, and applying exactly the plan that was shown.
//!
//! An action's address is `/plan/ACTION?name=OBJECT[&node=NODE][&value=INPUT]`. A secret's value is never part of it: that is
//! the body of the request that applies the plan.

mod alert;
mod backup;
mod cluster;
mod host;
mod secret;
mod service;
mod variables;
mod volume;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use maud::{Html, html};
use tonic::{Code, Status};

use crate::access::{self, Role};
use crate::url::Url;
use crate::view::View;
use crate::{Result, ui};

/// A change may wait for a registry, or for a container to stop.
const APPLY_TIMEOUT: Duration = Duration::from_secs(600);
/// What the controllers take.
pub(crate) const MAX_SECRET_BYTES: usize = 500 << 10;
const MAX_ATTEMPTS: usize = 5;

/// What an action changes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Service,
    Cluster,
    Host,
}

pub(crate) struct Action {
    pub(crate) id: &'static str,
    label: &'static str,
    scope: Scope,
    role: Role,
    /// It fills in the dialog as far as it gets, so that a refused input can be corrected.
    plan: for<'a> fn(&'a View, &'a mut Plan) -> BoxFuture<'a, Result<Step>>,
}

macro_rules! actions {
    ($($name:ident: $id:literal, $label:literal, $scope:ident, $role:ident, $plan:path;)*) => {
        $(pub(crate) const $name: Action = Action {
            id: $id,
            label: $label,
            scope: Scope::$scope,
            role: Role::$role,
            plan: |view, plan| Box::pin($plan(view, plan)),
        };)*
        const ALL: &[Action] = &[$($name),*];
    };
}

actions! {
    SCALE: "scale", "Scale", Service, Operator, service::scale;
    RESTART: "restart", "Restart", Service, Operator, service::restart;
    SET_IMAGE: "image", "Update image", Service, Operator, service::set_image;
    ROLL_BACK: "rollback", "Roll back", Service, Operator, service::roll_back;
    PROMOTE: "promote", "Promote", Service, Operator, service::promote;
    ABORT: "abort", "Abort", Service, Operator, service::abort;
    ROLL_BACK_STACK: "rollback-stack", "Roll back", Cluster, Operator, cluster::roll_back_stack;
    DRAIN: "drain", "Drain", Cluster, Operator, cluster::drain;
    ACTIVATE: "activate", "Activate", Cluster, Operator, cluster::activate;
    SILENCE: "silence", "Silence", Cluster, Operator, alert::silence;
    UNSILENCE: "unsilence", "End silence", Cluster, Operator, alert::unsilence;
    TEST_RECEIVER: "test-receiver", "Test", Cluster, Operator, alert::test_receiver;
    SET_SECRET: "secret", "Set value", Cluster, Operator, secret::set;
    ADD_VARIABLE: "add-variable", "Add variable", Cluster, Operator, variables::add;
    GENERATE_VARIABLE: "generate-variable", "Generate password", Cluster, Operator, variables::generate;
    CHANGE_VARIABLE: "change-variable", "Change", Cluster, Operator, variables::change;
    REMOVE_VARIABLE: "remove-variable", "Remove", Cluster, Operator, variables::remove;
    UNDO_VARIABLES: "undo-variables", "Undo", Cluster, Operator, variables::restore;
    RESTORE_VARIABLES: "restore-variables", "Return to", Cluster, Operator, variables::restore;
    DEPLOY_VARIABLES: "deploy-variables", "Deploy", Cluster, Operator, variables::deploy;
    BACK_UP: "backup", "Create backup", Cluster, Operator, backup::create;
    BACK_UP_STACK: "backup-stack", "Create backup", Cluster, Operator, backup::create;
    BACK_UP_CLUSTER: "backup-cluster", "Create backup", Cluster, Operator, backup::create;
    RESTORE: "restore", "Restore", Cluster, Owner, backup::restore;
    RESTORE_STACK: "restore-stack", "Restore", Cluster, Owner, backup::restore;
    RESTORE_CLUSTER: "restore-cluster", "Restore", Cluster, Owner, backup::restore;
    VERIFY: "verify", "Verify", Cluster, Operator, backup::verify;
    VERIFY_STACK: "verify-stack", "Verify", Cluster, Operator, backup::verify;
    VERIFY_CLUSTER: "verify-cluster", "Verify", Cluster, Operator, backup::verify;
    UNDELETE: "undelete", "Bring back", Cluster, Owner, volume::undelete;
    PURGE: "purge", "Delete", Cluster, Owner, volume::purge;
    EMPTY_TRASH: "empty-trash", "Empty trash", Cluster, Owner, volume::empty_trash;
    RESIZE: "resize", "Resize", Cluster, Owner, volume::resize;
    FAIL_OVER: "failover", "Fail over", Cluster, Owner, volume::fail_over;
    TERMINAL: "terminal", "Terminal", Host, Operator, host::open_terminal;
    START_CONTAINER: "start-container", "Start", Host, Admin, host::start;
    STOP_CONTAINER: "stop-container", "Stop", Host, Admin, host::stop;
    RESTART_CONTAINER: "restart-container", "Restart", Host, Admin, host::restart;
    REMOVE_CONTAINER: "remove-container", "Remove", Host, Admin, host::remove;
    REMOVE_IMAGE: "remove-image", "Remove", Host, Admin, host::remove_image;
    REMOVE_VOLUME: "remove-volume", "Remove", Host, Admin, host::remove_volume;
}

/// What the dialog shows.
#[derive(Default)]
struct Plan {
    /// The name of the object, if the address has only its ID.
    subject: Option<String>,
    /// Fields, each of which sets the parameter of its name.
    input: Html,
    summary: String,
    details: Html,
    command: String,
    is_destructive: bool,
    /// What the plan assumes about the object. If that differs when it is applied, it is refused.
    basis: String,
    /// What was entered in the field `#secret`. It is empty until the plan is applied.
    secret: Bytes,
}

/// What confirming does.
enum Step {
    /// Makes a call, which returns warnings.
    Call(BoxFuture<'static, Result<Vec<String>>>),
    Open(Url),
    Nothing,
}

impl Step {
    fn call<T>(call: impl Future<Output = Result<T>> + Send + 'static) -> Self {
        Self::Call(Box::pin(async { call.await.map(|_| Vec::new()) }))
    }
}

/// A basis that fits into an address, however many objects a plan is about.
fn digest(objects: impl Hash) -> String {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(objects).to_string()
}

impl Action {
    fn refusal(&self, view: &View, url: &Url, stack: &str) -> Option<String> {
        if self.scope == Scope::Host && url.get("node").is_empty() {
            // Whoever can open an agent's socket may do everything there.
            return None;
        }
        if view.is_stale() {
            return Some("Nothing can be changed while the cluster has no leader.".to_owned());
        }
        let service = (self.scope == Scope::Service).then(|| url.get("name"));
        access::refusal(view.user.as_ref()?, self.role, (!stack.is_empty()).then_some(stack), service)
    }

    /// A button that opens the plan. `stack` is the object's, or empty.
    pub(crate) fn button(&self, view: &View, name: &str, stack: &str) -> Html {
        self.button_with(view, name, stack, "value", "")
    }

    /// The same with one more parameter.
    pub(crate) fn button_with(&self, view: &View, name: &str, stack: &str, key: &str, value: &str) -> Html {
        self.button_with_all(view, name, stack, &[(key, value)])
    }

    /// The same with any parameters.
    pub(crate) fn button_with_all(
        &self,
        view: &View,
        name: &str,
        stack: &str,
        parameters: &[(&str, &str)],
    ) -> Html {
        let mut url = Url::object("plan", self.id).with("name", name);
        for (key, value) in parameters {
            url = url.with(key, value);
        }

        match self.refusal(view, &url, stack) {
            Some(reason) => ui::disabled(self.label, &reason),
            None => html! { button data-plan=(url) { (self.label) } },
        }
    }
}

fn find(view: &View) -> Result<&'static Action> {
    ALL.iter()
        .find(|action| action.id == view.url.object)
        .ok_or_else(|| Status::not_found("there is no such action"))
}

pub(crate) async fn dialog(view: &View) -> Html {
    let action = match find(view) {
        Ok(action) => action,
        Err(status) => return ui::error(&status),
    };
    let mut plan = Plan::default();
    let step = (action.plan)(view, &mut plan).await;
    let apply = Url { section: "apply".to_owned(), ..view.url.with("basis", &plan.basis) };
    html! {
        form {
            h2 #action-title {
                (action.label) " " span.muted { (plan.subject.as_deref().unwrap_or(view.url.get("name"))) }
            }
            .input { (plan.input) }
            .plan aria-live="polite" {
                @match &step {
                    Ok(_) => {
                        h3 { "Plan" } p { (plan.summary) } (plan.details)
                        @if !plan.command.is_empty() { h3 { "The same with ctl" } (ui::command(&plan.command)) }
                    }
                    Err(status) => (ui::error(status)),
                }
            }
            p #failure.notice.bad role="alert" {}
            footer {
                button #cancel type="button" autofocus[crate::ui::is_blank(&plan.input)] { "Cancel" }
                @match &step {
                    Ok(Step::Call(_)) => button #confirm.danger[plan.is_destructive] data-apply=(apply) {
                        (action.label)
                    },
                    Ok(Step::Open(url)) => button #confirm data-open=(url) { "Open" },
                    _ => button #confirm disabled { (action.label) },
                }
            }
        }
    }
}

/// Returns what to tell the user.
pub(crate) async fn apply(view: &View, secret: Bytes) -> Result<String> {
    let action = find(view)?;
    apply_if_unchanged(view.url.get("basis"), || async {
        let mut plan = Plan { secret: secret.clone(), ..Plan::default() };
        let step = (action.plan)(view, &mut plan).await?;
        Ok((plan, step))
    })
    .await
}

/// Plans again after a conflict: the controllers raise an object's version too, as when a rollout completes.
async fn apply_if_unchanged<F>(shown_basis: &str, mut make_plan: impl FnMut() -> F) -> Result<String>
where
    F: Future<Output = Result<(Plan, Step)>>,
{
    for attempt in 1..=MAX_ATTEMPTS {
        let (plan, Step::Call(call)) = make_plan().await? else { break };
        if plan.basis != shown_basis {
            break;
        }
        match call.await {
            Err(status) if status.code() == Code::Aborted && attempt < MAX_ATTEMPTS => {}
            outcome => {
                let warnings = outcome?.into_iter().map(|warning| format!("\nWarning: {warning}"));
                return Ok(format!("Applied: {}{}", plan.command, String::from_iter(warnings)));
            }
        }
    }
    Err(Status::aborted("it has changed since the plan was made, so nothing was done. Check the new plan"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies a plan with the basis `shown`. Each attempt finds the next basis, and its call has the next outcome.
    async fn outcome(attempts: &[(&str, Result<()>)]) -> String {
        let mut attempts = attempts.iter().cloned();
        let applied = apply_if_unchanged("shown", || {
            let (basis, outcome) = attempts.next().expect("no further attempt");
            let plan = Plan { basis: basis.to_owned(), ..Plan::default() };
            async { Ok((plan, Step::call(async { outcome }))) }
        });
        applied.await.unwrap_or_else(|status| status.message().to_owned())
    }

    #[tokio::test]
    async fn a_conflict_is_retried_only_while_the_plan_is_the_one_that_was_shown() {
        let conflict = || ("shown", Err(Status::aborted("stale")));
        assert!(outcome(&[conflict(), ("shown", Ok(()))]).await.starts_with("Applied"));
        assert!(outcome(&[conflict(), ("changed", Ok(()))]).await.contains("nothing was done"));
        assert_eq!(outcome(&vec![conflict(); MAX_ATTEMPTS]).await, "stale");
        assert_eq!(outcome(&[("shown", Err(Status::unavailable("no leader")))]).await, "no leader");
    }
}
