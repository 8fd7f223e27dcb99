//! Prints a value by a template that was read. All that a template looks up is looked up here.

use std::cell::Cell;
use std::rc::Rc;

use serde_json::Value;

use super::parse::{Command, Node, Operand, Origin, Pipeline};
use super::{Find, function};
use crate::printf;

/// So many bytes may be printed of one value.
const MAX_OUTPUT_BYTES: usize = 16 << 20;
/// So many parts of a file may be printed: it is filled in by a program that others depend on.
const MAX_PARTS: u32 = 20_000;

/// How a file is filled in.
pub(crate) struct Filling<'f> {
    find: Find<'f>,
    parts: Cell<u32>,
}

impl<'f> Filling<'f> {
    pub(super) fn new(find: Find<'f>) -> Self {
        Self { find, parts: Cell::new(0) }
    }

    /// Counts a part, and what had to be copied for it.
    fn count(&self, bytes: usize) -> Result<(), String> {
        let parts = u32::try_from(bytes >> 10).unwrap_or(MAX_PARTS) + 1;
        self.parts.set(self.parts.get().saturating_add(parts));
        match self.parts.get() > MAX_PARTS {
            true => Err(format!("the template prints more than {MAX_PARTS} parts")),
            false => Ok(()),
        }
    }

    /// Refuses a path that leads nowhere.
    fn check(&self, found: &Value, origin: &Origin, keys: &[String]) -> Result<(), String> {
        if found.is_null() {
            let start = if let Origin::Variable(name) = origin { format!("${name}") } else { String::new() };
            return Err(format!("there is no {start}.{}", keys.join(".")));
        }
        self.count(match found {
            Value::String(text) => text.len(),
            Value::Array(items) => items.len() * size_of::<Value>(),
            _ => 0,
        })
    }
}

/// What `.`, `$` and variables are.
#[derive(Clone)]
struct Scope<'v> {
    dot: &'v Value,
    root: &'v Value,
    variables: Vec<(&'v str, Rc<Value>)>,
    filling: Option<&'v Filling<'v>>,
}

/// Prints a value; with `filling`, a file.
pub(crate) fn print(nodes: &[Node], value: &Value, filling: Option<&Filling<'_>>) -> Result<String, String> {
    let mut out = String::new();
    block(nodes, Scope { dot: value, root: value, variables: Vec::new(), filling }, &mut out)?;
    Ok(out)
}

fn block<'v>(nodes: &'v [Node], mut scope: Scope<'v>, out: &mut String) -> Result<(), String> {
    for node in nodes {
        if out.len() > MAX_OUTPUT_BYTES {
            return Err(format!("the template prints more than {MAX_OUTPUT_BYTES} bytes"));
        }
        scope.filling.map_or(Ok(()), |filling| filling.count(0))?;
        match node {
            Node::Text(text) => out.push_str(text),
            Node::Print(pipeline) => out.push_str(&printf::text(&evaluate(pipeline, &scope)?)),
            Node::Set { name, value } => {
                let value = evaluate(value, &scope)?;
                scope.variables.push((name, Rc::new(value)));
            }
            Node::If { condition, then, other } => {
                let is_so = function::is_true(&evaluate(condition, &scope)?);
                block(if is_so { then } else { other }, scope.clone(), out)?;
            }
            Node::With { value, then, other } => match evaluate(value, &scope)? {
                value if function::is_true(&value) => within(&value, None, then, &scope, out)?,
                _ => block(other, scope.clone(), out)?,
            },
            Node::Range { names, over, body, other } => {
                let items = function::items(evaluate(over, &scope)?)?;
                if items.is_empty() {
                    block(other, scope.clone(), out)?;
                }
                for (key, item) in &items {
                    within(item, Some((names, key)), body, &scope, out)?;
                }
            }
        }
    }
    Ok(())
}

