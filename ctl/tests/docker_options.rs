//! Every command and option of Docker 28 is known to `ctl`: accepted, or refused by name with a reason, never
//! "unexpected argument". `docker_options.txt` lists them.
#![cfg(test)]

use clap::{Arg, Command, CommandFactory};
use ctl::cli::{Cli, absent, parse};

/// Docker's commands that are refused together with all their subcommands and options.
const REFUSED: [&str; 10] = [
    "bake",
    "buildx",
    "checkpoint",
    "compose stop",
    "manifest",
    "plugin",
    "search",
    "swarm",
    "trust sign",
    "volume update",
];

/// Whether `ctl LINE` is refused by name.
fn is_refused(line: &str) -> bool {
    let line: Vec<_> = format!("ctl {line}").split(' ').map(Into::into).collect();
    parse(&line).is_err_and(|error| absent(&error).is_some())
}

/// What is wrong with one option of a command, written as in the list.
fn check_option(command: &Command, option: &str) -> Result<(), &'static str> {
    let names = option.trim_end_matches('=');
    let (long, short) = names.split_once(',').unwrap_or((names, ""));
    let has_name = |argument: &&Arg| {
        argument.get_long() == Some(long) || argument.get_all_aliases().unwrap_or_default().contains(&long)
    };
    let argument = command.get_arguments().find(has_name).ok_or("unknown")?;
    let takes_value = argument.get_action().takes_values() && !argument.is_require_equals_set();
    if takes_value != option.ends_with('=') {
        return Err(if takes_value { "takes a value, but is a switch in Docker" } else { "takes no value" });
    }
    let mut shorts = argument.get_all_short_aliases().unwrap_or_default();
    shorts.extend(argument.get_short());
    // `-o` is an option of its own that passes its value on to `--opt`.
    if long == "opt" {
        shorts.extend(command.get_arguments().filter_map(Arg::get_short).filter(|short| *short == 'o'));
    }
    match short.chars().all(|short| shorts.contains(&short)) {
        true => Ok(()),
        false => Err("lacks its short form"),
    }
}

#[test]
fn no_command_or_option_of_docker_is_unknown() {
    let grammar = Cli::command();
    let list = include_str!("docker_options.txt").replace("\n    ", " ");
    let mut problems = Vec::new();
    for entry in list.lines().filter(|line| !line.starts_with('#')) {
        let (paths, options) = entry.split_once(':').expect(entry);
        for path in paths.split(" | ").filter(|path| !REFUSED.contains(path)) {
            let Some(command) = path.split(' ').try_fold(&grammar, |group, name| group.find_subcommand(name))
            else {
                problems.push(format!("{path}: unknown"));
                continue;
            };
            for option in options.split_whitespace() {
                problems.extend(
                    check_option(command, option).err().map(|why| format!("{path} --{option}: {why}")),
                );
            }
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn the_other_commands_and_dockers_global_options_are_refused_by_name() {
    for command in REFUSED {
        assert!(is_refused(command) && is_refused(&format!("{command} ls --quiet -a x")), "{command}");
    }
    for option in [
        "-c c",
        "--config d",
        "-D",
        "-H h",
        "-l debug",
        "--tls",
        "--tlsverify",
        "--tlscacert f",
        "--tlscert f",
        "--tlskey f",
    ] {
        assert!(is_refused(&format!("{option} ps")), "{option}");
    }
}

#[test]
fn every_visible_option_has_help() {
    fn check(command: &Command) {
        for argument in command.get_arguments().filter(|argument| !argument.is_hide_set()) {
            assert!(argument.get_help().is_some(), "{} of {}", argument.get_id(), command.get_name());
        }
        command.get_subcommands().for_each(check);
    }
    check(&Cli::command());
}
