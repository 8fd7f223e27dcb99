//! Fails when something that users' programs may rely on is gone: a gRPC call or field, a flag, a JSON field.
//!
//! The files in `tests/released` list what was released, as `OWNER: ITEM ITEM...`. `UPDATE_EXPECT=1` adds what is new, and
//! never removes anything.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Arg, Command};

/// The items of an interface, by the command or message that has them.
#[derive(Debug, Default)]
pub struct Surface(BTreeMap<String, BTreeSet<String>>);

impl Surface {
    /// Adds one item, which has no spaces.
    pub fn add(&mut self, owner: &str, item: String) {
        self.0.entry(owner.to_owned()).or_default().insert(item);
    }

    /// The items of `tests/released/NAME.txt` that this lacks.
    pub fn missing(&self, name: &str) -> Vec<String> {
        self.missing_from(&std::fs::read_to_string(path(name)).expect("the list of released items exists"))
    }

    /// Panics if a released item is gone, or a new one is not recorded yet.
    pub fn check(&self, name: &str) {
        let missing = self.missing(name);
        assert!(
            missing.is_empty(),
            "a breaking change: these were released and must stay:\n{}",
            missing.join("\n")
        );
        expect_test::expect_file![path(name)].assert_eq(&self.text());
    }

    fn missing_from(&self, released: &str) -> Vec<String> {
        let lines = released.lines().filter_map(|line| line.split_once(": "));
        let items = lines.flat_map(|(owner, items)| items.split(' ').map(move |item| (owner, item)));
        let missing =
            items.filter(|(owner, item)| !self.0.get(*owner).is_some_and(|items| items.contains(*item)));
        missing.map(|(owner, item)| format!("{owner}: {item}")).collect()
    }

    fn text(&self) -> String {
        self.0
            .iter()
            .map(|(owner, items)| format!("{owner}: {}\n", Vec::from_iter(items.clone()).join(" ")))
            .collect()
    }

    /// The commands, flags, values and variables of a program, also the hidden ones.
    pub(crate) fn of_program(mut program: Command) -> Self {
        program.build();
        let mut surface = Self::default();
        surface.add_command(program.get_name(), &program, None);
        surface
    }

    fn add_command(&mut self, name: &str, command: &Command, parent: Option<&Command>) {
        let inherited = parent.into_iter().flat_map(Command::get_arguments).filter(|one| one.is_global_set());
        let inherited: BTreeSet<String> = inherited.flat_map(spellings).collect();
        for item in command.get_arguments().flat_map(spellings).filter(|item| !inherited.contains(item)) {
            self.add(name, item);
        }
        // One more required argument breaks every script. After making one optional, correct the number by hand.
        self.add(
            name,
            format!("required:{}", command.get_arguments().filter(|one| one.is_required_set()).count()),
        );
        for below in command.get_subcommands().filter(|below| below.get_name() != "help") {
            below.get_all_aliases().for_each(|alias| self.add(name, format!("{alias}>{}", below.get_name())));
            self.add_command(&format!("{name} {}", below.get_name()), below, Some(command));
        }
    }
}

fn path(name: &str) -> std::path::PathBuf {
    crate::repository().join(format!("tests/released/{name}.txt"))
}

/// Each way to give an argument. `=` marks one that needs a value.
fn spellings(argument: &Arg) -> Vec<String> {
    let long = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
    let short = argument.get_short().into_iter().chain(argument.get_all_short_aliases().unwrap_or_default());
    let names = long
        .map(|name| format!("--{name}"))
        .chain(short.map(|letter| format!("-{letter}")))
        .chain(argument.get_index().map(|index| format!("#{index}")))
        .chain(argument.get_env().map(|name| format!("${}", name.display())));
    if argument.get_num_args().is_none_or(|count| count.min_values() == 0) {
        return names.collect();
    }
    let choices = argument.get_possible_values();
    let values = || choices.iter().flat_map(|choice| choice.get_name_and_aliases()).chain([""]);
    names.flat_map(|name| values().map(move |value| format!("{name}={value}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_or_requiring_a_flag_is_a_break_and_an_alias_is_none() {
        let with =
            |flag: Arg| Surface::of_program(Command::new("ctl").subcommand(Command::new("ls").arg(flag)));
        let flag = |name| Arg::new("flag").long(name);
        let released = with(flag("node")).text();
        assert_eq!(with(flag("host")).missing_from(&released), ["ctl ls: --node="]);
        assert_eq!(with(flag("node").required(true)).missing_from(&released), ["ctl ls: required:0"]);
        assert!(with(flag("host").alias("node").short('n')).missing_from(&released).is_empty());
    }
}
