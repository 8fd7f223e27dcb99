//! Keeps commands and options that destroy something out of "a similar one exists". Whoever mistypes takes the suggestion
//! without reading its help: `restart` is one slip from `restore`.

use clap::error::{ContextKind, ContextValue};

/// They remove or replace data, stop what runs, or skip a question.
const HARMFUL: &[&str] = &[
    "--all",
    "--delete",
    "--force",
    "--from-backup",
    "--leave-data",
    "--now",
    "--prune",
    "--remove-orphans",
    "--replace",
    "--reset",
    "--restore",
    "--rm",
    "--rmi",
    "--rollback",
    "--rotate",
    "--volumes",
    "--yes",
    "down",
    "drain",
    "failover",
    "forget",
    "kill",
    "leave",
    "prune",
    "purge",
    "recover",
    "rekey",
    "remove",
    "reset",
    "restore",
    "revoke",
    "rm",
    "rmi",
    "rollback",
    "start-over",
    "stop",
    "undo",
    "uninstall",
    "unset",
];

/// The same error, without such suggestions.
pub(super) fn without_harmful(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg] {
        let mut names = match error.remove(kind) {
            Some(ContextValue::String(name)) => vec![name],
            Some(ContextValue::Strings(names)) => names,
            _ => continue,
        };

        names.retain(|name| !HARMFUL.contains(&name.as_str()));
        if !names.is_empty() {
            error.insert(kind, ContextValue::Strings(names));
        }
    }

    // Such as "'rm --force' exists".
    if let Some(ContextValue::StyledStrs(mut tips)) = error.remove(ContextKind::Suggested) {
        tips.retain(|tip| !names_harmful(&tip.to_string()));
        if !tips.is_empty() {
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
        }
    }
    error
}

fn names_harmful(tip: &str) -> bool {
    tip.contains("exists") && tip.split([' ', '\'']).any(|word| HARMFUL.contains(&word))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::{Cli, parse};

    fn said(line: &str) -> String {
        let line: Vec<_> = format!("ctl {line}").split(' ').map(Into::into).collect();
        parse(&line).unwrap_err().to_string()
    }

    #[test]
    fn a_slip_is_never_led_to_what_destroys() {
        for (line, harmful) in [
            ("backup restart", "restore"),
            ("volume restart", "restore"),
            ("stack rollbak", "'rollback'"),
            ("image prume", "'prune'"),
            ("stack rm --volume shop", "'--volumes'"),
            ("deploy --purne", "'--prune'"),
        ] {
            assert!(!said(line).contains(harmful), "{}", said(line));
        }
        assert!(said("stack restrat").contains("'restart'") && !said("stack restrat").contains("'restore'"));
        assert!(said("deploy --quite").contains("'--quiet'"));
    }

    #[test]
    fn every_command_whose_help_says_that_it_destroys_is_listed() {
        fn walk(command: &clap::Command, missing: &mut Vec<String>) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            if ["Remove", "Delete", "Restore", "Forget", "Destroy"].iter().any(|verb| about.starts_with(verb))
            {
                let names = command.get_all_aliases().chain([command.get_name()]);
                missing.extend(names.filter(|name| !HARMFUL.contains(name)).map(str::to_owned));
            }
            command.get_subcommands().for_each(|command| walk(command, missing));
        }

        let mut missing = Vec::new();
        walk(&Cli::command(), &mut missing);
        assert_eq!(missing, Vec::<String>::new());
    }
}
