//! Checks the values of one file against the schema, and brings them into the long syntax with absolute paths.

use crate::error::{Error, suggestion};
use crate::node::{Map, Node, Tag, Value};
use crate::shape::{Context, Shape};
use crate::{merge, units};

pub(crate) fn normalize(node: Node, shape: &Shape, context: &Context<'_>) -> Result<Node, Error> {
    let tag = node.tag;
    if tag == Tag::Reset {
        return Ok(Node { value: Value::Null, ..node });
    }
    let node = match shape {
        Shape::Short(long, _) => long(node, context)?,
        _ => node,
    };
    let node = match (shape, shape.inner()) {
        (Shape::Any, _) => node,
        (Shape::Whole(_), _) if node.is_null() => node,
        (_, Some(inner)) => normalize(node, inner, context)?,
        (Shape::Either(_, long), _) if matches!(node.value, Value::Map(_)) => normalize(node, long, context)?,
        (Shape::Either(short, _), _) => normalize(node, short, context)?,
        (Shape::List(item) | Shape::Set(item, _), _) => list(node, shape, item, context)?,
        (Shape::Named(_) | Shape::Object(_), _) => mapping(node, shape, context)?,
        _ => {
            node.with(scalar(&node, shape, context).map_err(|expected| mismatch(&node, &expected, context))?)
        }
    };
    Ok(Node { tag, ..node })
}

fn list(node: Node, shape: &Shape, item: &Shape, context: &Context<'_>) -> Result<Node, Error> {
    let Value::List(items) = node.value else {
        return Err(mismatch(&node, "a list", context));
    };
    let items = items.into_iter().filter(|node| node.tag != Tag::Reset);
    let items = items.map(|node| normalize(node, item, context)).collect::<Result<_, _>>()?;
    Ok(Node::new(node.at, Value::List(merge::distinct(items, shape))))
}

fn mapping(node: Node, shape: &Shape, context: &Context<'_>) -> Result<Node, Error> {
    let entries = match node.value {
        Value::Map(entries) => entries,
        Value::Null => return Ok(node),
        _ => return Err(mismatch(&node, "a mapping", context)),
    };
    let mut map = Map::new();
    for (key, value) in entries {
        let Some(field) = shape.field(&key) else {
            return Err(context.error(&value, unknown(&key, &value, shape, context)));
        };
        let value = normalize(value, field, &context.below(&key))?;
        map.insert(key, value);
    }
    Ok(Node::new(node.at, Value::Map(map)))
}

fn unknown(key: &str, value: &Node, shape: &Shape, context: &Context<'_>) -> String {
    let fields: &[_] = if let Shape::Object(fields) = shape { fields } else { &[] };
    let hint = match suggestion(key, fields.iter().map(|(name, _)| *name)) {
        hint if !hint.is_empty() => hint,
        _ if context.path.is_empty() && (value.has("image") || value.has("build")) => {
            "; services belong below \"services:\"".to_owned()
        }
        _ => "; check its indentation, or start a key of your own with \"x-\"".to_owned(),
    };
    format!("unknown key {key:?}{hint}")
}

fn mismatch(node: &Node, expected: &str, context: &Context<'_>) -> Error {
    let found = match &node.value {
        Value::Null => "nothing".to_owned(),
        Value::List(_) => "a list".to_owned(),
        Value::Map(_) => "a mapping".to_owned(),
        Value::Text(text) => format!("{:?}", text.chars().take(60).collect::<String>()),
        _ => node.scalar().unwrap_or_default(),
    };
    context.error(node, format!("expected {expected}, found {found}"))
}

/// The typed value, or what was expected. Strings stand for numbers and booleans, since variables yield strings.
fn scalar(node: &Node, shape: &Shape, context: &Context<'_>) -> Result<Value, String> {
    let text = node.scalar();
    let word = text.as_deref().unwrap_or_default();
    let (value, expected) = match shape {
        Shape::Variable if node.is_null() => return Ok(Value::Null),
        Shape::Scalar if node.is_null() => return Ok("".into()),
        Shape::Scalar | Shape::Variable => (text.map(Value::Text), "a string or a number"),
        Shape::Path => (node.text().map(|path| context.absolute(path).into()), "a path"),
        Shape::Word(words) if words.contains(&word) => return Ok(word.into()),
        Shape::Word(words) => return Err(format!("one of {}", words.join(", "))),
        Shape::Bool => (boolean(word).map(Value::Bool), "true or false"),
        Shape::Int => (word.parse().ok().map(Value::Int), "a whole number"),
        Shape::Float => (word.parse().ok().filter(|n: &f64| n.is_finite()).map(Value::Float), "a number"),
        Shape::Size => (units::size(word).map(Value::Int), "a size such as 64m or 2g"),
        Shape::Duration => (units::duration(word).map(Value::Int), "a duration such as 30s or 1m30s"),
        Shape::Mode => {
            let radix = if node.text().is_some() { 8 } else { 10 };
            let mode = u32::from_str_radix(word.trim_start_matches("0o"), radix);
            (mode.ok().map(|mode| Value::Int(mode.into())), "permissions such as 0440")
        }
        _ if text.is_some() => (node.text().map(Value::from), "a string (put it in quotes)"),
        _ => (None, "a string"),
    };
    value.ok_or_else(|| expected.to_owned())
}

pub(crate) fn boolean(word: &str) -> Option<bool> {
    match word.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Some(true),
        "false" | "no" | "n" | "off" => Some(false),
        _ => None,
    }
}
