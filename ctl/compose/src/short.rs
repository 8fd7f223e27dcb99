//! Short syntaxes. Each function returns the long form of its value, and leaves to `normalize` what it does not recognize.

pub(crate) mod command;
pub(crate) mod port;
pub(crate) mod volume;

use crate::error::Error;
use crate::node::{Map, Node, Tag, Value};
use crate::shape::Context;

type Long = Result<Node, Error>;

/// A string stands for a mapping with only `key`.
fn only(key: &str, node: Node) -> Node {
    if node.text().is_some() { node.object([(key, node.value.clone())]) } else { node }
}

/// A list of strings stands for a mapping, with one entry for each.
fn keyed(node: Node, context: &Context<'_>, entry: impl Fn(&str, &Node) -> (String, Node)) -> Long {
    let Value::List(items) = &node.value else {
        return Ok(node);
    };
    let mut map = Map::new();
    for item in items.iter().filter(|item| item.tag != Tag::Reset) {
        let wrong = || context.error(item, "expected a string; put the whole item in quotes");
        map.extend([entry(item.text().ok_or_else(wrong)?, item)]);
    }
    Ok(node.with(Value::Map(map)))
}

pub(crate) fn list(node: Node, _: &Context<'_>) -> Long {
    Ok(if node.scalar().is_some() { node.with(Value::List(vec![node.clone()])) } else { node })
}

/// A name server from a variable that is empty is left out.
pub(crate) fn servers(node: Node, context: &Context<'_>) -> Long {
    let mut node = list(node, context)?;
    if let Value::List(items) = &mut node.value {
        items.retain(|item| item.text() != Some(""));
    }
    Ok(node)
}

/// `NAME=value` or `NAME`.
pub(crate) fn pairs(node: Node, context: &Context<'_>) -> Long {
    let mut node = keyed(node, context, |text, item| match text.split_once('=') {
        Some((name, value)) => (name.to_owned(), item.with(value)),
        None => (text.to_owned(), item.with(Value::Null)),
    })?;
    // A variable without a value leaves an empty item.
    node.retain(|name, value| !name.is_empty() || !value.is_null());
    Ok(node)
}

pub(crate) fn names(node: Node, context: &Context<'_>) -> Long {
    keyed(node, context, |name, item| (name.to_owned(), item.with(Value::Null)))
}

pub(crate) fn dependencies(node: Node, context: &Context<'_>) -> Long {
    keyed(node, context, |name, item| {
        (name.to_owned(), item.object([("condition", "service_started".into()), ("required", true.into())]))
    })
}

pub(crate) fn path(node: Node, _: &Context<'_>) -> Long {
    Ok(only("path", node))
}

pub(crate) fn source(node: Node, _: &Context<'_>) -> Long {
    Ok(only("source", node))
}

pub(crate) fn extends(node: Node, _: &Context<'_>) -> Long {
    Ok(only("service", node))
}

pub(crate) fn build(node: Node, _: &Context<'_>) -> Long {
    Ok(only("context", node))
}

pub(crate) fn secret(node: Node, _: &Context<'_>) -> Long {
    let mut node = only("source", node);
    node.set_default("target", format!("/run/secrets/{}", node.text_of("source")));
    Ok(node)
}

/// A build context is a directory unless it names a repository, an image or a service.
pub(crate) fn context(node: Node, context: &Context<'_>) -> Long {
    let is_remote = |text: &str| {
        text.contains("://")
            || ["git@", "github.com/", "service:"].iter().any(|start| text.starts_with(start))
    };
    Ok(match node.text() {
        Some(text) if !is_remote(text) => node.with(context.absolute(text)),
        _ => node,
    })
}

/// `default` or `ID=PATH`.
pub(crate) fn ssh(node: Node, context: &Context<'_>) -> Long {
    let node = pairs(node, context)?;
    let Value::Map(keys) = &node.value else {
        return Ok(node);
    };
    let items = keys.iter().map(|(id, path)| match path.text() {
        None | Some("") => path.with(id.as_str()),
        Some(text) => path.with(format!("{id}={}", context.absolute(text))),
    });
    Ok(node.with(Value::List(items.collect())))
}

pub(crate) fn pull_policy(node: Node, _: &Context<'_>) -> Long {
    Ok(if node.text() == Some("if_not_present") { node.with("missing") } else { node })
}

/// A list of `name=address`, from `name:address` or a mapping.
pub(crate) fn hosts(node: Node, context: &Context<'_>) -> Long {
    let host = |item: &Node, pair: Option<(&str, &str)>| match pair {
        Some((name, address)) if !name.is_empty() => {
            Ok(item.with(format!("{name}={}", address.trim_start_matches('[').trim_end_matches(']'))))
        }
        _ => Err(context.error(item, "expected NAME=ADDRESS")),
    };
    let mut hosts = Vec::new();
    for item in node.items() {
        hosts.push(host(item, item.text().and_then(|text| text.split_once('=').or(text.split_once(':'))))?);
    }
    for (name, addresses) in node.entries().iter().filter(|(_, node)| node.tag != Tag::Reset) {
        for item in list(addresses.clone(), context)?.items() {
            context.session.spend(name.len(), &item.at)?;
            hosts.push(host(item, item.text().map(|address| (name.as_str(), address)))?);
        }
    }
    Ok(if node.scalar().is_some() { node } else { node.with(Value::List(hosts)) })
}

/// `HOST[:CONTAINER[:PERMISSIONS]]`.
pub(crate) fn device(node: Node, context: &Context<'_>) -> Long {
    let Some(text) = node.text() else {
        return Ok(node);
    };
    let (source, target, permissions) = match text.split(':').collect::<Vec<_>>()[..] {
        [source] => (source, source, "rwm"),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => return Err(context.error(&node, "expected HOST[:CONTAINER[:PERMISSIONS]]")),
    };
    let target = if target.is_empty() { source } else { target };
    Ok(node.object([
        ("source", source.into()),
        ("target", target.into()),
        ("permissions", permissions.into()),
    ]))
}

pub(crate) fn gpus(node: Node, context: &Context<'_>) -> Long {
    match node.text() {
        Some("all") => Ok(node.with(Value::List(vec![node.object([])]))),
        Some(_) => Err(context.error(&node, "expected all, or a list of devices")),
        None => Ok(node),
    }
}

/// A count of -1 means all, which is the default.
pub(crate) fn device_request(mut node: Node, context: &Context<'_>) -> Long {
    match (node.get("count"), node.get("device_ids")) {
        (Some(_), Some(_)) => return Err(context.error(&node, "give count or device_ids, not both")),
        (None, None) => node.set("count", Value::Int(-1)),
        _ if node.text_of("count").eq_ignore_ascii_case("all") => node.set("count", Value::Int(-1)),
        _ => {}
    }
    Ok(node)
}

/// The old form `external: {name: x}`.
pub(crate) fn external(mut node: Node, context: &Context<'_>) -> Long {
    let Some(old) = node.get("external").filter(|old| matches!(old.value, Value::Map(_))).cloned() else {
        return Ok(node);
    };
    if let Some(name) = old.get("name") {
        if node.has("name") && node.get("name").and_then(Node::text) != name.text() {
            return Err(context.error(name, "name and external.name differ; keep only name"));
        }
        node.insert("name", name.clone());
    }
    node.insert("external", old.with(true));
    Ok(node)
}
