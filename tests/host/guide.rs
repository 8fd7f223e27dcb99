//! `docs/how-to/single-server.md`, line by line as a newcomer types it.

use std::fs;

use itest::packages::root;

use crate::machine::Machine;

/// What is typed, and what the page shows as its answer.
struct Step {
    typed: String,
    shown: Vec<String>,
}

/// The commands of a page's transcripts, here-documents included.
fn steps(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let blocks = page.split("```console\n").skip(1).filter_map(|rest| rest.split("```").next());
    for block in blocks {
        let mut is_document = false;
        for line in block.lines() {
            match (line.strip_prefix("$ "), steps.last_mut()) {
                (Some(typed), _) => {
                    is_document = typed.ends_with("<<END");
                    steps.push(Step { typed: typed.to_owned(), shown: Vec::new() });
                }
                (None, Some(step)) if is_document => {
                    step.typed.push('\n');
                    step.typed.push_str(line);
                    is_document = line != "END";
                }
                (None, Some(step)) => step.shown.push(line.to_owned()),
                (None, None) => panic!("a transcript begins with a command, not with {line}"),
            }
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
fn what_the_first_steps_say_is_what_happens() {
    let page = fs::read_to_string(root().join("docs/how-to/single-server.md")).expect("the page");
    let mut machine = Machine::new();
    for Step { typed, shown } in steps(&page) {
        if typed == "reboot" {
            machine = machine.reboot();
            continue;
        }
        let said = machine.run(&typed);
        let lines: Vec<&str> = said.lines().collect();
        // What a command says of its progress is not shown.
        assert!(
            shown.is_empty() || are_as_shown(&lines, &shown),
            "{typed}\nsays\n{said}\nand not\n{shown:#?}"
        );
        if typed.starts_with("systemctl enable --now roadstead-agent") {
            // In place of Docker Hub.
            machine.run("ctl image load --quiet --input /srv/postgres.tar");
        }
    }
    let log = machine.run("ctl logs db 2>&1");
    assert!(log.contains("received fast shutdown request"), "its own signal is SIGINT: {log}");
    assert!(!log.contains("was interrupted") && !log.contains("not properly shut down"), "{log}");

    // The service, too.
    machine.run("ctl exec shop.1 psql -U postgres -c 'create table sold as select 7 as number'");
    let machine = machine.reboot();
    machine.until("ctl exec shop.1 pg_isready --host localhost");
    let sold = machine.run("ctl exec shop.1 psql -U postgres --tuples-only -c 'select number from sold'");
    assert_eq!(sold.trim(), "7");
    let log = machine.run("ctl service logs shop 2>&1");
    assert!(!log.contains("was interrupted") && !log.contains("not properly shut down"), "{log}");
}

#[test]
fn dots_stand_for_what_differs() {
    let shown = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
    assert!(are_as_shown(&["a", "b 1 c"], &shown("...\nb ... c")));
    assert!(are_as_shown(&["b 1 c"], &shown("...\nb ... c")));
    assert!(!are_as_shown(&["a", "b 1 d"], &shown("...\nb ... c")));
    assert!(!are_as_shown(&["a", "b"], &shown("a")));
}
