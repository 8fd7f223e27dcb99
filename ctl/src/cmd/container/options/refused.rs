//! Docker's options that `ctl` refuses, each with the reason and what to do instead, so that nobody who brings a
//! command along gets only "unexpected argument".

use std::marker::PhantomData;

use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::error::{CommandError, Kind};

/// An option that is refused.
#[derive(Debug)]
pub(in crate::cmd) struct Refusal {
    name: &'static str,
    short: Option<char>,
    form: Form,
    reason: &'static str,
}

/// How an option is written, and when it is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    /// Takes a value; always refused.
    Valued,
    /// A switch that is refused when it is on.
    Switch,
    /// A switch that describes what happens anyway; only `--NAME=false` is refused.
    AlwaysOn,
}

/// An option with a value.
pub(in crate::cmd) const fn valued(name: &'static str, reason: &'static str) -> Refusal {
    Refusal { name, short: None, form: Form::Valued, reason }
}

/// A switch; `--NAME=false` is accepted.
pub(in crate::cmd) const fn switch(name: &'static str, reason: &'static str) -> Refusal {
    Refusal { name, short: None, form: Form::Switch, reason }
}

impl Refusal {
    /// The same option with a short name.
    pub(in crate::cmd) const fn short(self, short: char) -> Self {
        Self { short: Some(short), ..self }
    }
}

/// `--disable-content-trust`, which is on by default in Docker too.
pub(in crate::cmd) const CONTENT_TRUST: Refusal = Refusal {
    name: "disable-content-trust",
    short: None,
    form: Form::AlwaysOn,
    reason: "images are neither signed nor verified with Docker Content Trust; use cosign and `ctl trust require`",
};

const CHECKPOINT: &str = "checkpoints are not supported; use pause, or restart the container";
/// Why link-local addresses are refused.
pub(in crate::cmd) const LINK_LOCAL: &str =
    "nothing routes to such addresses; --ip and --ip6 give fixed ones";
const WINDOWS: &str = "it is an option for Windows containers";
const KERNEL_MEMORY: &str = "it was deprecated in Linux 5.4; --memory counts the kernel's memory too";

/// The options of one verb that are not taken.
pub(in crate::cmd) trait List {
    /// All of them.
    const ALL: &'static [Refusal];
}

/// Of `run` and `create`.
#[derive(Debug, Default)]
pub(in crate::cmd) struct OfCreate;

impl List for OfCreate {
    const ALL: &'static [Refusal] = &[
        valued("cgroup-manager", "cgroups are written directly; there is no manager to choose"),
        valued("cpu-count", WINDOWS),
        valued("cpu-percent", WINDOWS),
        CONTENT_TRUST,
        valued("io-maxbandwidth", WINDOWS),
        valued("io-maxiops", WINDOWS),
        valued("isolation", WINDOWS),
        valued("kernel-memory", KERNEL_MEMORY),
        valued("kernel-memory-tcp", KERNEL_MEMORY),
        valued(
            "link",
            "containers of one network find each other by name; use --network, and --network-alias for another name",
        ),
        valued("link-local-ip", LINK_LOCAL),
        valued("runtime", "the agent is its own runtime; `ctl container run` has no other"),
        switch(
            "use-api-socket",
            "it would give the container the whole host; mount a socket on purpose with --volume",
        ),
    ];
}

/// Of `pull` and `push`.
#[derive(Debug, Default)]
pub(in crate::cmd) struct OfTransfer;

impl List for OfTransfer {
    const ALL: &'static [Refusal] = &[CONTENT_TRUST];
}

/// Of `update`.
#[derive(Debug, Default)]
pub(in crate::cmd) struct OfUpdate;

impl List for OfUpdate {
    const ALL: &'static [Refusal] = &[valued("kernel-memory", KERNEL_MEMORY)];
}

/// Of `start`.
#[derive(Debug, Default)]
pub(in crate::cmd) struct OfStart;

impl List for OfStart {
    const ALL: &'static [Refusal] = &[valued("checkpoint", CHECKPOINT), valued("checkpoint-dir", CHECKPOINT)];
}

/// Of `rm`.
#[derive(Debug, Default)]
pub(in crate::cmd) struct OfRemove;

impl List for OfRemove {
    const ALL: &'static [Refusal] = &[switch(
        "link",
        "only Docker's client removes links: run `docker rm --link NAME/ALIAS` against the agent's Docker socket",
    )
    .short('l')];
}

