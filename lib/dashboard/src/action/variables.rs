//! Changing one variable of a stack, undoing that, and deploying the result. A value is never part of an address.

use container_spec::variables::{check_name, file_key, looks_secret, title};
use maud::{Html, html};
use proto::v1::git_client::GitClient;
use proto::v1::stack_variables::Deploy;
use proto::v1::stacks_client::StacksClient;
use proto::v1::variables_client::VariablesClient;
use proto::v1::{self, ChangeVariablesRequest, StackVariables, Variable};
use tonic::Status;
use views::variables::in_words;

use super::{APPLY_TIMEOUT, Plan, Step};
use crate::objects::differences;
use crate::variables::Owner;
use crate::view::View;
use crate::{Result, ui};

const OTHERS_STAY: &str = "All other variables stay as they are, and nothing is deployed yet.";

async fn read(view: &View, plan: &mut Plan) -> Result<(Owner, StackVariables)> {
    let owner = Owner::new(view, view.url.get("name"));
    let variables = owner.get(view).await?;

    plan.subject = Some(owner.to_string());
    plan.basis = variables.version.to_string();
    Ok((owner, variables))
}

/// The variable that the address names, without its value.
fn named(view: &View) -> Result<Variable> {
    let name = view.url.get("variable").trim();
    let file = check_name(name).and_then(|()| file_key(view.url.get("file").trim()));

    let file = file.map_err(|rule| Status::invalid_argument(rule.to_string()))?;
    Ok(Variable { name: name.to_owned(), value: String::new(), file })
}

fn find<'a>(variables: &'a StackVariables, wanted: &Variable) -> Option<&'a Variable> {
    variables.variables.iter().find(|variable| variable.name == wanted.name && variable.file == wanted.file)
}

fn name_fields(view: &View) -> Html {
    html! {
        label { "Name" input.mono name="variable" value=(view.url.get("variable")) autocomplete="off" autocapitalize="characters" spellcheck="false" required; }
        label { "Env file" input.mono name="file" value=(view.url.get("file")) placeholder=".env" autocomplete="off" autocapitalize="off" spellcheck="false"; }
    }
}

