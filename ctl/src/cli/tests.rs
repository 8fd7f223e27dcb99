//! The spellings that the command line accepts.

use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches};

use super::shortcuts::Shortcut;
use super::{Cli, Command, Deferred};
use crate::output::Format;

fn read(line: &str) -> Result<Cli, clap::Error> {
    let line: Vec<_> = format!("ctl {line}").split(' ').map(Into::into).collect();
    Cli::from_arg_matches(&super::parse(&line)?)
}

/// Everything that a command line says, in a form that is the same with and without a shortcut.
fn meaning(line: &str) -> String {
    let Cli { global, command } = read(line).unwrap_or_else(|error| panic!("{line}: {error}"));
    let command = match command {
        Command::Shortcut(Shortcut::Container(group)) => Command::Container(Deferred(group)),
        Command::Shortcut(Shortcut::Image(group)) => Command::Image(Deferred(group)),
        other => other,
    };
    format!("{global:?} {command:?}")
}

fn help(line: &str) -> String {
    read(&format!("{line} --help")).expect_err("help is no command").to_string()
}

#[test]
fn the_grammar_is_consistent() {
    Cli::command().debug_assert();
    super::for_parsing().debug_assert();
}

#[test]
fn every_length_of_time_may_be_a_duration() {
    cli_reference::durations::check(&Cli::command());
}

/// Pairs of command lines that mean the same.
const SYNONYMS: &[[&str; 2]] = &[
    // A number is seconds.
    ["stop -t 90 c", "stop -t 1m30s c"],
    ["run --stop-timeout 120 i", "run --stop-timeout 2m i"],
    ["node drain --timeout 600 n", "node drain n"],
    ["cluster token --ttl 86400", "cluster token --ttl 1d"],
    // The whole cluster.
    ["volume ls --all-nodes", "volume ls --cluster"],
    // Switches with values.
    [
        "run --rm=true --publish-all=false --init=true -it i sh --login=x",
        "run --rm --init -it i sh --login=x",
    ],
    ["--stale=true service ls --quiet=1", "service ls -q --stale"],
    ["volume rm -f=false v", "volume rm v"],
    // Swarm's names for limits.
    [
        "service create --limit-memory 64m --limit-cpu=0.5 --limit-pids 9 --cap NET_RAW i",
        "service create --memory 64m --cpus=0.5 --pids-limit 9 --cap-add NET_RAW i",
    ],
    ["service update --limit-memory 64m s", "service update --memory 64m s"],
    ["service plan --limit-cpu 2 -e A=1 s", "service plan --cpus 2 --env-add A=1 s"],
    // The names of `service create` in `service update`.
    [
        "service update --env A=1 -e B=2 --env-add C=3 s",
        "service update --env-add A=1 --env-add B=2 --env-add C=3 s",
    ],
    ["service update -l a=b --label=c=d s", "service update --label-add a=b --label-add c=d s"],
    ["service update -p 80:80 --publish 81:81 s", "service update --publish-add 80:80 --publish-add 81:81 s"],
    ["service update --secret a --config b s", "service update --secret-add a --config-add b s"],
    [
        "service update --network n --route a.example=80 s",
        "service update --network-add n --route-add a.example=80 s",
    ],
    ["service update --host a:10.0.0.1 --group g s", "service update --host-add a:10.0.0.1 --group-add g s"],
    [
        "service update --mount dst=/a --dns 10.0.0.1 s",
        "service update --mount-add dst=/a --dns-add 10.0.0.1 s",
    ],
    // What Docker means by -o.
    ["image save -o a.tar i", "image save --file a.tar i"],
    ["save i --output=a.tar", "image save --file a.tar i"],
    ["export -o=a.tar c", "container export --file a.tar c"],
    ["build -o out --output type=tar,dest=a .", "image build --export out --export type=tar,dest=a ."],
    ["network create -o parent=eth0 -o encrypted n", "network create --opt parent=eth0 --opt encrypted n"],
    ["volume create -o size=1g v", "volume create --opt size=1g v"],
    // The output format, on those commands too.
    ["build -o json .", "-o json image build ."],
    ["build -ojson -o out .", "-o json image build --export out ."],
    ["-o json build -o out .", "image -o json build --export out ."],
    ["volume create --output json v", "-o json volume create v"],
    ["-o json network create -o table n", "network create n"],
    // Shortcuts with aliases and global options.
    ["list -a", "container ls -a"],
    ["remove c", "container rm c"],
    ["--context stop stop --node n c", "container --node n stop c --context stop"],
    ["builder prune --keep-storage 1g", "builder prune --keep 1g"],
];