/// Of `service create` and `update`.
#[derive(Debug, Clone, Default)]
pub(in crate::cmd) struct OfService;

impl List for OfService {
    const ALL: &'static [Refusal] = &[valued("credential-spec", WINDOWS), valued("isolation", WINDOWS)];
}

/// Of `service logs`.
#[derive(Debug, Clone, Default)]
pub(in crate::cmd) struct OfServiceLogs;

impl List for OfServiceLogs {
    const ALL: &'static [Refusal] =
        &[switch("no-resolve", "lines have the names of nodes; `ctl node ls` has their ids")];
}

/// Of `service inspect`, `node inspect`, `secret inspect` and `config inspect`.
#[derive(Debug, Clone, Default)]
pub(in crate::cmd) struct OfInspect;

impl List for OfInspect {
    const ALL: &'static [Refusal] = &[switch(
        "pretty",
        "it always prints JSON; --format prints a part of it, and `ls` and `ps` have tables",
    )];
}

/// Of `secret create` and `config create`.
#[derive(Debug, Clone, Default)]
pub(in crate::cmd) struct OfFile;

impl List for OfFile {
    const ALL: &'static [Refusal] =
        &[valued("driver", "the controllers keep secrets themselves, encrypted").short('d')];
}

/// The refused options of `L` that a command line has.
#[derive(Debug, Clone, Default)]
pub(in crate::cmd) struct Refused<L> {
    given: Vec<&'static Refusal>,
    list: PhantomData<L>,
}

impl<L: List> clap::Args for Refused<L> {
    fn augment_args(command: Command) -> Command {
        L::ALL.iter().fold(command, |command, refusal| {
            let argument = Arg::new(refusal.name).long(refusal.name).short(refusal.short).hide(true);
            command.arg(match refusal.form {
                Form::Valued => argument.action(ArgAction::Append).allow_hyphen_values(true),
                Form::Switch => argument.action(ArgAction::SetTrue),
                Form::AlwaysOn => argument
                    .num_args(0..=1)
                    .require_equals(true)
                    .value_parser(BoolishValueParser::new())
                    .default_value("true")
                    .default_missing_value("true"),
            })
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<L: List> clap::FromArgMatches for Refused<L> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = L::ALL.iter().filter(|refusal| match refusal.form {
            Form::Valued => matches.contains_id(refusal.name),
            Form::Switch => matches.get_flag(refusal.name),
            Form::AlwaysOn => !matches.get_flag(refusal.name),
        });
        Ok(Self { given: given.collect(), list: PhantomData })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl<L: List> Refused<L> {
    /// The first of them as an error.
    pub(in crate::cmd) fn check(&self) -> Result<(), CommandError> {
        match self.given.first() {
            Some(Refusal { name, form, reason, .. }) => {
                let value = if *form == Form::AlwaysOn { "=false" } else { "" };
                Err(CommandError::new(Kind::Usage, format!("--{name}{value} is not taken: {reason}")))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, FromArgMatches};

    use super::*;

    fn each_says_why<L: List>() {
        for refusal in L::ALL {
            let command =
                Refused::<L>::augment_args(Command::new("run").arg(Arg::new("image").required(true)));
            let value = match refusal.form {
                Form::Valued => " -1",
                Form::Switch => "",
                Form::AlwaysOn => "=false",
            };
            let line = format!("run --{}{value} image", refusal.name);
            let line = line.split(' ');
            let matches = command.try_get_matches_from(line).expect("it parses, and leaves the image alone");
            let refused = Refused::<L>::from_arg_matches(&matches).expect("it parses");
            let error = refused.check().unwrap_err().to_string();
            assert!(error.contains(refusal.name) && error.contains(refusal.reason), "{error}");
        }
    }

    #[test]
    fn a_refused_option_says_why() {
        each_says_why::<OfCreate>();
        each_says_why::<OfUpdate>();
        each_says_why::<OfStart>();
        each_says_why::<OfRemove>();
        each_says_why::<OfService>();
        each_says_why::<OfServiceLogs>();
        each_says_why::<OfInspect>();
        each_says_why::<OfFile>();
    }

    #[test]
    fn what_asks_for_the_default_is_not_refused() {
        for line in ["run", "run --disable-content-trust", "run --disable-content-trust=true"] {
            let command = Refused::<OfCreate>::augment_args(Command::new("run"));
            let matches = command.get_matches_from(line.split(' '));
            assert!(Refused::<OfCreate>::from_arg_matches(&matches).unwrap().check().is_ok(), "{line}");
        }
    }
}
