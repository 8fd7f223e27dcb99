//! A route as a mapping. Once the files are merged it is rewritten in the notation of `--route`, so that everything
//! after that knows one form, and one parser checks the values.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::Position;
use crate::extension::ROUTE;
use crate::extension::fields::{self, Kind};
use crate::node::{Node, Value};
use crate::normalize::boolean;

/// Why a mapping is not a route.
pub(crate) struct Mistake {
    pub(crate) position: Position,
    pub(crate) message: String,
}

fn mistake(node: &Node, message: impl Into<String>) -> Mistake {
    Mistake { position: node.at.clone(), message: message.into() }
}

/// Rewrites the routes of all services. A mapping with a mistake stays, for [`mistakes`] to report.
pub(crate) fn rewrite(model: &mut Node) {
    for key in model.children_of("services").into_iter().filter_map(|service| service.get_mut(ROUTE)) {
        let routes = if matches!(key.value, Value::List(_)) { key.children_mut() } else { vec![key] };
        for route in routes {
            if let Value::Int(port) = route.value {
                route.value = port.to_string().into();
            } else if let Ok(text) = notation(route) {
                route.value = text.into();
            }
        }
    }
}

/// The first mistake in each of a service's routes.
pub(crate) fn mistakes(service: &Node) -> impl Iterator<Item = Mistake> {
    let routes = service.items_of(ROUTE).iter().chain(service.get(ROUTE));
    routes.filter(|route| matches!(route.value, Value::Map(_))).filter_map(|route| notation(route).err())
}

fn notation(route: &Node) -> Result<String, Mistake> {
    let mut options = BTreeMap::new();
    for (key, node) in route.entries() {
        let name = key.replace('-', "_");
        let Some(field) = fields::ROUTE.iter().find(|field| field.name == name) else {
            return Err(mistake(node, unknown(key)));
        };
        if options.insert(field.name, values(key, node, field.kind)?).is_some() {
            return Err(mistake(node, format!("{key} is given twice; spell it the same way in all files")));
        }
    }
    let [host, path, port] =
        ["host", "path", "port"].map(|key| options.remove(key).and_then(|mut values| values.pop()));
    if host.is_none() && port.is_none() {
        return Err(mistake(route, "has no host; write for example {host: shop.example.com, port: 8080}"));
    }
    // One that is there but empty comes from a variable that is not set.
    if host.as_ref().is_some_and(String::is_empty) {
        return Err(mistake(
            route,
            "its host is empty; name one, or remove the key to use the default domain",
        ));
    }
    let host = host.unwrap_or_default();
    let path = path.unwrap_or_default();
    if host.contains(['/', '=', ':']) {
        return Err(mistake(
            route,
            "host must be a name such as shop.example.com; path and port are keys of their own",
        ));
    }
    if path.contains('=') || !(path.is_empty() || path.starts_with('/')) {
        return Err(mistake(route, "path must start with \"/\" and have no \"=\""));
    }
    let port = port.map(|port| format!("={port}")).unwrap_or_default();
    let mut parts = vec![quoted(format!("{host}{path}{port}"))];
    for (name, values) in options {
        parts.extend(values.iter().map(|value| quoted(format!("{}={value}", name.replace('_', "-")))));
    }
    Ok(parts.join(","))
}

fn unknown(key: &str) -> String {
    let mut hint = fields::suggest([key], fields::ROUTE);
    if hint.is_empty() {
        let names: Vec<_> = fields::ROUTE.iter().map(|field| field.name).collect();
        hint = format!("; choose from {}", names.join(", "));
    }
    format!("unknown key \"{key:.60}\"{hint}")
}

/// A key without a value is a mistake: leaving out an empty `allow_ip` would let everybody in.
fn values(key: &str, node: &Node, kind: Kind) -> Result<Vec<String>, Mistake> {
    match (kind, &node.value) {
        (Kind::Texts | Kind::Headers, Value::List(items)) if !items.is_empty() => {
            items.iter().map(|item| single(key, item)).collect()
        }
        (Kind::Headers, Value::Map(_)) => headers(node),
        (Kind::Flag | Kind::Scalar, Value::Text(text)) => {
            Ok(vec![boolean(text).map_or_else(|| text.clone(), |flag| flag.to_string())])
        }
        _ => Ok(vec![single(key, node)?]),
    }
}

fn headers(mapping: &Node) -> Result<Vec<String>, Mistake> {
    let mut seen = BTreeSet::new();
    let mut headers = Vec::new();
    for (name, value) in mapping.entries() {
        if name.contains(':') {
            return Err(mistake(
                value,
                format!("\"{name:.60}\" is not the name of a header; write NAME: VALUE"),
            ));
        }
        if !seen.insert(name.to_ascii_lowercase()) {
            return Err(mistake(
                value,
                format!("{name:.60} is given twice; spell it the same way in all files"),
            ));
        }
        headers.push(format!("{name}:{}", single(name, value)?));
    }
    Ok(headers)
}

fn single(key: &str, node: &Node) -> Result<String, Mistake> {
    node.scalar().ok_or_else(|| match node.is_blank() {
        true => mistake(node, format!("{key:.60} has no value; give it one, or remove it")),
        false => mistake(node, format!("{key:.60}: expected a single value, not a list or mapping")),
    })
}

fn quoted(part: String) -> String {
    if part.contains([',', '"']) { format!("\"{}\"", part.replace('"', "\"\"")) } else { part }
}
