//! One argument as a row of a Markdown table, and the escaping of help texts.

use clap::Arg;

/// The argument's spellings, then its help with possible values, default and environment variable.
pub(crate) fn of(argument: &Arg) -> String {
    let short = argument.get_short().filter(|_| argument.get_long().is_some());
    let mut names: Vec<_> = short.map(|short| format!("`-{short}`")).into_iter().collect();
    names.push(format!("`{argument}`"));
    names.extend(argument.get_visible_short_aliases().iter().flatten().map(|alias| format!("`-{alias}`")));
    names.extend(argument.get_visible_aliases().iter().flatten().map(|alias| format!("`--{alias}`")));

    let mut text =
        argument.get_long_help().or(argument.get_help()).map(ToString::to_string).unwrap_or_default();
    let mut note = |label: &str, values: Vec<String>| {
        if !values.is_empty() {
            text.push_str(&format!(" [{label}: {}]", values.join(", ")));
        }
    };
    let takes_values = argument.get_action().takes_values();
    if takes_values && !argument.is_hide_possible_values_set() {
        let visible = argument.get_possible_values().into_iter().filter(|value| !value.is_hide_set());
        let described = visible.map(|value| match value.get_help() {
            Some(help) => format!("`{}` ({help})", value.get_name()),
            None => format!("`{}`", value.get_name()),
        });
        note("possible values", described.collect());
    }
    let quoted = |value: &std::ffi::OsStr| format!("`{}`", value.display());
    if takes_values && !argument.is_hide_default_value_set() {
        let defaults = argument.get_default_values().iter().filter(|value| !value.is_empty());
        note("default", defaults.map(|value| quoted(value)).collect());
    }
    if !argument.is_hide_env_set() {
        note("environment", argument.get_env().map(quoted).into_iter().collect());
    }
    format!("| {} | {} |", cell(&names.join(", ")), cell(&text))
}

/// A help text on one line, with what Markdown would take for a tag or for emphasis escaped outside backquotes.
pub(crate) fn paragraph(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let escape = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*"),
        _ => part.to_owned(),
    };
    line.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}

/// A help text as the cell of a table, where `|` must be escaped even inside backquotes.
pub(crate) fn cell(text: &str) -> String {
    paragraph(text).replace('|', "\\|")
}

#[test]
fn markup_is_escaped_outside_of_code() {
    assert_eq!(cell("a|b <c>\n  web* `<d>|*`"), r"a\|b \<c> web\* `<d>\|*`");
}
