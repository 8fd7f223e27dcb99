//! Prints variables, their history, and the result of a change.

use container_spec::variables::{looks_secret, title};
pub(super) use ctl_client::view::variables::in_words;
use proto::v1::stack_variables::Deploy;
use proto::v1::{StackVariables, Variable, VariablesVersion};
use serde::Serialize;
use serde_json::json;

use super::Set;
use crate::error::{CommandError, Kind};
use crate::output::{self, Format, Row, time};

/// A table shows no more of a value.
const MAX_SHOWN_CHARS: usize = 60;

#[derive(Debug, Serialize)]
struct VariableRow {
    name: String,
    /// `None` if it is hidden.
    value: Option<String>,
    file: String,
    deployed: bool,
    #[serde(skip)]
    is_whole: bool,
}

impl Row for VariableRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "VALUE", "FILE", "DEPLOYED"]
    }

    fn cells(&self) -> Vec<String> {
        let value = match &self.value {
            None => "********".to_owned(),
            Some(value) if !self.is_whole && value.chars().count() > MAX_SHOWN_CHARS => {
                format!("{value:.MAX_SHOWN_CHARS$}...")
            }
            Some(value) => value.clone(),
        };
        vec![
            self.name.clone(),
            value,
            self.file.clone(),
            if self.deployed { "yes" } else { "not yet" }.to_owned(),
        ]
    }
}

#[derive(Debug, Serialize)]
struct VersionRow {
    version: u64,
    deployed: bool,
    created: String,
    #[serde(skip)]
    age: String,
    user: String,
    changes: Vec<String>,
}

impl Row for VersionRow {
    fn headings() -> Vec<&'static str> {
        vec!["VERSION", "DEPLOYED", "AGE", "BY", "CHANGES"]
    }

    fn cells(&self) -> Vec<String> {
        let deployed = if self.deployed { "yes" } else { "" };
        let changes = in_words(&self.changes);
        vec![self.version.to_string(), deployed.to_owned(), self.age.clone(), self.user.clone(), changes]
    }
}

pub(super) async fn list(set: &Set, reveal: bool) -> Result<(), CommandError> {
    let stack = set.get().await?;
    let is_outdated = stack.deploy() != Deploy::NotNeeded;

    let row = |Variable { name, value, file }: &Variable| {
        let is_pending = stack.pending.iter().any(|change| change.get(1..) == Some(&title(file, name)));
        VariableRow {
            name: name.clone(),
            value: (reveal || !looks_secret(name, value)).then(|| value.clone()),
            file: if file.is_empty() { ".env".to_owned() } else { file.clone() },
            deployed: !(is_pending || set.of_previews && is_outdated),
            is_whole: reveal,
        }
    };
    let wanted =
        stack.variables.iter().filter(|variable| set.file.as_ref().is_none_or(|file| *file == variable.file));
    output::list(set.global.output, &wanted.map(row).collect::<Vec<_>>());

    if set.global.output == Format::Json {
        return Ok(());
    }
    if stack.variables.is_empty() {
        output::note(&format!(
            "no variables are set for {set}; to take them from a file:  {} .env",
            set.command("import")
        ));
    }
    if is_outdated {
        output::note(&format!("some changes are not deployed yet:  {}", set.command("deploy")));
    }
    Ok(())
}

pub(super) async fn value(set: &Set, name: &str) -> Result<(), CommandError> {
    let file = set.file.clone().unwrap_or_default();
    let variables = set.get().await?.variables;
    let Some(variable) = variables.iter().find(|variable| variable.name == name && variable.file == file)
    else {
        return Err(CommandError::new(
            Kind::NotFound,
            format!("{} is not set for {set}", title(&file, name)),
        )
        .hint(format!("list those that are:  {}", set.command("ls"))));
    };

    let value = &variable.value;
    if set.global.output == Format::Table && !std::io::IsTerminal::is_terminal(&std::io::stdout()) {
        output::line(value);
    } else {
        output::result_lines(
            set.global.output,
            &Vec::from_iter(value.split('\n')),
            &json!({"name": name, "value": value}),
        );
    }
    Ok(())
}

pub(super) async fn history(set: &Set) -> Result<(), CommandError> {
    let row = |version: VariablesVersion| VersionRow {
        version: version.number,
        deployed: version.is_deployed,
        created: time::rfc3339(version.created_at_ms),
        age: time::age(version.created_at_ms, time::now_ms()),
        user: version.user,
        changes: version.changes,
    };

    output::list(set.global.output, &set.get().await?.history.into_iter().rev().map(row).collect::<Vec<_>>());
    Ok(())
}

/// Says what a command has done to the variables.
pub(super) fn result(set: &Set, stack: &StackVariables, what: &str) {
    let value = json!({"stack": set.stack, "version": stack.version, "pending": stack.pending});

    output::result(
        set.global.output,
        &format!("variables of {set}, version {}: {what}", stack.version),
        &value,
    );
}
