//! `--call` and `--check`: questions about a Dockerfile, answered without building it, as JSON and as text.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use buildkit::gateway;
use serde_json::{Value, json};

use super::context::{Contexts, Project};
use super::planning::{plans, warnings};
use crate::error::{Error, Invalid, Result};
use crate::language::checks::Warning;
use crate::language::lines::{Instruction, Keyword, parse};
use crate::location::{Location, SourceFile};
use crate::plan::Plan;

pub(super) async fn answer(
    request: &str,
    contexts: Contexts<'_>,
    project: &Project,
) -> Result<gateway::Result> {
    let file = &project.dockerfile;
    let mut code = 0;
    let (data, text) = match request {
        "frontend.lint" => {
            let plans = plans(contexts, project).await?;
            let (all, _) = warnings(contexts.options, file, &plans)?;
            code = u8::from(!all.is_empty());
            lint(file, &all)
        }
        "frontend.outline" => outline(file, &plans(contexts, project).await?.pop().unwrap_or_default().1),
        "frontend.targets" => targets(file)?,
        _ => {
            return Err(Invalid::UnsupportedCall(request.to_owned()).into());
        }
    };
    let metadata =
        [("result.json", data.to_string()), ("result.txt", text), ("result.statuscode", code.to_string())];
    Ok(gateway::Result {
        metadata: metadata.map(|(key, value)| (key.to_owned(), value.into())).into(),
        ..Default::default()
    })
}

fn lint(file: &Arc<SourceFile>, all: &[&Warning]) -> (Value, String) {
    let (list, text): (Vec<Value>, String) = all
        .iter()
        .map(|&&Warning { line, rule, ref detail }| {
            let location = json!({"ranges": [{"start": {"line": line}, "end": {"line": line}}]});
            let text = format!(
                "WARNING: {rule}: {detail}\n{}\n",
                Location { file: Arc::clone(file), line, column: 1 }
            );
            (json!({"ruleName": rule, "detail": detail, "location": location}), text)
        })
        .unzip();
    let source =
        json!({"filename": file.name, "language": "Dockerfile", "data": BASE64_STANDARD.encode(&file.text)});
    (
        json!({"warnings": list, "sources": [source]}),
        if all.is_empty() { "Check complete, no warnings found.\n".to_owned() } else { text },
    )
}

/// A comment that begins with the name of a stage or an argument describes it.
fn descriptions(file: &SourceFile) -> BTreeMap<&str, &str> {
    file.text.lines().filter_map(|line| line.strip_prefix('#')?.trim().split_once(' ')).collect()
}

fn outline(file: &SourceFile, plan: &Plan) -> (Value, String) {
    let descriptions = descriptions(file);
    let mut text = String::new();
    let args = plan.arguments.iter().map(|(name, value)| {
        let description = descriptions.get(name.as_str()).unwrap_or(&"");
        text += &format!("ARG     {name}={value}  {description}\n");
        json!({"name": name, "value": value, "description": description})
    });
    let mut data = json!({"args": args.collect::<Vec<_>>()});
    for (key, title, all) in [("secrets", "SECRET", &plan.secrets), ("ssh", "SSH", &plan.ssh)] {
        text.extend(all.iter().map(|(name, required)| {
            format!("{title:8}{name}{}\n", if *required { "  required" } else { "" })
        }));
        data[key] = all.iter().map(|(name, required)| json!({"name": name, "required": required})).collect();
    }
    (data, text)
}

fn targets(file: &Arc<SourceFile>) -> Result<(Value, String)> {
    let mut stages = parse(&file.text).map_err(|error| Error::in_dockerfile(error, file))?.instructions;
    let descriptions = descriptions(file);
    stages.retain(|one| one.keyword == Keyword::From);
    let one = |number: usize, from: &Instruction| {
        let mut words = from.text.split_whitespace();
        let base = words.next();
        let name = words.nth(1).unwrap_or_default();
        let is_default = number + 1 == stages.len();
        let description = descriptions.get(name).unwrap_or(&"");
        let shown = if name.is_empty() { number.to_string() } else { name.to_owned() };
        let text = format!("{shown}{}  {description}\n", if is_default { " (default)" } else { "" });
        (json!({"name": name, "base": base, "default": is_default, "description": description}), text)
    };
    let (list, text): (Vec<Value>, String) =
        stages.iter().enumerate().map(|(number, from)| one(number, from)).unzip();
    Ok((json!({"targets": list}), text))
}
