//! Snapshots of the help; `UPDATE_EXPECT=1` rewrites them. The reference has the texts of all commands, and the files in
//! `snapshots/` show their layout.

use clap::CommandFactory;
use cli_reference::Layout;
use expect_test::expect_file;

use super::for_help;
use crate::cli::Cli;

#[test]
fn the_reference_is_current() {
    cli_reference::check(for_help(Cli::command()), Layout::PagePerGroup);
}

#[test]
fn the_reference_of_compose_keys_is_current() {
    let file = |name: &str| expect_file![cli_reference::folder().with_file_name(name)];
    file("compose.schema.json").assert_eq(&format!("{:#}\n", compose::json_schema()));
    file("compose-keys.md").assert_eq(&compose::keys_reference());
}

#[test]
fn the_reference_screens_of_the_help_are_current() {
    for line in ["ctl", "ctl service", "ctl deploy"] {
        let grammar = for_help(Cli::command()).term_width(100);
        let help = grammar.try_get_matches_from(line.split(' ').chain(["--help"])).unwrap_err();
        expect_file![format!("snapshots/{}.txt", line.replace(' ', "-"))].assert_eq(&help.to_string());
    }
}
