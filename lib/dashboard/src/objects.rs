//! Facts about services, stacks and tasks that both pages and actions show.

use std::sync::LazyLock;

use container_spec::task::STACK_LABEL;
use maud::{Html, html};
use proto::v1::{self, Service, ServiceSpec, Task, TaskState};

use crate::{format, ui};

pub(crate) fn spec(service: &Service) -> &ServiceSpec {
    static EMPTY: LazyLock<ServiceSpec> = LazyLock::new(ServiceSpec::default);
    service.spec.as_ref().unwrap_or(&EMPTY)
}

pub(crate) fn image(service: &Service) -> &str {
    spec(service).container.as_ref().map_or("", |container| &container.image)
}

pub(crate) fn stack(service: &Service) -> &str {
    spec(service).labels.get(STACK_LABEL).map_or("", String::as_str)
}

/// The stack that these labels name; empty if none.
pub(crate) fn stack_in<'a>(labels: impl IntoIterator<Item = (&'a String, &'a String)>) -> &'a str {
    labels.into_iter().find(|(key, _)| *key == STACK_LABEL).map_or("", |(_, stack)| stack)
}

pub(crate) fn has_canary(service: &Service) -> bool {
    service.update_status.as_ref().is_some_and(|update| update.canary_replicas > 0)
}

pub(crate) fn differences(differences: &[v1::StackDifference]) -> Html {
    html! {
        ul.differences {
            @for it in differences {
                li {
                    span.tag { (format::variant(it.action().as_str_name(), "ACTION_")) }
                    " " (it.kind) " " strong { (it.name) }
                    " " span.muted { (it.rollout) }
                    (ui::lines(it.details.clone()))
                }
            }
        }
    }
}

pub(crate) fn is_alive(task: &Task) -> bool {
    task.state() < TaskState::Complete
}
