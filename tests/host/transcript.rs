//! The `console` blocks of the manual: commands, and what they print.

use crate::machine::Machine;

/// What is typed, and what the page shows as its answer.
pub(crate) struct Step<'a> {
    /// The prompt before its `$`.
    pub(crate) host: &'a str,
    pub(crate) typed: &'a str,
    shown: Vec<String>,
}

impl Step<'_> {
    /// The command must succeed, and print what the page shows, if that shows anything.
    pub(crate) fn run(&self, machine: &Machine) {
        let Self { typed, shown, .. } = self;
        let said = machine.run(typed);
        let lines: Vec<&str> = said.lines().collect();
        assert!(
            shown.is_empty() || are_as_shown(&lines, shown),
            "{typed}\nsays\n{said}\nand not\n{shown:#?}"
        );
    }
}

/// The commands of one block.
pub(crate) fn steps(block: &str) -> Vec<Step<'_>> {
    let mut steps: Vec<Step<'_>> = Vec::new();
    for line in block.lines() {
        match line.split_once("$ ") {
            Some((host, typed)) => steps.push(Step { host, typed, shown: Vec::new() }),
            None => steps.last_mut().expect("a block begins with a command").shown.push(line.to_owned()),
        }
    }
    steps
}

/// Whether lines are as the page shows them: `...` stands for anything, also for any number of lines.
fn are_as_shown(said: &[&str], shown: &[String]) -> bool {
    let Some((first, later)) = shown.split_first() else { return said.is_empty() };
    let next = said.split_first();
    if first == "..." {
        return are_as_shown(said, later) || next.is_some_and(|(_, rest)| are_as_shown(rest, shown));
    }
    next.is_some_and(|(line, rest)| is_as_shown(line, first) && are_as_shown(rest, later))
}

fn is_as_shown(line: &str, shown: &str) -> bool {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let line = words(line);
    let shown = words(shown);
    let mut rest = line.as_str();
    let all = shown.split("...").all(|piece| match rest.find(piece.trim()) {
        Some(at) => {
            rest = &rest[at + piece.trim().len()..];
            true
        }
        None => false,
    });
    all && (rest.is_empty() || shown.ends_with("..."))
}

#[test]
fn dots_stand_for_what_differs() {
    let shown = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
    assert!(are_as_shown(&["a", "b 1 c"], &shown("...\nb ... c")));
    assert!(are_as_shown(&["b 1 c"], &shown("...\nb ... c")));
    assert!(!are_as_shown(&["a", "b 1 d"], &shown("...\nb ... c")));
    assert!(!are_as_shown(&["a", "b"], &shown("a")));
}
