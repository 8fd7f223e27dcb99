//! The grammar of the command line: global options and the groups of commands.
//! Each command's own arguments stand in its file under `cmd/`.

mod absent;
mod help;

pub(crate) use absent::absent;

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, CommandFactory, Parser, Subcommand};

use crate::cmd;
use crate::global::Global;
use crate::global::{OnHost, Short};

/// Manage a Roadstead cluster, or the containers on a single host.
#[derive(Debug, Parser)]
#[command(name = "ctl", version, propagate_version = true, max_term_width = 100)]
pub struct Cli {
    /// Options of every command.
    #[command(flatten)]
    pub global: Global,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// Reads a command line. Switches may have a value, as scripts for Docker write them (`--rm=true`, `--init=false`);
/// that is tried only where it makes no sense otherwise, so that no help text shows it.
///
/// # Errors
/// What is wrong with it, or the help text that was asked for.
pub fn parse(line: &[OsString]) -> Result<ArgMatches, clap::Error> {
    if let Some(line) = with_image_import(line) {
        return parse(&line);
    }
    let plain = Cli::command().try_get_matches_from(line);
    match plain {
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
            ) =>
        {
            Err(help::for_help(Cli::command()).try_get_matches_from(line).err().unwrap_or(error))
        }
        Err(error) if error.kind() == ErrorKind::InvalidValue => match with_own_option(line) {
            Some(line) => Cli::command().try_get_matches_from(line).map_err(|_| error),
            None => Err(error),
        },
        // Docker has the verbs of containers and images at the top, too.
        Err(error) if error.kind() == ErrorKind::InvalidSubcommand => match with_group(line, &error) {
            Some(line) => match parse(&line) {
                Err(again) if again.kind() == ErrorKind::InvalidSubcommand => Err(error),
                other => other,
            },
            None => Err(error),
        },
        Err(error) if error.kind() == ErrorKind::UnknownArgument => match with_known_option(line, &error) {
            Some(line) => match parse(&line) {
                Err(again) if again.kind() == ErrorKind::UnknownArgument => Err(error),
                other => other,
            },
            None => Err(error),
        },
        Err(error) if error.kind() == ErrorKind::TooManyValues => {
            with_values(Cli::command()).try_get_matches_from(line).map_err(|_| error)
        }
        other => other,
    }
}

/// The same command line with `image` before `import`, unless `swarm` follows: the rest is Docker's `import FILE`.
fn with_image_import(line: &[OsString]) -> Option<Vec<OsString>> {
    // The place of the next word that is no global option.
    let next = |mut at: usize| loop {
        match line.get(at).and_then(|word| word.to_str()) {
            Some("--context" | "--agent-socket" | "--output" | "-o") => at += 2,
            Some(word) if is_global(word) => at += 1,
            word => return (at, word),
        }
    };
    let (at, Some("import")) = next(1) else { return None };
    (next(at + 1).1 != Some("swarm")).then(|| [&line[..at], &["image".into()], &line[at..]].concat())
}

fn is_global(word: &str) -> bool {
    ["--stale", "--context=", "--agent-socket=", "--output=", "-o"].iter().any(|name| word.starts_with(name))
}

/// The same command line with `container` or `image` before its verb, if that is one of theirs.
fn with_group(line: &[OsString], error: &clap::Error) -> Option<Vec<OsString>> {
    let Some(ContextValue::String(verb)) = error.get(ContextKind::InvalidSubcommand) else { return None };
    let grammar = Cli::command();
    let has_verb = |group: &&str| {
        grammar.find_subcommand(group).is_some_and(|group| group.find_subcommand(verb).is_some())
    };
    let group = ["container", "image"].into_iter().find(has_verb)?;
    let at = line.iter().position(|word| *word == **verb)?;
    let mut line = line.to_vec();
    line.insert(at, group.into());
    Some(line)
}

/// The same command line with the name that an option of services has here: Swarm calls limits otherwise, and what adds
/// to a list when a service is created is called `--env-add` and so on when it is changed.
fn with_known_option(line: &[OsString], error: &clap::Error) -> Option<Vec<OsString>> {
    let Some(ContextValue::String(unknown)) = error.get(ContextKind::InvalidArg) else { return None };
    let is_of_services = line.iter().any(|word| word == "service");
    let known = match unknown.as_str() {
        _ if !is_of_services => return None,
        "--limit-memory" => "--memory".to_owned(),
        "--limit-cpu" => "--cpus".to_owned(),
        "--limit-pids" => "--pids-limit".to_owned(),
        "-e" => "--env-add".to_owned(),
        "-l" => "--label-add".to_owned(),
        "-p" => "--publish-add".to_owned(),
        long if long.starts_with("--") && !long.ends_with("-add") => format!("{long}-add"),
        _ => return None,
    };
    let at = line
        .iter()
        .position(|word| word.to_str().is_some_and(|word| word.split('=').next() == Some(unknown)))?;
    let value = line[at].to_str()?.strip_prefix(unknown.as_str())?;
    let mut line = line.to_vec();
    line[at] = format!("{known}{value}").into();
    Some(line)
}

