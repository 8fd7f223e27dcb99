//! `ctl env set`, `unset`, `import` and `undo`. Each makes one new version, and then offers to deploy it.

use std::path::{Path, PathBuf};

use container_spec::variables::{check_name, is_read_earlier};
use ctl_client::input;
use proto::v1::{ChangeVariablesRequest, Variable};

use super::{Set, offer, show};
use crate::cmd::usage;
use crate::error::{CommandError, Kind};
use crate::{output, terminal};

/// The most that the controllers keep for one stack.
const MAX_VALUE_BYTES: u64 = 256 << 10;

/// Whether a change is deployed
#[derive(Debug, clap::Args)]
struct Afterwards {
    #[command(flatten)]
    flags: offer::Flags,
    /// Only save the change; the next deploy brings it
    #[arg(long, conflicts_with_all = ["yes", "detach"])]
    no_deploy: bool,
}

/// Set variables, and leave the others as they are
#[derive(Debug, clap::Args)]
pub(super) struct SetArgs {
    /// Give each NAME a random password; one that has a value is refused
    #[arg(long, short = 'g')]
    generate: bool,
    #[command(flatten)]
    afterwards: Afterwards,
    /// NAME=VALUE; a NAME alone asks for the value without showing it, or reads it from standard input
    #[arg(required = true, value_name = "VARIABLE")]
    variables: Vec<String>,
}

/// Remove variables; the repository's own values apply again
#[derive(Debug, clap::Args)]
pub(super) struct UnsetArgs {
    /// All of them, or all of --env-file; `ctl env undo` brings them back
    #[arg(long, conflicts_with = "names")]
    all: bool,
    #[command(flatten)]
    afterwards: Afterwards,
    /// Their names
    #[arg(required_unless_present = "all", value_name = "NAME")]
    names: Vec<String>,
}

/// Set the variables of an env file, and leave the others as they are
#[derive(Debug, clap::Args)]
pub(super) struct ImportArgs {
    #[command(flatten)]
    afterwards: Afterwards,
    /// The file, or - for standard input. One that the Compose file names as `env_file` stands in for that file; any
    /// other for .env
    #[arg(default_value = ".env", value_name = "FILE")]
    source: PathBuf,
}

/// Undo the last change, or return to an earlier version
#[derive(Debug, clap::Args)]
pub(super) struct UndoArgs {
    /// Return to the values of this version, as `ctl env history` lists it
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    #[command(flatten)]
    afterwards: Afterwards,
}

pub(super) async fn set(set: &Set, args: SetArgs) -> Result<(), CommandError> {
    let file = set.file.clone().unwrap_or_default();
    let mut request = ChangeVariablesRequest::default();

    for text in &args.variables {
        let (name, value) =
            text.split_once('=').map_or((text.as_str(), None), |(name, value)| (name, Some(value)));
        check_name(name).map_err(|rule| usage(rule.to_string()).hint("write NAME=VALUE"))?;

        let variable = Variable {
            name: name.to_owned(),
            value: value.unwrap_or_default().to_owned(),
            file: file.clone(),
        };
        match value {
            Some(_) => request.set.push(variable),
            None if args.generate => request.generate.push(variable),
            None if args.variables.len() == 1 => {
                request.set.push(Variable { value: read_value(name)?, ..variable });
            }
            // Not quoted: it may be the value of the name before it.
            None => {
                return Err(usage("each variable needs its value")
                    .hint("write NAME=VALUE, in quotes if the value has spaces"));
            }
        }
    }
    if args.generate && request.generate.is_empty() {
        return Err(usage("--generate needs a name without a value").hint("write  --generate NAME"));
    }

    let generated = request.generate.first().map(|variable| variable.name.clone());
    let outcome = save(set, request, &args.afterwards, generated.as_deref()).await;
    outcome.map_err(|error| match error.kind {
        Kind::Conflict if args.generate => {
            error.hint("a database may have been created with it; to replace it anyway, unset it first")
        }
        _ => error,
    })
}

fn read_value(name: &str) -> Result<String, CommandError> {
    let value = if terminal::stdin_is_terminal() {
        terminal::ask_secretly(&format!("Value of {name}: "))?
    } else {
        let read =
            input::read_or_stdin(Path::new("-"), MAX_VALUE_BYTES).and_then(|bytes| compose::decode(&bytes));
        let text = read.map_err(|error| {
            CommandError::new(Kind::Invalid, format!("cannot read the value of {name}: {error}"))
        })?;
        text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(&text).to_owned()
    };

    // As when the program before the pipe has failed.
    if value.is_empty() {
        return Err(
            usage(format!("no value was given for {name}")).hint(format!("for an empty one, write  {name}="))
        );
    }
    Ok(value)
}

pub(super) async fn unset(set: &Set, args: UnsetArgs) -> Result<(), CommandError> {
    let file = set.file.clone().unwrap_or_default();
    let mut unset: Vec<Variable> = args
        .names
        .into_iter()
        .map(|name| Variable { name, value: String::new(), file: file.clone() })
        .collect();
    if args.all {
        unset = set.get().await?.variables;
        unset.retain(|variable| set.file.is_none() || variable.file == file);
    }

    save(set, ChangeVariablesRequest { unset, ..ChangeVariablesRequest::default() }, &args.afterwards, None)
        .await
}

pub(super) async fn import(set: &Set, args: ImportArgs) -> Result<(), CommandError> {
    let options = set.global.project.clone().unwrap_or_default().options()?;
    let read = compose::read_env_file(&args.source, &options);
    let (mut values, mut warnings) =
        read.map_err(|error| CommandError::new(Kind::Invalid, error.to_string()))?;

    for name in values.keys().filter(|name| is_read_earlier(name)) {
        warnings
            .push(format!("{name} is left out: it chooses the files or the stack, so it must stay in .env"));
    }
    values.retain(|name, _| !is_read_earlier(name));
    output::warnings(&warnings);
    if values.is_empty() {
        return Err(CommandError::new(Kind::Invalid, format!("{} has no variables", args.source.display())));
    }

    let named = || set.project()?.env_file(&options.working_dir.join(&args.source));
    let file = set.file.clone().or_else(named).unwrap_or_default();
    let variables = values.into_iter().map(|(name, value)| Variable { name, value, file: file.clone() });
    save(
        set,
        ChangeVariablesRequest { set: variables.collect(), ..ChangeVariablesRequest::default() },
        &args.afterwards,
        None,
    )
    .await
}

pub(super) async fn undo(set: &Set, args: UndoArgs) -> Result<(), CommandError> {
    let request = ChangeVariablesRequest {
        restore: Some(args.to.unwrap_or_default()),
        ..ChangeVariablesRequest::default()
    };

    save(set, request, &args.afterwards, None).await
}

/// Makes the change, says what it was, and offers the deploy. `generated` names a variable that gets a random value.
async fn save(
    set: &Set,
    request: ChangeVariablesRequest,
    afterwards: &Afterwards,
    generated: Option<&str>,
) -> Result<(), CommandError> {
    let before = set.get().await?.version;
    let stack = set.change(request).await?;

    let newest = stack.history.last().filter(|version| version.number > before);
    show::result(
        set,
        &stack,
        &newest.map_or("nothing has changed".to_owned(), |version| show::in_words(&version.changes)),
    );
    if let Some(name) = generated {
        output::note(&format!("to read a generated value:  {} {name}", set.command("get")));
    }

    if afterwards.no_deploy {
        return Ok(());
    }
    offer::after_change(set, &stack, &afterwards.flags).await
}
