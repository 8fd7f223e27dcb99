//! What is wrong, each with the command that helps, as in `ctl status`, and with its remedy as a button.

use maud::{Html, html};
use proto::v1::update_status::State;
use proto::v1::{Finding, ListStacksRequest, Service, Severity, Stack};

use super::logs;
use crate::action::{self, Action};
use crate::format;
use crate::objects::spec;
use crate::ui::{self, finding};
use crate::url::Url;
use crate::view::View;

const MAX_OF_OBJECT: usize = 10;

/// The services and stacks that findings name.
#[derive(Default)]
pub(super) struct Objects {
    services: Vec<Service>,
    stacks: Vec<Stack>,
}

impl Objects {
    /// If a call fails, findings are still shown, with fewer buttons.
    pub(super) async fn load(view: &View) -> Self {
        let mut stacks = Vec::new();
        if view.findings().iter().any(is_failed_stack)
            && let Ok(listed) = view.stacks().list_stacks(ListStacksRequest {}).await
        {
            stacks = listed.into_inner().stacks;
        }

        Self { services: view.services().await.unwrap_or_default(), stacks }
    }

    /// The log that explains a finding. For a failed deploy, that is the log of its revision.
    fn logs(&self, finding: &Finding) -> Url {
        let stack = self.stacks.iter().find(|stack| is_failed_stack(finding) && stack.name == finding.object);

        match stack.and_then(|stack| stack.revisions.last()) {
            Some(failed) => logs::of_revision(&finding.object, failed.number),
            None => Url::section("logs").with("of", format!("{}={}", finding.object_type, finding.object)),
        }
    }

    fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|service| spec(service).name == name)
    }

    /// The actions that help, and the name of their object.
    fn remedies<'a>(&self, finding: &'a Finding) -> (&'static [Action], &'a str) {
        let update = || Some(self.service(&finding.object)?.update_status.as_ref()?.state());
        let actions: &[Action] = match (&*finding.check, &*finding.object_type) {
            ("canary", "service") => &[action::PROMOTE, action::ABORT],
            ("fixed-address", "service") => &[action::RESTART],
            ("deploy-failed", "service") if update() == Some(State::Paused) => &[action::ROLL_BACK],
            ("backup", "volume") => &[action::BACK_UP],
            ("backup", "cluster") => &[action::BACK_UP_CLUSTER],
            ("disk", "volume") => &[action::RESIZE],
            ("alert-delivery", "receiver") => &[action::TEST_RECEIVER],
            // Only the controllers know what loses least, and the command is their choice.
            ("volume-lost" | "volume-copy", "volume") => match Vec::from_iter(finding.command.split(' '))[..]
            {
                ["ctl", "volume", "undelete", key] => return (&[action::UNDELETE], key),
                // Older controllers advise the second spelling.
                ["ctl", "backup", "restore", "--volume", _] | ["ctl", "volume", "restore", _] => {
                    &[action::RESTORE]
                }
                ["ctl", "volume", "failover", ..] => &[action::FAIL_OVER],
                _ => &[],
            },
            _ => &[],
        };
        (actions, &finding.object)
    }
}

fn is_failed_stack(finding: &Finding) -> bool {
    finding.check == "deploy-failed" && finding.object_type == "stack"
}

/// Where to look next, if not at the object's own page.
fn evidence(objects: &Objects, finding: &Finding) -> Html {
    html! {
        @match &*finding.check {
            "crash-loop" | "job-failed" | "deploy-failed" => a.button href=(objects.logs(finding)) { "Logs" },
            "variables" => a.button href=(Url::object("variables", &finding.object)) { "Variables" },
            "no-backup" => a.button href="/backups" { "Backups" },
            _ => {},
        }
    }
}

pub(super) fn list(view: &View, objects: &Objects, findings: &[Finding]) -> Html {
    html! {
        ul.findings {
            @for it in findings {
                @let summary = format::truncate(&it.summary, 400);
                @let stack = &it.stack;
                @let (remedies, name) = objects.remedies(it);
                li {
                    (finding::tone(it.severity()).badge(views::status::severity_name(it.severity())))
                    div {
                        @match finding::object_url(&it.object_type, &it.object) {
                            Some(url) => a href=(url) { (summary) },
                            None => span { (summary) },
                        }
                        @if it.since_ms > 0 { small { "began " (ui::ago(it.since_ms)) } }
                        @if it.is_silenced { span.tag { "silenced" } }
                    }
                    @match it.command.strip_prefix("ctl ") {
                        Some(rest) => (ui::command(&format!("{} {rest}", view.connection.ctl))),
                        None => (ui::command(&it.command)),
                    }
                    span.actions {
                        @for action in remedies { (action.button(view, name, stack)) }
                        (evidence(objects, it))
                        @if it.severity() > Severity::Info && !it.is_silenced {
                            (action::SILENCE.button_with(view, &it.object, stack, "check", &it.check))
                        }
                    }
                }
            }
        }
    }
}

/// Those of one object; nothing if it has none.
pub(super) async fn of(view: &View, kind: &str, name: &str) -> Html {
    let mut own = Vec::from_iter(
        view.findings().iter().filter(|it| it.object_type == kind && it.object == name).cloned(),
    );
    if own.is_empty() {
        return html! {};
    }
    own.truncate(MAX_OF_OBJECT);
    let objects = Objects::load(view).await;
    html! { .panel { (list(view, &objects, &own)) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remedy_is_offered_only_where_it_helps() {
        for (check, kind, command, expected) in [
            ("disk", "volume", "", "resize data"),
            ("disk", "node", "", ""),
            ("deploy-failed", "service", "", ""),
            ("volume-lost", "volume", "ctl volume undelete key-1", "undelete key-1"),
            ("volume-lost", "volume", "ctl backup restore --volume data", "restore data"),
            ("volume-lost", "volume", "ctl volume restore data", "restore data"),
            ("volume-lost", "volume", "ctl volume rm data", ""),
            ("volume-copy", "volume", "ctl volume failover --dry-run data", "failover data"),
        ] {
            let finding = Finding {
                check: check.into(),
                object_type: kind.into(),
                object: "data".into(),
                command: command.into(),
                ..Finding::default()
            };
            let (actions, name) = Objects::default().remedies(&finding);
            assert_eq!(
                actions.first().map(|action| format!("{} {name}", action.id)).unwrap_or_default(),
                expected
            );
        }
    }
}
