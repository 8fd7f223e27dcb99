//! Keeps the manual's list of policies true. `UPDATE_EXPECT=1` rewrites it.

use std::fmt::Write as _;

use crate::{Act, Policy};

const INTRODUCTION: &str = "\
# What Roadstead does to data by itself

This list is complete. Anything else that deletes or replaces data, starts a service without it, or repeats finished work needs a command that
names the effect. A node's silence, a date on a clock, a missing record or a missing path is never enough: the work waits, and `ctl status` says
how to go on.

The page is generated from `lib/gate/src/policy.rs`.
";

#[test]
fn the_manual_lists_every_policy() {
    let sections = [
        (Act::Delete, "Deleting"),
        (Act::Replace, "Replacing"),
        (Act::StartEmpty, "Starting empty"),
        (Act::Repeat, "Doing again"),
    ];

    let mut page = INTRODUCTION.to_owned();
    for (act, title) in sections {
        write!(page, "\n## {title}\n\n| what | only when | to undo it |\n|---|---|---|\n").unwrap();
        for row in Policy::ALL.iter().map(|policy| policy.describe()).filter(|row| row.act == act) {
            writeln!(page, "| {} | {} | {} |", row.what, row.when, row.undo).unwrap();
        }
    }

    expect_test::expect_file!["../../../docs/reference/automatic-actions.md"].assert_eq(&page);
}

#[test]
fn the_list_of_policies_leaves_none_out() {
    let variants = include_str!("policy.rs").matches(" => Description {").count();
    assert_eq!(Policy::ALL.len(), variants);
}
