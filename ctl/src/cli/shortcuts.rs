//! The commands of `ctl container` and `ctl image` at the top level, where Docker has them too: `ctl stop`, `ctl build`.

use clap::{ArgMatches, Command, FromArgMatches, Subcommand};

use crate::cmd::{container, image};
use crate::global::{OnHost, node_option};

/// The shortcuts that are not hidden, so that the reference describes them.
const VISIBLE: [&str; 5] = ["run", "exec", "logs", "pull", "push"];

/// Names of container and image commands that are top-level commands of their own.
const TAKEN: [&str; 4] = ["events", "import", "inspect", "top"];

/// A command that was given without its group.
#[derive(Debug)]
pub enum Shortcut {
    /// Of `ctl container`.
    Container(OnHost<container::Command>),
    /// Of `ctl image`.
    Image(OnHost<image::Command>),
}

/// The group whose command `ctl NAME` is a shortcut for. If both groups have the name, containers are meant.
pub fn group_of(name: &str) -> Option<&'static str> {
    if TAKEN.contains(&name) {
        None
    } else if container::Command::has_subcommand(name) {
        Some("container")
    } else {
        image::Command::has_subcommand(name).then_some("image")
    }
}

/// Adds the shortcuts for the commands `C` of `group`.
fn add<C: Subcommand>(root: Command, group: &'static str) -> Command {
    let mut commands = C::augment_subcommands(Command::new(group));
    let commands =
        commands.get_subcommands_mut().filter(|command| group_of(command.get_name()) == Some(group));
    commands.map(std::mem::take).fold(root, |root, command| {
        let name = command.get_name();
        let command = match command.get_about() {
            Some(about) if VISIBLE.contains(&name) => {
                let about = format!("{about} ({group} {name})");
                command.about(about)
            }
            // Its alias `ps` is a top-level command of its own.
            _ if name == "ls" => command.hide(true).alias(None).alias("list"),
            _ => command.hide(true),
        };
        root.subcommand(command.arg(node_option()))
    })
}

impl Subcommand for Shortcut {
    fn augment_subcommands(root: Command) -> Command {
        add::<image::Command>(add::<container::Command>(root, "container"), "image")
    }

    fn augment_subcommands_for_update(root: Command) -> Command {
        Self::augment_subcommands(root)
    }

    fn has_subcommand(name: &str) -> bool {
        group_of(name).is_some()
    }
}

impl FromArgMatches for Shortcut {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let node = matches.subcommand().and_then(|(_, own)| own.get_one::<String>("node")).cloned();
        Ok(match matches.subcommand_name().and_then(group_of) {
            Some("image") => {
                Self::Image(OnHost { node, command: image::Command::from_arg_matches(matches)? })
            }
            _ => Self::Container(OnHost { node, command: container::Command::from_arg_matches(matches)? }),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
