//! Actions: who may take them, the dialog with their plan, and applying exactly the plan that was shown.
//!
//! An action's address is `/plan/ACTION?name=OBJECT[&node=NODE][&value=INPUT]`.

mod cluster;
mod host;
mod service;

use std::time::Duration;

use futures::future::BoxFuture;
use maud::{Markup, html};
use proto::v1::User;
use tonic::{Code, Status};

use crate::url::Url;
use crate::view::{View, has_service};
use crate::{Result, ui};

/// A change may wait for a registry, or for a container to stop.
const APPLY_TIMEOUT: Duration = Duration::from_secs(600);
const MAX_ATTEMPTS: usize = 5;

/// What an action changes, which decides who may take it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Service,
    Cluster,
    /// The inside of a container.
    Exec,
    Host,
}

pub(crate) struct Action {
    id: &'static str,
    label: &'static str,
    scope: Scope,
    /// It fills in the dialog as far as it gets, so that a refused input can be corrected.
    plan: for<'a> fn(&'a View, &'a mut Plan) -> BoxFuture<'a, Result<Step>>,
}

macro_rules! actions {
    ($($name:ident: $id:literal, $label:literal, $scope:ident, $plan:path;)*) => {
        $(pub(crate) const $name: Action =
            Action { id: $id, label: $label, scope: Scope::$scope, plan: |view, plan| Box::pin($plan(view, plan)) };)*
        const ALL: &[Action] = &[$($name),*];
    };
}

actions! {
    SCALE: "scale", "Scale", Service, service::scale;
    RESTART: "restart", "Restart", Service, service::restart;
    SET_IMAGE: "image", "Update image", Service, service::set_image;
    ROLL_BACK: "rollback", "Roll back", Service, service::roll_back;
    ROLL_BACK_STACK: "rollback-stack", "Roll back", Cluster, cluster::roll_back_stack;
    DRAIN: "drain", "Drain", Cluster, cluster::drain;
    ACTIVATE: "activate", "Activate", Cluster, cluster::activate;
    TERMINAL: "terminal", "Terminal", Exec, host::open_terminal;
    START_CONTAINER: "start-container", "Start", Host, host::start;
    STOP_CONTAINER: "stop-container", "Stop", Host, host::stop;
    RESTART_CONTAINER: "restart-container", "Restart", Host, host::restart;
    REMOVE_CONTAINER: "remove-container", "Remove", Host, host::remove;
    REMOVE_IMAGE: "remove-image", "Remove", Host, host::remove_image;
    REMOVE_VOLUME: "remove-volume", "Remove", Host, host::remove_volume;
}

/// What the dialog shows.
#[derive(Default)]
struct Plan {
    /// The name of the object, if the address has only its ID.
    subject: Option<String>,
    /// A field with the name `value`.
    input: Markup,
    summary: String,
    details: Markup,
    command: String,
    is_destructive: bool,
    /// What the plan assumes about the object. If that differs when it is applied, it is refused.
    basis: String,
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

impl Scope {
    /// Only for the user's information: the controllers check each call themselves.
    fn refusal(self, user: &User, name: &str) -> Option<String> {
        let needed = if self == Self::Host { "admin" } else { "operator" };
        if user.role != "admin" && user.role != needed {
            return Some(format!(
                "This needs the role {needed}, and {} has the role {}.",
                user.name, user.role
            ));
        }
        let is_allowed = user.services.is_empty() || self == Self::Service && has_service(user, name);
        (!is_allowed)
            .then(|| format!("User {} may only change the services {}.", user.name, user.services.join(", ")))
    }
}

impl Action {
    fn refusal(&self, view: &View, url: &Url) -> Option<String> {
        if matches!(self.scope, Scope::Exec | Scope::Host) && url.get("node").is_empty() {
            // Whoever can open an agent's socket may do everything there.
            return None;
        }
        if view.is_stale() {
            return Some("Nothing can be changed while the cluster has no leader.".to_owned());
        }
        self.scope.refusal(view.user.as_ref()?, url.get("name"))
    }

    pub(crate) fn button(&self, view: &View, name: &str) -> Markup {
        self.button_with(view, name, "value", "")
    }

    /// A button that opens the plan with one more parameter. A disabled one can be focused, so that its reason can be read.
    pub(crate) fn button_with(&self, view: &View, name: &str, key: &str, value: &str) -> Markup {
        let url = Url::object("plan", self.id).with("name", name).with(key, value);
        html! {
            @match self.refusal(view, &url) {
                Some(reason) => button aria-disabled="true" title=(reason) { (self.label) },
                None => button data-plan=(url) { (self.label) },
            }
        }
    }
}

fn find(view: &View) -> Result<&'static Action> {
    ALL.iter()
        .find(|action| action.id == view.url.object)
        .ok_or_else(|| Status::not_found("there is no such action"))
}

pub(crate) async fn dialog(view: &View) -> Markup {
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
                        h3 { "The same with ctl" } (ui::command(&plan.command))
                    }
                    Err(status) => (ui::error(status)),
                }
            }
            p #failure.notice.bad role="alert" {}
            footer {
                button #cancel type="button" autofocus[plan.input.0.is_empty()] { "Cancel" }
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
pub(crate) async fn apply(view: &View) -> Result<String> {
    let action = find(view)?;
    apply_if_unchanged(view.url.get("basis"), || async {
        let mut plan = Plan::default();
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

    #[test]
    fn role_and_services_decide_what_is_offered() {
        let offered = |role: &str, services: Option<&str>| {
            let user = User {
                role: role.into(),
                services: Vec::from_iter(services.map(Into::into)),
                ..User::default()
            };
            [Scope::Service, Scope::Cluster, Scope::Exec, Scope::Host]
                .map(|it| it.refusal(&user, "shop_web").is_none())
        };
        assert_eq!(offered("admin", None), [true; 4]);
        assert_eq!(offered("viewer", None), [false; 4]);
        assert_eq!(offered("operator", None), [true, true, true, false]);
        assert_eq!(offered("operator", Some("shop_*")), [true, false, false, false]);
        assert_eq!(offered("operator", Some("shop")), [false; 4]);
    }
}