/// Prints with another `.`, and with the variables of a round.
fn within(
    dot: &Value,
    round: Option<(&[String], &Value)>,
    nodes: &[Node],
    scope: &Scope<'_>,
    out: &mut String,
) -> Result<(), String> {
    let mut variables: Vec<(&str, Rc<Value>)> = scope.variables.clone();
    match round {
        Some(([value], _)) => variables.push((value, Rc::new(dot.clone()))),
        Some(([name, value], key)) => {
            variables.extend([(name.as_str(), Rc::new(key.clone())), (value, Rc::new(dot.clone()))]);
        }
        _ => {}
    }
    block(nodes, Scope { dot, variables, ..*scope }, out)
}

fn evaluate(pipeline: &Pipeline, scope: &Scope<'_>) -> Result<Value, String> {
    let mut carried = None;
    for command in &pipeline.0 {
        carried = Some(call(command, carried, scope)?);
    }
    Ok(carried.unwrap_or_default())
}

/// One command, with what the one before it made as its last argument.
fn call(command: &Command, carried: Option<Value>, scope: &Scope<'_>) -> Result<Value, String> {
    let (first, rest) = command.0.split_first().ok_or("an empty command")?;
    let mut arguments = rest.iter().map(|one| operand(one, scope)).collect::<Result<Vec<_>, _>>()?;
    arguments.extend(carried);
    match first {
        Operand::Function(name) => apply(name, &arguments, scope),
        other => {
            let value = operand(other, scope)?;
            // Docker's lists have a method: `.Label "part"`, which is empty where there is none; in a heading it is a name.
            let found = arguments.into_iter().try_fold(value, |value, key| match value {
                Value::String(heading) => Ok(Value::String(heading)),
                value => function::call("index", &[value, key]),
            })?;
            Ok(if found.is_null() && command.0.len() > 1 { Value::String(String::new()) } else { found })
        }
    }
}

fn apply(name: &str, arguments: &[Value], scope: &Scope<'_>) -> Result<Value, String> {
    match (scope.filling, arguments) {
        _ if !function::OF_FILES.contains(&name) => function::call(name, arguments),
        (Some(filling), [Value::String(asked)]) => {
            let found = (filling.find)(name, asked)?;
            filling.count(found.len())?;
            Ok(Value::String(found))
        }
        (Some(_), _) => Err(format!("{name} takes one name, as in {{{{{name} \"NAME\"}}}}")),
        (None, _) => Err(format!("{name} is available only in secrets and configs")),
    }
}

fn operand(operand: &Operand, scope: &Scope<'_>) -> Result<Value, String> {
    match operand {
        Operand::Function(name) => apply(name, &[], scope),
        Operand::Literal(value) => Ok(value.clone()),
        Operand::Group(pipeline, keys) => Ok(descend(&evaluate(pipeline, scope)?, keys)),
        Operand::Path(origin, keys) => {
            let (start, must_exist) = match origin {
                Origin::Dot => (scope.dot, std::ptr::eq(scope.dot, scope.root)),
                Origin::Root => (scope.root, true),
                Origin::Variable(name) => {
                    let known = scope.variables.iter().rev().find(|(known, _)| known == name);
                    (
                        known
                            .map(|(_, value)| &**value)
                            .ok_or_else(|| format!("undefined variable ${name}"))?,
                        false,
                    )
                }
            };
            if let (Some(key), Value::Object(fields), true) = (keys.first(), start, must_exist)
                && field(start, key).is_none()
            {
                let known: Vec<&str> = fields.keys().map(String::as_str).collect();
                return Err(format!("there is no .{key}; there are {}", known.join(", ")));
            }
            let found = descend(start, keys);
            scope.filling.map_or(Ok(()), |filling| filling.check(&found, origin, keys))?;
            Ok(found)
        }
    }
}

fn descend(value: &Value, keys: &[String]) -> Value {
    keys.iter().try_fold(value, |value, key| field(value, key)).cloned().unwrap_or_default()
}

/// A field by its name, the exact one first.
fn field<'v>(value: &'v Value, key: &str) -> Option<&'v Value> {
    let plain = |name: &str| name.replace('_', "").to_ascii_lowercase();
    let fields = value.as_object()?;
    fields
        .get(key)
        .or_else(|| fields.iter().find(|(name, _)| plain(name) == plain(key)).map(|(_, value)| value))
}