#[test]
fn synonyms_mean_the_same() {
    for [one, other] in SYNONYMS {
        assert_eq!(meaning(one), meaning(other), "{one}");
    }
    assert_eq!(read("build -o json .").unwrap().global.output, Format::Json);
}

#[test]
fn container_and_image_commands_work_without_their_group() {
    let container = "run i,create i -v,exec c sh,attach c,start -a c,ls,stats,logs c,cp c:/a b,diff c,export c,commit c i,\
                     stop -t 1 c,restart c,kill c,pause c,unpause c,wait c,rename c d,update -m 1g c,port c,\
                     port-forward c 80,prune -f,rm -f c";
    let image = "build .,pull i,push i,distribute i,history i,tag i i:2,save i,load -i a.tar";
    for (group, lines) in [("container", container), ("image", image)] {
        for line in lines.split(',') {
            assert_eq!(meaning(line), meaning(&format!("{group} {line}")));
        }
    }
}

#[test]
fn what_people_type_after_docker_compose_is_understood() {
    for line in [
        "-f a.yaml -f b.yaml --env-file x.env --profile p up -d --wait --build --remove-orphans --force-recreate web",
        "-p shop up -d --no-deps --pull always --quiet-pull --scale web=3 web",
        "-p shop down -v --rmi local --remove-orphans",
        "--context c -p shop ps -a --format json web",
        "-p shop logs -f --tail=100 --no-color --no-log-prefix -t web db",
        "-p shop exec -T -u root -e A=1 --index 2 db psql -U postgres",
        "-p shop run --rm --no-deps -it --entrypoint sh web -c ls",
        "-p shop restart --no-deps web db",
        "-p shop cp web:/a .",
        "-p shop config --services",
        "-p shop env set A=1",
        "-f a.yaml stack cancel",
    ] {
        let words: Vec<_> = format!("ctl {line}").split(' ').map(Into::into).collect();
        let (cli, _) = super::read(&words).unwrap_or_else(|error| panic!("{line}: {error}"));

        assert!(matches!(cli.command, Command::Compose(_)), "{line}");
    }
}

#[test]
fn mistakes_are_refused() {
    for (line, kind) in [
        ("nonsense web", ErrorKind::InvalidSubcommand),
        ("image stop web", ErrorKind::InvalidSubcommand),
        ("run --rm=maybe i", ErrorKind::ValueValidation),
        ("run --limit-cpu 1 i", ErrorKind::UnknownArgument),
        ("service update --colour red s", ErrorKind::UnknownArgument),
        ("node update --label a=b n", ErrorKind::UnknownArgument),
        ("image ls -o a.tar", ErrorKind::InvalidValue),
        ("save -o a.tar --file b.tar i", ErrorKind::ValueValidation),
        ("volume create -o =x v", ErrorKind::ValueValidation),
        ("stop --node n --agent-socket s c", ErrorKind::ArgumentConflict),
        ("container", ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand),
        ("service", ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand),
    ] {
        assert_eq!(read(line).map(drop).map_err(|error| error.kind()), Err(kind), "{line}");
    }
}

#[test]
fn import_is_of_an_archive_unless_its_first_word_is_swarm() {
    let is_of_swarm = |line: &str| meaning(line).contains("Some(Swarm(");
    for line in [
        "import -",
        "import ./swarm a",
        "--context import import -m swarm a",
        "-ojson import a swarm -m x",
        "import help",
    ] {
        assert!(!is_of_swarm(line), "{line}");
    }
    for line in ["import swarm", "--stale import --context a swarm --dir b"] {
        assert!(is_of_swarm(line), "{line}");
    }
    let text = help("import");
    assert!(text.contains("<FILE> [IMAGE]") && text.contains("ctl import swarm"), "{text}");
}

