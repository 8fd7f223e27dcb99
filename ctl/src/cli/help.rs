//! What `--help` shows beyond the grammar itself: the commands in groups, and examples.

mod examples;
#[cfg(test)]
mod snapshots;

use std::fmt::Write as _;

use clap::Command;
use clap::builder::StyledStr;

/// The headings of `ctl --help` with their commands. Verbs of `container` and `image` may stand here without their group.
const GROUPS: [(&str, &[&str]); 9] = [
    ("In a project's folder", &["up", "down", "env", "compose"]),
    ("Run containers", &["run", "exec", "ps", "logs", "start", "stop", "rm", "cp", "inspect", "container"]),
    (
        "Images and builds",
        &["build", "images", "pull", "push", "tag", "rmi", "login", "logout", "image", "builder"],
    ),
    ("Networks and volumes", &["network", "volume"]),
    ("Run services", &["deploy", "stack", "service", "route", "secret", "config", "registry", "trust"]),
    (
        "Operate the cluster",
        &["dev", "cluster", "node", "controller", "backup", "user", "issuer", "audit", "import"],
    ),
    ("Monitor and troubleshoot", &["status", "dashboard", "top", "stats", "events", "alert", "support"]),
    ("Inspect a host", &["info", "system", "version"]),
    ("Set up ctl", &["context", "completion"]),
];

/// The grammar as help texts show it. It is not used to read arguments.
pub(super) fn for_help(grammar: Command) -> Command {
    let grammar = examples::add(grammar, "");
    let template = template(&grammar);
    grammar.help_template(template)
}

fn template(grammar: &Command) -> StyledStr {
    let header = grammar.get_styles().get_header();
    let literal = grammar.get_styles().get_literal();
    let mut text = StyledStr::from("{about}\n\n{usage-heading} {usage}\n");
    // Writing to a string cannot fail.
    for (heading, names) in GROUPS {
        let _ = writeln!(text, "\n{header}{heading}:{header:#}");
        for name in names {
            let about = find(grammar, name).and_then(Command::get_about).cloned().unwrap_or_default();
            let _ = writeln!(text, "  {literal}{name:<12}{literal:#}{about}");
        }
    }
    let _ = write!(text, "\n{header}Options:{header:#}\n{{options}}\n\n");
    text.push_str(
        "In a project's folder, ps, logs, exec, run, restart, cp and port-forward take its services.\n",
    );
    text.push_str(
        "All commands of `ctl container` and `ctl image` also work without that word: `ctl kill web`.\n",
    );
    text.push_str("Run `ctl COMMAND --help` for more information on a command.\n");
    text
}

/// The command that `ctl NAME` runs.
fn find<'g>(grammar: &'g Command, name: &str) -> Option<&'g Command> {
    let within = |group| grammar.find_subcommand(group)?.find_subcommand(name);
    grammar.find_subcommand(name).or_else(|| within("container")).or_else(|| within("image"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::{Cli, parse};

    fn help(line: &str) -> String {
        let line: Vec<_> = line.split(' ').map(Into::into).collect();
        parse(&line).expect_err("help is no command").to_string()
    }

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let grammar = Cli::command();
        let listed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        for command in grammar.get_subcommands().filter(|command| !command.is_hide_set()) {
            let name = command.get_name();
            assert_eq!(listed.iter().filter(|one| **one == name).count(), 1, "{name}");
        }
        for name in listed {
            assert!(find(&grammar, name).and_then(Command::get_about).is_some(), "{name}");
        }
        for_help(grammar).debug_assert();
    }

    #[test]
    fn each_way_to_ask_for_help_shows_the_groups() {
        for line in ["ctl --help", "ctl -h", "ctl help", "ctl"] {
            let text = help(line);
            assert!(text.contains("\nRun services:\n  deploy      Build and deploy"), "{line}: {text}");
            assert!(text.contains("--context <NAME>") && !text.contains("Commands:"), "{line}: {text}");
        }
        assert!(help("ctl service --help").contains("Commands:"));
    }

    #[test]
    fn output_is_shown_as_what_it_means_for_the_command() {
        for (line, value) in [
            ("ctl build --help", "DESTINATION"),
            ("ctl help image build", "DESTINATION"),
            ("ctl save -h", "FILE"),
            ("ctl container export --help", "FILE"),
            ("ctl volume create --help", "KEY=VALUE"),
            ("ctl image ls --help", "FORMAT"),
        ] {
            let text = help(line);
            assert!(text.contains(&format!("-o, --output <{value}>")), "{line}: {text}");
            assert_eq!(text.matches("--output <").count(), 1, "{line}: {text}");
        }
    }
}
