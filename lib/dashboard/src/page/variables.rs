//! The variables of a stack: their values, what is not deployed yet, and their history.

use container_spec::variables::{looks_secret, title};
use maud::{Html, html};
use proto::v1::stack_variables::Deploy;
use proto::v1::{self, StackVariables, Variable};
use views::variables::in_words;

use super::Page;
use crate::objects::differences;
use crate::ui::list::{self, Listing};
use crate::ui::{self, Tone};
use crate::url::Url;
use crate::variables::Owner;
use crate::view::View;
use crate::{Result, action, format};

pub(super) async fn show(view: &View, stack: &str) -> Result<Page> {
    let owner = Owner::new(view, stack);
    let variables = owner.get(view).await?;
    let other = Owner { of_previews: !owner.of_previews, ..owner.clone() };

    let controls = html! {
        a.button href=(Url::object("stacks", stack)) { "Stack" }
        a.button href=(other.page()) { @if owner.of_previews { "The stack's variables" } @else { "Previews' variables" } }
        (button(view, &owner, &action::GENERATE_VARIABLE, &[]))
        (button(view, &owner, &action::ADD_VARIABLE, &[]))
    };
    let parts = vec![
        pending(view, &owner, &variables).await,
        ui::panel("Values", list::filter(&view.url), Ok(values(view, &owner, &variables))),
        history(view, &owner, &variables),
    ];
    Ok(Page::new(&format!("Variables of {owner}"), controls, parts))
}

fn button(view: &View, owner: &Owner, action: &action::Action, parameters: &[(&str, &str)]) -> Html {
    let parameters = [parameters, &[("previews", owner.parameter())]].concat();

    action.button_with_all(view, &owner.stack, &owner.stack, &parameters)
}

/// What the stack does not have yet, with the plan that would bring it.
async fn pending(view: &View, owner: &Owner, variables: &StackVariables) -> Html {
    let reason = if variables.deploy_reason.is_empty() {
        String::new()
    } else {
        format!(", because {}", variables.deploy_reason)
    };

    let how = match variables.deploy() {
        Deploy::NotNeeded => return html! {},
        Deploy::Variables => {
            match view.stacks().plan_stack(v1::PlanStackRequest { change: Some(owner.deploy()) }).await {
                Ok(planned) => differences(&planned.get_ref().differences),
                Err(status) => ui::error(&status),
            }
        }
        Deploy::Git => html! { p.muted { "The newest commit has to be deployed again" (reason) "." } },
        Deploy::Files => html! {
            p.muted { "They wait for a deploy of the Compose files" (reason) ". In the project's folder, run:" }
            (ui::command(&view.ctl(&["up", "-d", "-p", &owner.stack])))
        },
    };
    let deploy = html! { @if variables.deploy() != Deploy::Files { (button(view, owner, &action::DEPLOY_VARIABLES, &[])) } };
    let content = html! { .pending { @if !variables.pending.is_empty() { p { "Saved: " (in_words(&variables.pending)) "." } } (how) } };

    ui::panel("Not deployed yet", deploy, Ok(content))
}

fn values(view: &View, owner: &Owner, variables: &StackVariables) -> Html {
    let listing =
        Listing::new(&view.url, Vec::from_iter(&variables.variables), |it| title(&it.file, &it.name));
    let headings = html! { th { "Name" } th { "Value" } th { span.hidden { "Actions" } } };

    let table = list::table(&headings, &listing.items, |Variable { name, value, file }| {
        let key = title(file, name);
        let parameters = [("variable", name.as_str()), ("file", file)];
        html! {
            td.variable.mono { (name) @if !file.is_empty() { small { (file) } } }
            td.variable {
                @if !looks_secret(name, value) || view.url.get("show") == key {
                    span.mono { (format::truncate(value, 2000)) }
                } @else {
                    "•••••• " a.button data-in-place href=(view.url.with("show", &key)) { "Show" }
                }
            }
            td.actions {
                .stacked {
                    (button(view, owner, &action::CHANGE_VARIABLE, &parameters))
                    (button(view, owner, &action::REMOVE_VARIABLE, &parameters))
                }
            }
        }
    });

    let text = if owner.of_previews {
        "Previews have no variables yet, and never get those of the stack. To take them from a file:"
    } else {
        "No variables yet. Every deploy lays them over the project's .env. To take them from a file:"
    };
    listing.show(&table, &ui::empty(text, &owner.ctl(view, "import", "", &[".env"])))
}

fn history(view: &View, owner: &Owner, variables: &StackVariables) -> Html {
    if variables.history.is_empty() {
        return html! {};
    }

    let versions = Vec::from_iter(variables.history.iter().rev());
    let headings =
        html! { th { "Version" } th { "Change" } th.wide { "When" } th { span.hidden { "Actions" } } };
    let table = list::table(&headings, &versions, |version| {
        html! {
            td.fit { (version.number) @if version.is_deployed { " " (Tone::Good.badge("deployed")) } }
            td.variable { (in_words(&version.changes)) }
            td.wide.muted { (ui::ago(version.created_at_ms)) " by " (version.user) }
            td.actions {
                @if version.number == variables.version { (button(view, owner, &action::UNDO_VARIABLES, &[])) }
                @else { (button(view, owner, &action::RESTORE_VARIABLES, &[("value", &version.number.to_string())])) }
            }
        }
    });
    ui::panel("History", "", Ok(table))
}
