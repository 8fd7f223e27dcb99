//! The part that a stack's variables play in a plan: what a revision records of them, and the deploy that changes nothing else.

use container_spec::variables::title;
use controller_api::error::ApiError;
use controller_core::object::variables::Deployed;
use controller_core::variables::{newest, owner};
use controller_core::{Stack, StackContent, generation};
use prost::Message as _;
use proto::v1;
use proto::variables::ByFile;
use tonic::Status;

use super::content;
use super::plan::{Trial, about};
use crate::variables::{self, Details};

/// Larger uses are not recorded, and a change of variables then needs the files.
const MAX_USES_BYTES: usize = 1 << 20;
/// A longer list of Compose files is not recorded.
const MAX_FILE_NAMES_BYTES: usize = 4 << 10;
/// The most variables that one warning names.
const MAX_NAMED: usize = 8;

/// What the client of a deploy says of variables.
pub(super) struct Given {
    pub(super) version: Option<u64>,
    pub(super) uses: Option<v1::VariableUses>,
    pub(super) compose_files: Vec<String>,
    /// Only some of the stack's services are deployed.
    pub(super) is_partial: bool,
}

/// What a deploy of files records.
pub(super) fn of_deploy(
    trial: &mut Trial<'_>,
    stack: Option<&Stack>,
    given: Given,
) -> Result<Option<Deployed>, Status> {
    let owner = owner(&trial.state, trial.stack);
    let last = newest(&trial.state, &owner);

    let Some(number) = given.version else {
        if last.is_some_and(|last| last.values_id != 0) {
            return Err(Status::failed_precondition(format!(
                "{owner} has variables, which this client is too old or not allowed to read; upgrade ctl and the agents, \
                 or ask for the role operator in stack {}",
                owner.stack
            )));
        }
        return Ok(None);
    };
    if !trial.state.records(generation::VARIABLES) {
        return Ok(None);
    }

    let version = trial.state.variables(&owner).and_then(|variables| variables.version(number));
    if version.is_none() && number != 0 {
        return Err(Status::aborted(format!(
            "the variables of {owner} have changed meanwhile; deploy again"
        )));
    }
    let mut values = variables::open_version(&trial.context.ca, &owner, version)?;
    let mut values_id = version.map_or(0, |version| version.values_id);
    let uses = given.uses.filter(|uses| uses.encoded_len() <= MAX_USES_BYTES);

    let is_short =
        given.compose_files.iter().map(|file| file.len() + 1).sum::<usize>() <= MAX_FILE_NAMES_BYTES;
    let compose_files = if is_short { given.compose_files } else { Vec::new() };

    // The other services keep the values that they have.
    if let Some(stack) = stack.filter(|stack| given.is_partial && stack.running_revision().is_some()) {
        values = variables::open_deployed(&trial.context.ca, stack).values();
        values_id = recorded(stack).map_or(0, |deployed| deployed.values_id);
    }
    Ok(Some(record(trial, stack, values_id, &Details::new(&values, uses, compose_files))?))
}

/// The stack as it runs, with the environment that its newest variables give each service.
pub(super) fn content(
    trial: &mut Trial<'_>,
    stack: Option<&Stack>,
    live: &StackContent,
) -> Result<(StackContent, Deployed), Status> {
    let name = trial.stack;
    let refuse = |why: &str| {
        Status::failed_precondition(format!("stack {name} needs its Compose files for this change: {why}"))
    };
    let stack = stack.ok_or_else(|| refuse("it is not deployed yet"))?;
    let running = stack.running_revision().ok_or_else(|| refuse("it is not deployed yet"))?;
    if trial.state.is_preview(name) {
        return Err(refuse("it is a preview"));
    }

    let owner = owner(&trial.state, name);
    let last = newest(&trial.state, &owner);
    let values_id = last.map_or(0, |last| last.values_id);
    let values = variables::open_version(&trial.context.ca, &owner, last)?;
    let deployed = variables::open_deployed(&trial.context.ca, stack);
    let uses = variables::applicable_uses(&deployed, &values).map_err(|why| refuse(&why))?;

    // A first deploy that has failed may not have created all of its services.
    let mut content = if stack.is_unfinished() {
        StackContent::clone(&running.content)
    } else {
        content::as_it_runs(live)?
    };
    for service in &mut content.services {
        let name = service.spec.name.clone();
        if let Some(used) = uses.services.iter().find(|used| used.service == name) {
            let environment =
                uses.environment(used, &values).map_err(|error| ApiError::Invalid(error.into()));
            service.spec.container.env = environment.map_err(about("service", &name))?;
        }
    }

    trial.warnings.extend(unused_warning(uses, &deployed.values(), &values));
    let record = record(
        trial,
        Some(stack),
        values_id,
        &Details::new(&values, Some(uses.clone()), deployed.compose_files.clone()),
    )?;
    Ok((content, record))
}

/// Names the new values that would reach no container.
fn unused_warning(uses: &v1::VariableUses, old: &ByFile, new: &ByFile) -> Option<String> {
    let mut unused = uses.unused(new);
    unused.retain(|(file, name)| {
        let [before, after] = [old, new].map(|values| values.get(*file)?.get(*name));
        before != after
    });
    let (_, example) = unused.first()?;

    let names: Vec<String> = unused.iter().take(MAX_NAMED).map(|(file, name)| title(file, name)).collect();
    let env_file =
        uses.services.iter().flat_map(|service| &service.env_files).find(|read| !read.file.is_empty());
    let of_file = env_file.map(|read| format!(", set it with --env-file {}", read.file)).unwrap_or_default();
    Some(format!(
        "no service reads {}; check the spelling{of_file}, or add `{example}: ${{{example}}}` to a service's environment",
        names.join(", ")
    ))
}

fn recorded(stack: &Stack) -> Option<&Deployed> {
    stack.running_revision()?.variables.as_ref()
}

/// Keeps the stack's record if it says the same, so that a deploy which changes nothing can be recognised.
fn record(
    trial: &Trial<'_>,
    stack: Option<&Stack>,
    values_id: u64,
    details: &Details,
) -> Result<Deployed, ApiError> {
    let ca = &trial.context.ca;

    if let Some(stack) = stack
        && let Some(known) = recorded(stack)
        && known.values_id == values_id
        && variables::open_deployed(ca, stack) == *details
    {
        return Ok(known.clone());
    }
    variables::seal_deployed(ca, trial.stack, values_id, details)
}