/// The same command line with what Docker means by `-o` there. Here it is how everything is printed, but these have
/// nothing to print.
fn with_own_option(line: &[OsString]) -> Option<Vec<OsString>> {
    let has = |word: &str| line.iter().any(|one| one == word);
    let own = match () {
        () if has("build") => "--export",
        () if has("save") || has("export") => "--file",
        () if has("create") && (has("network") || has("volume")) => "--opt",
        () => return None,
    };
    let renamed = |word: &OsString| match word.to_str() {
        Some("-o" | "--output") => own.into(),
        Some(text) => match text.strip_prefix("--output=").or_else(|| text.strip_prefix("-o=")) {
            Some(value) => format!("{own}={value}").into(),
            None => word.clone(),
        },
        None => word.clone(),
    };
    Some(line.iter().map(renamed).collect())
}

/// The same grammar with values for switches.
fn with_values(command: clap::Command) -> clap::Command {
    let valued = |argument: Arg| match argument.get_action() {
        ArgAction::SetTrue => argument
            .action(ArgAction::Set)
            .num_args(0..=1)
            .require_equals(true)
            .value_parser(clap::value_parser!(bool))
            .default_value("false")
            .default_missing_value("true"),
        _ => argument,
    };
    command.mut_args(valued).mut_subcommands(with_values)
}

