//! Reading watch rules, and rules from a text for the tests of other modules.

use super::*;

fn of_service(directory: &Path, keys: &str, rule: &str) -> Result<Vec<Rule>, CommandError> {
    let yaml = format!("services: {{web: {{{keys}, develop: {{watch: [{rule}]}}}}}}");
    of("web", &crate::project::tests::load(directory, &yaml).model.services["web"], |_| {})
}

/// The rules of a service that is built from `directory`.
pub(in crate::watch) fn rules(directory: &Path, rule: &str) -> Result<Vec<Rule>, CommandError> {
    of_service(directory, "build: .", rule)
}

#[test]
fn a_hook_becomes_a_command_in_the_container() {
    let directory = tempfile::tempdir().unwrap();
    let rule =
        "{path: a, action: sync+exec, target: /a, exec: {command: kill -HUP 1, environment: [A=1, UNSET]}}";
    let action = rules(directory.path(), rule).unwrap().remove(0).action;
    let Action::Sync { exec: Some(exec), .. } = action else { panic!("{action:?}") };
    assert_eq!([exec.command, exec.env].concat(), ["kill", "-HUP", "1", "A=1"]);
}

#[test]
fn a_rule_that_cannot_work_says_why() {
    let directory = tempfile::tempdir().unwrap();
    for (rule, why) in [
        ("{path: a, action: sync, target: a}", "absolute path"),
        ("{path: a, action: sync+exec, target: /a}", "exec.command"),
        ("{path: a, action: rebuild}", "with `build`"),
        ("{path: a, action: sync+restart, target: /a}", "cannot restart"),
    ] {
        let error = of_service(directory.path(), "image: a", rule).unwrap_err();
        assert!(
            error.message.starts_with("web: develop.watch[0]: ") && error.message.contains(why),
            "{error}"
        );
    }
}

#[test]
fn files_of_git_and_editors_are_ignored() {
    let directory = tempfile::tempdir().unwrap();
    let rule = rules(directory.path(), "{path: ., action: rebuild}").unwrap().remove(0);
    let ignored = [".git", "a/.b.swp", "a~", "a.rs"].map(|name| rule.ignores(Path::new(name)));
    assert_eq!(ignored, [true, true, true, false]);
}
