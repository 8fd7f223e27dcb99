//! Docker's commands and global options that `ctl` refuses, each with the reason and what to do instead.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::error::{CommandError, Kind};

/// Commands or options that are refused for one reason.
struct Absent {
    /// What follows `ctl`: a command, a group and its command, or an option.
    names: &'static [&'static str],
    reason: &'static str,
    instead: &'static str,
}

const ABSENT: &[Absent] = &[
    Absent {
        names: &["buildx", "bake"],
        reason: "build images with `ctl build`, or with Docker's own client",
        instead: "ctl build -t app .",
    },
    Absent {
        names: &["checkpoint"],
        reason: "checkpoints are not supported",
        instead: "to freeze a container in memory:  ctl pause CONTAINER",
    },
    Absent {
        names: &["compose build", "compose create", "compose pull", "compose push", "compose watch"],
        reason: "`ctl up` builds the images, and brings them to the nodes that need them",
        instead: "ctl up -d;  for newer images of the same tags, add --pull always;  to keep files in step:  ctl up --watch",
    },
    Absent {
        names: &["compose start", "compose stop"],
        reason: "the cluster keeps a service's replicas running, so a service is stopped by their number",
        instead: "to stop one:  ctl service scale STACK_SERVICE=0;  to start all:  ctl up -d",
    },
    Absent {
        names: &["manifest"],
        reason: "ctl does not edit manifest lists; `docker manifest` talks only to the registry, and still works",
        instead: "to publish a multi-platform image:  ctl build --platform linux/amd64,linux/arm64 --push -t NAME .",
    },
    Absent {
        names: &["plugin"],
        reason: "the engine does not install or manage plugins",
        instead: "run a volume plugin as a service of the host, and name it:  ctl volume create --driver NAME",
    },
    Absent {
        names: &["search"],
        reason: "searching registries is not supported; pull an image by its full name",
        instead: "ctl pull registry.example/team/app:1",
    },
    Absent {
        names: &["swarm"],
        reason: "these commands are under `ctl cluster`",
        instead: "ctl cluster init;  a token for further hosts:  ctl cluster token;  on each of them:  ctl cluster join",
    },
    Absent {
        names: &["trust inspect", "trust key", "trust revoke", "trust sign", "trust signer"],
        reason: "images are neither signed nor verified with Docker Content Trust",
        instead: "sign with cosign, and require that:  ctl trust require REGISTRY/REPOSITORY --key cosign.pub",
    },
    Absent {
        names: &["volume update"],
        reason: "it changes CSI cluster volumes, which are not supported, and a local volume cannot be changed",
        instead: "create another one and copy the data:  ctl volume create",
    },
    Absent {
        names: &["--host", "--tls", "--tlsverify", "--tlscacert", "--tlscert", "--tlskey"],
        reason: "ctl does not connect to Docker's API; a context holds its addresses and certificates",
        instead: "use --context NAME, --node NODE or --agent-socket SOCKET; see  ctl context create --help",
    },
    Absent {
        names: &["-c"],
        reason: "some commands have a -c of their own",
        instead: "write it in full:  ctl --context NAME ...",
    },
    Absent {
        names: &["--config"],
        reason: "ctl keeps its contexts in one file, not in Docker's configuration directory",
        instead: "choose that file:  ROADSTEAD_CONFIG=FILE ctl ...",
    },
    Absent {
        names: &["--debug", "--log-level"],
        reason: "ctl writes no log of its own",
        instead: "see the agent's log:  journalctl -u roadstead-agent",
    },
];

fn names() -> impl Iterator<Item = &'static str> {
    ABSENT.iter().flat_map(|absent| absent.names).copied()
}

/// Adds them to the grammar, hidden. A refused command takes any arguments.
pub(super) fn add_to(root: Command) -> Command {
    ABSENT.iter().fold(root, |root, absent| {
        absent.names.iter().fold(root, |root, name| match name.split_once(' ') {
            Some((group, name)) => {
                root.mut_subcommand(group, |group| group.subcommand(command(name, absent)))
            }
            None if name.starts_with('-') => root.arg(option(name)),
            None => root.subcommand(command(name, absent)),
        })
    })
}

/// `ctl help NAME` prints the reason.
fn command(name: &'static str, absent: &Absent) -> Command {
    let rest = Arg::new("rest").num_args(0..).trailing_var_arg(true).allow_hyphen_values(true);
    let help = format!("There is no such command: {}\n  {}", absent.reason, absent.instead);
    Command::new(name).hide(true).disable_help_flag(true).override_help(help).arg(rest)
}

fn option(name: &'static str) -> Arg {
    let option = Arg::new(name).long(name.trim_start_matches('-')).hide(true);
    match name {
        "-c" => option.long(None).short('c'),
        "--debug" => option.short('D').action(ArgAction::Count),
        "--tls" | "--tlsverify" => option.action(ArgAction::Count),
        "--host" => option.short('H'),
        "--log-level" => option.short('l'),
        _ => option,
    }
}

/// Fails if the command line has one of them; [`absent`] explains that error.
pub(super) fn check(matches: &ArgMatches) -> Result<(), clap::Error> {
    let is_given = |name: &&str| match name.split_once(' ') {
        Some((group, name)) => matches
            .subcommand()
            .is_some_and(|(given, below)| given == group && below.subcommand_name() == Some(name)),
        None if name.starts_with('-') => matches.value_source(name) == Some(ValueSource::CommandLine),
        None => matches.subcommand_name() == Some(*name),
    };
    let Some(name) = names().find(is_given) else { return Ok(()) };
    let mut error = clap::Error::new(ErrorKind::InvalidSubcommand);
    error.insert(ContextKind::Custom, ContextValue::String(name.to_owned()));
    Err(error)
}

/// The explanation for an error of [`parse`](super::parse) that is about a refused command or global option.
pub fn absent(error: &clap::Error) -> Option<CommandError> {
    let Some(ContextValue::String(name)) = error.get(ContextKind::Custom) else { return None };
    let absent = ABSENT.iter().find(|absent| absent.names.contains(&name.as_str()))?;
    Some(
        CommandError::new(Kind::Usage, format!("there is no `ctl {name}`: {}", absent.reason))
            .hint(absent.instead),
    )
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn explanation(line: &str) -> Option<String> {
        let line: Vec<_> = line.split(' ').map(Into::into).collect();
        crate::cli::parse(&line).err().and_then(|error| absent(&error)).map(|error| error.to_string())
    }

    #[test]
    fn a_refused_command_is_named_whatever_follows_it() {
        for (line, name) in [
            ("buildx build .", "buildx"),
            ("compose -f a.yaml stop web", "compose stop"),
            ("manifest --help", "manifest"),
            ("--context c trust sign web", "trust sign"),
            ("volume --node n1 update --availability pause v", "volume update"),
            ("-H tcp://127.0.0.1:1 ps", "--host"),
            ("--tlsverify ps", "--tlsverify"),
        ] {
            let text = explanation(&format!("ctl {line}")).expect(line);
            assert!(text.starts_with(&format!("there is no `ctl {name}`: ")), "{text}");
        }
        for line in ["ctl nonsense", "ctl run", "ctl run bake", "ctl network update", "ctl image trust"] {
            assert_eq!(explanation(line), None, "{line}");
        }
    }

    #[test]
    fn no_existing_command_is_refused() {
        let grammar = crate::cli::Cli::command();
        for name in names() {
            assert!(
                name.split(' ').try_fold(&grammar, |group, word| group.find_subcommand(word)).is_none(),
                "{name}"
            );
        }
    }
}