/// The groups of commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a single-node development cluster on this machine until Ctrl-C
    Dev(cmd::dev::Args),
    /// Build and deploy a Compose file to the cluster (stack deploy)
    Deploy(cmd::stack::deploy::Args),
    /// Manage stacks: applications deployed from Compose files
    #[command(subcommand)]
    Stack(cmd::stack::Command),
    /// Manage services: sets of containers that the cluster keeps running
    #[command(subcommand)]
    Service(cmd::service::Command),
    /// Manage the nodes of the cluster
    #[command(subcommand)]
    Node(cmd::node::Command),
    /// Manage controllers, which store the cluster state (like Swarm managers)
    #[command(subcommand)]
    Controller(cmd::controller::Command),
    /// Manage secrets: small confidential files that only a service's tasks can read
    #[command(subcommand)]
    Secret(cmd::secret::Command),
    /// Manage configs: small configuration files for a service's tasks
    #[command(subcommand)]
    Config(cmd::secret::Command),
    /// Manage users and their access to the cluster
    #[command(subcommand)]
    User(cmd::user::Command),
    /// Show the audit log of the cluster
    #[command(subcommand)]
    Audit(cmd::audit::Command),
    /// Manage the cluster: settings, join tokens, backups and certificates
    #[command(subcommand)]
    Cluster(cmd::cluster::Command),
    /// Manage contexts, which select the cluster that ctl connects to
    #[command(subcommand)]
    Context(cmd::context::Command),
    /// Manage standalone containers on this host or on a node
    Container(OnHost<cmd::container::Command>),
    /// Manage images on this host or on a node
    Image(OnHost<cmd::image::Command>),
    /// Manage volumes on this host or on a node
    Volume(OnHost<cmd::volume::Command>),
    /// Manage networks on this host or on a node
    Network(OnHost<cmd::network::Command>),
    /// Manage the build cache on this host or on a node
    Builder(OnHost<cmd::builder::Command>),
    /// Show disk usage and remove unused data on this host or on a node
    System(OnHost<cmd::system::Command>),
    /// Run a command in a new container (container run)
    Run(Box<Short<cmd::container::RunArgs>>),
    /// Run a command in a running container (container exec)
    Exec(Box<Short<cmd::container::ExecArgs>>),
    /// List containers (container ls)
    Ps(Short<cmd::container::ListArgs>),
    /// Show the logs of a container (container logs)
    Logs(Short<cmd::container::LogsArgs>),
    /// List images (image ls)
    Images(Short<cmd::image::ListArgs>),
    /// Pull an image from a registry (image pull)
    Pull(Short<cmd::image::PullArgs>),
    /// Remove images (image rm)
    Rmi(Short<cmd::image::RemoveArgs>),
    /// Stream events from a host in real time
    Events(Short<cmd::container::EventsArgs>),
    /// Show details of containers, images, networks or volumes
    Inspect(Short<cmd::inspect::Args>),
    /// Show system information about a host, including missing features
    Info(Short<cmd::info::Args>),
    /// Show the versions of ctl, the agent and the controller
    Version(Short<cmd::version::Args>),
    /// Push an image to a registry (image push)
    Push(Short<cmd::image::PushArgs>),
    /// Log in to a registry and save the credentials
    Login(Short<cmd::login::LoginArgs>),
    /// Log out of a registry and remove the saved credentials
    Logout(cmd::login::LogoutArgs),
    /// Write stack files for a running Docker Swarm (import swarm), or create an image (import FILE)
    #[command(subcommand)]
    Import(cmd::import::Command),
    /// Print a shell completion script
    Completion(cmd::completion::Args),
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, FromArgMatches};

    #[test]
    fn the_grammar_is_consistent() {
        super::Cli::command().debug_assert();
        super::with_values(super::Cli::command()).debug_assert();
    }

    /// What a line has for the last of its commands, from the name on.
    fn last_words(line: &str, argument: &str) -> Result<String, String> {
        let line: Vec<_> = line.split(' ').map(Into::into).collect();
        let matches = super::parse(&line).map_err(|error| error.to_string())?;
        let mut level = &matches;
        while let Some((_, below)) = level.subcommand() {
            level = below;
        }
        let words = level.get_many::<String>(argument).into_iter().flatten();
        Ok(words.map(String::as_str).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn what_follows_an_image_or_a_container_belongs_to_its_program() {
        let programs = [
            "-c max_connections=200",
            "--version",
            "-e console.log(1+1)",
            "--help",
            "-- -e x",
            "--privileged",
            "--replicas 2",
            "--rm=true -o x --node n --context c",
            "sh -c --name=x --",
        ];
        for program in programs {
            let expected = Ok(format!("it {program}"));
            for begin in
                ["run --rm", "run -e A=b --", "container run", "create", "service create --replicas 3"]
            {
                assert_eq!(last_words(&format!("ctl {begin} it {program}"), "image"), expected, "{begin}");
            }
            for begin in ["exec -it", "container exec", "exec -u 5 --"] {
                assert_eq!(
                    last_words(&format!("ctl {begin} it {program}"), "container"),
                    expected,
                    "{begin}"
                );
            }
        }
    }

    #[test]
    fn a_missing_image_or_program_is_named() {
        for (line, missing) in [
            ("ctl run", "<IMAGE>"),
            ("ctl run --rm", "<IMAGE>"),
            ("ctl create --name a", "<IMAGE>"),
            ("ctl service create --replicas 2", "<IMAGE>"),
            ("ctl exec", "<CONTAINER> <COMMAND>"),
            ("ctl exec web", "<CONTAINER> <COMMAND>"),
        ] {
            let said = last_words(line, "image").expect_err("something is missing");
            assert!(said.contains(missing) && said.contains("Usage: ctl"), "{line}: {said}");
        }
    }

    #[test]
    fn switches_may_have_values() {
        let shown = |line: &str| {
            let line: Vec<_> = line.split(' ').map(Into::into).collect();
            let cli = super::parse(&line).and_then(|matches| super::Cli::from_arg_matches(&matches));
            cli.map(|cli| format!("{:?}", cli.command)).map_err(|error| error.to_string())
        };
        let with = shown("ctl run --rm=true --publish-all=false --init=true -it image sh --login=x")
            .expect("it parses");
        assert_eq!(with, shown("ctl run --rm --init -it image sh --login=x").expect("it parses"));
        for bad in ["ctl run --rm=maybe image", "ctl run --name=a=b --rm=1x image"] {
            assert!(shown(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn options_of_services_may_be_called_as_in_swarm_and_as_in_create() {
        let shown = |line: &str| {
            let line: Vec<_> = line.split(' ').map(Into::into).collect();
            let cli = super::parse(&line).and_then(|matches| super::Cli::from_arg_matches(&matches));
            cli.map(|cli| format!("{:?}", cli.command)).map_err(|error| error.to_string())
        };
        let swarm = "ctl service create --name a --limit-memory 64m --limit-cpu=0.5 --limit-pids 9 image";
        let ours = "ctl service create --name a --memory 64m --cpus=0.5 --pids-limit 9 image";
        assert_eq!(shown(swarm), Ok(shown(ours).expect("it parses")));
        let short = "ctl service update --env A=1 -e B=2 --mount type=tmpfs,target=/a a";
        let long = "ctl service update --env-add A=1 --env-add B=2 --mount-add type=tmpfs,target=/a a";
        assert_eq!(shown(short), Ok(shown(long).expect("it parses")));
        let unknown = shown("ctl service update --colour red a").expect_err("there is none");
        assert!(unknown.contains("'--colour'"), "{unknown}");
        assert!(shown("ctl node update --label a=b n1").is_err());
    }

    #[test]
    fn verbs_of_containers_are_found_where_docker_has_them() {
        let read = |line: &str| {
            let line: Vec<_> = line.split(' ').map(Into::into).collect();
            let cli = super::parse(&line).and_then(|matches| super::Cli::from_arg_matches(&matches));
            cli.map(|cli| format!("{:?}", cli.command)).map_err(|error| error.kind())
        };
        let container =
            ["stop -t 1 web", "rm -f web", "start -a web", "cp web:/a b", "top web", "create web -v"];
        let image =
            ["save -o a.tar web", "load -i a.tar", "tag web web:2", "history web", "import a.tar web"];
        let both = [("container", &container[..]), ("image", &image[..])];
        for (group, line) in
            both.iter().flat_map(|(group, lines)| lines.iter().map(move |line| (group, line)))
        {
            assert_eq!(read(&format!("ctl {line}")), read(&format!("ctl {group} {line}")), "{line}");
            assert!(read(&format!("ctl {line}")).is_ok(), "{line}");
        }
        for line in ["ctl nonsense web", "ctl image stop web"] {
            assert_eq!(read(line), Err(clap::error::ErrorKind::InvalidSubcommand), "{line}");
        }
    }

    #[test]
    fn import_is_of_an_image_unless_it_is_of_a_swarm() {
        let command = |line: &str| {
            let line: Vec<_> = line.split(' ').map(Into::into).collect();
            super::parse(&line).ok().and_then(|matches| matches.subcommand_name().map(str::to_owned))
        };
        for line in ["import -", "import ./swarm a", "--context import import -m swarm a", "-ojson import a"]
        {
            assert_eq!(command(&format!("ctl {line}")).as_deref(), Some("image"), "{line}");
        }
        for line in ["import swarm", "--stale import --context a swarm --dir b"] {
            assert_eq!(command(&format!("ctl {line}")).as_deref(), Some("import"), "{line}");
        }
    }

    #[test]
    fn an_archive_may_be_written_to_a_file_in_dockers_words() {
        let shown = |line: &str| {
            let line: Vec<_> = line.split(' ').map(Into::into).collect();
            let cli = super::parse(&line).and_then(|matches| super::Cli::from_arg_matches(&matches));
            cli.map(|cli| format!("{:?}", cli.command)).map_err(|error| error.to_string())
        };
        let expected = shown("ctl image save --file a.tar x").expect("it parses");
        for line in ["ctl image save -o a.tar x", "ctl image save x --output=a.tar"] {
            assert_eq!(shown(line), Ok(expected.clone()), "{line}");
        }
        let expected = shown("ctl container export --file a.tar x").expect("it parses");
        assert_eq!(shown("ctl container export -o a.tar x"), Ok(expected));
        assert!(shown("ctl image ls -o a.tar").is_err());
        let expected = shown("ctl network create --opt parent=eth0 --opt encrypted a").expect("it parses");
        assert_eq!(shown("ctl network create -o parent=eth0 -o encrypted a"), Ok(expected));
    }

    /// A command's own option would be read as the global one, with the global one's type.
    #[test]
    fn no_command_has_an_option_that_is_called_like_a_global_one() {
        fn walk(command: &clap::Command, globals: &[&str]) {
            for argument in command.get_arguments().filter(|argument| !argument.is_global_set()) {
                let name = command.get_name();
                let id = argument.get_id().as_str();
                assert!(!globals.contains(&id), "{name} has an --{id} of its own");
            }
            command.get_subcommands().for_each(|command| walk(command, globals));
        }
        let cli = super::Cli::command();
        let globals: Vec<&str> =
            cli.get_arguments().filter(|one| one.is_global_set()).map(|one| one.get_id().as_str()).collect();
        assert!(globals.contains(&"agent_socket") && globals.len() >= 3, "{globals:?}");
        cli.get_subcommands().for_each(|command| walk(command, &globals));
    }
}