#[test]
fn help_shows_aliases_and_plain_switches() {
    assert!(help("service create").contains("--limit-cpu"));
    assert!(help("service update").contains("-e, --env]"));
    assert!(!help("run").contains("--rm["));
}

#[test]
fn global_options_come_last_in_help_and_stale_only_where_it_matters() {
    for (line, has_stale) in
        [("build", false), ("run", false), ("deploy", false), ("service rm", false), ("service ls", true)]
    {
        let text = help(line);
        let (own, global) = text.split_once("\nGlobal options:\n").expect(&text);
        assert!(!own.contains("--context <NAME>") && global.contains("--context <NAME>"), "{text}");
        assert_eq!(global.contains("--stale"), has_stale, "{text}");
    }
}

#[test]
fn secrets_and_configs_have_their_own_help() {
    for verb in ["", " create", " inspect", " update", " rm"] {
        assert!(!help(&format!("secret{verb}")).contains("config"), "{verb}");
        assert!(!help(&format!("config{verb}")).to_lowercase().contains("secret"), "{verb}");
    }
}

/// The values of one argument of the command that a line names.
fn argument_of(line: &str, argument: &str) -> Result<String, String> {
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
        for begin in ["run --rm", "run -e A=b --", "container run", "create", "service create --replicas 3"] {
            assert_eq!(argument_of(&format!("ctl {begin} it {program}"), "image"), expected, "{begin}");
        }
        for begin in ["exec -it", "container exec", "exec -u 5 --"] {
            assert_eq!(argument_of(&format!("ctl {begin} it {program}"), "container"), expected, "{begin}");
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
        let said = argument_of(line, "image").expect_err("something is missing");
        assert!(said.contains(missing) && said.contains("Usage: ctl"), "{line}: {said}");
    }
}

/// A command's own option would be read as the global one, with the global one's type.
#[test]
fn no_command_has_an_option_that_is_called_like_a_global_one() {
    /// See `WithOutputFlag`, whose placeholder has the global option's type.
    fn is_placeholder(argument: &clap::Arg) -> bool {
        argument.get_long() == Some("output-format")
    }
    fn walk(command: &clap::Command, globals: &[&str]) {
        for argument in
            command.get_arguments().filter(|argument| !argument.is_global_set() && !is_placeholder(argument))
        {
            let name = command.get_name();
            let id = argument.get_id().as_str();
            assert!(!globals.contains(&id), "{name} has an --{id} of its own");
        }
        command.get_subcommands().for_each(|command| walk(command, globals));
    }
    let cli = Cli::command();
    let globals: Vec<&str> =
        cli.get_arguments().filter(|one| one.is_global_set()).map(|one| one.get_id().as_str()).collect();
    assert!(globals.contains(&"agent_socket") && globals.len() >= 3, "{globals:?}");
    cli.get_subcommands().for_each(|command| walk(command, &globals));
}

#[test]
fn the_grammar_of_run_alone_reads_a_line_as_the_whole_one_does() {
    use clap::FromArgMatches as _;

    let words = |line: &str| line.split(' ').map(Into::into).collect::<Vec<_>>();
    let read = |matches| format!("{:?}", Cli::from_arg_matches(&matches).unwrap());
    for line in [
        "ctl run --rm=true -it -v a:/b -c 2 image sh --help",
        "ctl run --node n1 -d image",
        "ctl -o json container --node n1 run -e A=1 image run",
        "ctl container run --agent-socket /s --init=false image",
    ] {
        let whole = super::for_parsing().try_get_matches_from(words(line)).unwrap();
        assert_eq!(super::parse_run(&words(line)).map(read), Some(read(whole)), "{line}");
    }
    for line in [
        "ctl service run web",
        "ctl run --help",
        "ctl run --version",
        "ctl run -V",
        "ctl -H host run image",
        "ctl container rm run",
    ] {
        assert!(super::parse_run(&words(line)).is_none(), "{line}");
    }
}