/// The field has no name, so that neither the script nor the browser can put it into an address.
fn value_field(shown: &str) -> Html {
    html! { label { "Value" textarea #secret.mono rows="2" autocomplete="off" autocapitalize="off" spellcheck="false" { (shown) } } }
}

fn save(view: &View, owner: Owner, request: ChangeVariablesRequest) -> Step {
    let request = ChangeVariablesRequest { stack: owner.stack, of_previews: owner.of_previews, ..request };
    let mut client = VariablesClient::new(view.cluster.clone());

    Step::call(async move { client.change_variables(request).await })
}

/// What was typed. Enter at the end of a single line is no part of it.
fn typed_value(plan: &Plan) -> Result<String> {
    let text = str::from_utf8(&plan.secret).map_err(|_| Status::invalid_argument("the value is not text"))?;
    let line = text.trim_end_matches('\n');

    Ok(if line.contains('\n') { text } else { line }.to_owned())
}

pub(super) async fn add(view: &View, plan: &mut Plan) -> Result<Step> {
    plan.input = html! { (name_fields(view)) (value_field("")) };
    let (owner, variables) = read(view, plan).await?;
    if view.url.get("variable").is_empty() {
        plan.summary = "Enter the variable's name.".to_owned();
        return Ok(Step::Nothing);
    }

    let variable = Variable { value: typed_value(plan)?, ..named(view)? };
    let verb = if find(&variables, &variable).is_some() { "Replaces the value of" } else { "Adds" };
    plan.summary = format!("{verb} {}. {OTHERS_STAY}", title(&variable.file, &variable.name));
    plan.command = owner.ctl(view, "set", &variable.file, &[&variable.name]);
    Ok(save(view, owner, ChangeVariablesRequest { set: vec![variable], ..Default::default() }))
}

pub(super) async fn change(view: &View, plan: &mut Plan) -> Result<Step> {
    let (owner, variables) = read(view, plan).await?;
    let variable = Variable { value: typed_value(plan)?, ..named(view)? };
    let old = find(&variables, &variable).map_or("", |old| &old.value);
    let is_hidden = looks_secret(&variable.name, old);

    plan.input = value_field(if is_hidden { "" } else { old });
    plan.subject = Some(title(&variable.file, &variable.name));
    plan.summary = format!("Replaces its value for {owner}. {OTHERS_STAY}");
    plan.command = owner.ctl(view, "set", &variable.file, &[&variable.name]);

    // The field of a hidden value starts empty, so one click would erase a password.
    if is_hidden && variable.value.is_empty() {
        return Ok(Step::call(async {
            Err::<(), _>(Status::invalid_argument("the value is empty; enter the new one"))
        }));
    }
    Ok(save(view, owner, ChangeVariablesRequest { set: vec![variable], ..Default::default() }))
}

pub(super) async fn generate(view: &View, plan: &mut Plan) -> Result<Step> {
    plan.input = name_fields(view);
    let (owner, variables) = read(view, plan).await?;
    if view.url.get("variable").is_empty() {
        plan.summary = "Enter the variable's name.".to_owned();
        return Ok(Step::Nothing);
    }

    let variable = named(view)?;
    let name = title(&variable.file, &variable.name);
    if find(&variables, &variable).is_some() {
        return Err(Status::already_exists(format!(
            "{name} has a value, and a database may have been created with it. To replace it anyway, remove it first"
        )));
    }

    plan.summary = format!("Adds {name} with a random value. {OTHERS_STAY}");
    plan.command = owner.ctl(view, "set", &variable.file, &["--generate", &variable.name]);
    Ok(save(view, owner, ChangeVariablesRequest { generate: vec![variable], ..Default::default() }))
}

pub(super) async fn remove(view: &View, plan: &mut Plan) -> Result<Step> {
    let (owner, _) = read(view, plan).await?;
    let variable = named(view)?;

    plan.subject = Some(title(&variable.file, &variable.name));
    plan.summary = format!(
        "Removes it from {owner}; if the project's files set it, their value applies again. {OTHERS_STAY}"
    );
    plan.command = owner.ctl(view, "unset", &variable.file, &[&variable.name]);
    Ok(save(view, owner, ChangeVariablesRequest { unset: vec![variable], ..Default::default() }))
}

/// Returns to the version in `value`; without one, undoes the last change.
pub(super) async fn restore(view: &View, plan: &mut Plan) -> Result<Step> {
    let (owner, _) = read(view, plan).await?;
    let to = view.url.number("value").unwrap_or(0);

    if to == 0 {
        plan.summary = "Undoes the last change that has not been undone. Nothing is deployed yet.".to_owned();
        plan.command = owner.ctl(view, "undo", "", &[]);
    } else {
        plan.summary = format!("Gives all variables the values of version {to}. Nothing is deployed yet.");
        plan.command = owner.ctl(view, "undo", "", &["--to", &to.to_string()]);
    }
    Ok(save(view, owner, ChangeVariablesRequest { restore: Some(to), ..Default::default() }))
}

pub(super) async fn deploy(view: &View, plan: &mut Plan) -> Result<Step> {
    let (owner, variables) = read(view, plan).await?;
    plan.command = owner.ctl(view, "deploy", "", &[]);

    match variables.deploy() {
        Deploy::NotNeeded => {
            plan.summary = "Nothing is left to deploy.".to_owned();
            Ok(Step::Nothing)
        }
        Deploy::Files => Err(Status::failed_precondition("these changes need a deploy of the Compose files")),
        Deploy::Git => {
            let what =
                if owner.of_previews { "each open pull request" } else { "the branch's newest commit" };
            plan.summary = format!("Deploys {what} again, with the new values.");

            let Owner { stack, of_previews } = owner;
            let request = v1::SyncStackRequest { stack, of_previews, redeploy: true, ..Default::default() };
            let mut client = GitClient::new(view.cluster.clone().with_timeout(APPLY_TIMEOUT));
            Ok(Step::call(async move { client.sync_stack(request).await }))
        }
        Deploy::Variables => {
            let change = Some(owner.deploy());
            let planned =
                view.stacks().plan_stack(v1::PlanStackRequest { change: change.clone() }).await?.into_inner();
            plan.basis += &format!("-{}", planned.version);
            plan.summary =
                format!("Deploys the variables, and changes nothing else: {}.", in_words(&variables.pending));
            plan.details = html! { (differences(&planned.differences)) (ui::warnings(&planned.warnings)) };

            let request = v1::ChangeStackRequest { change, version: Some(planned.version) };
            let mut client = StacksClient::new(view.cluster.clone().with_timeout(APPLY_TIMEOUT));
            Ok(Step::call(async move { client.change_stack(request).await }))
        }
    }
}
