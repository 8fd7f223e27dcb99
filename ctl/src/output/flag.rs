//! `-o` and `--output` of the commands for which Docker gives them another meaning than the output format: `build`,
//! `save`, `export`, `network create` and `volume create`. The values `table` and `json` still select the format.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, ValueEnum, value_parser};

use crate::output::Format;

const ID: &str = "output_flag";

/// The arguments of a command that has its own meaning for `-o`.
pub trait OutputFlag: Args {
    /// What help calls the value.
    const VALUE_NAME: &str;
    /// The help text of the flag.
    const HELP: &str;

    /// Takes one value that is no output format.
    fn set_output(&mut self, value: &OsStr) -> Result<(), String>;
}

/// The arguments `A`, with their `-o` in the place of the global one.
#[derive(Debug)]
pub struct WithOutputFlag<A>(pub A);

impl<A: OutputFlag> Args for WithOutputFlag<A> {
    fn augment_args(command: Command) -> Command {
        let own = Arg::new(ID)
            .short('o')
            .long("output")
            .action(ArgAction::Append)
            .value_parser(value_parser!(OsString))
            .value_name(A::VALUE_NAME)
            .help(A::HELP)
            .help_heading(None);
        // clap does not pass a global option on to a command that has an argument with the same ID.
        let global = Arg::new("output").long("output-format").value_parser(value_parser!(Format)).hide(true);
        A::augment_args(command).arg(own).arg(global)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<A: OutputFlag> FromArgMatches for WithOutputFlag<A> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = A::from_arg_matches(matches)?;
        for value in values(matches).filter(|value| as_format(value).is_none()) {
            args.set_output(value).map_err(|reason| {
                let text = format!("invalid value '{}' for '--output': {reason}\n", value.to_string_lossy());
                clap::Error::raw(ErrorKind::ValueValidation, text)
            })?;
        }
        Ok(Self(args))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The output format that the command's own `-o` selects, if it has one.
pub(crate) fn format(matches: &ArgMatches) -> Option<Format> {
    match matches.subcommand() {
        Some((_, below)) => format(below),
        None => values(matches).filter_map(|value| as_format(value)).last(),
    }
}

fn values(matches: &ArgMatches) -> impl Iterator<Item = &OsString> {
    matches.try_get_many(ID).ok().flatten().into_iter().flatten()
}

fn as_format(value: &OsStr) -> Option<Format> {
    Format::from_str(value.to_str()?, false).ok()
}

/// The value as text.
pub(crate) fn text(value: &OsStr) -> Result<&str, String> {
    value.to_str().ok_or_else(|| "it is not valid UTF-8".to_owned())
}

/// Sets the one file that a command writes to.
pub(crate) fn set_file(file: &mut Option<PathBuf>, value: &OsStr) -> Result<(), String> {
    if value.is_empty() {
        return Err("expected a file name".to_owned());
    }
    match file.replace(value.into()) {
        Some(other) => Err(format!("the archive is already written to {}", other.display())),
        None => Ok(()),
    }
}
