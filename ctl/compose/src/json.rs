//! The model as `docker compose config --format json` prints it.

use serde_json::{Value as Json, json};

use crate::node::{Node, Value};
use crate::shape::Shape;
use crate::{extension, units};

pub(crate) fn show(node: &Node, shape: &Shape) -> Json {
    match (shape, &node.value) {
        (Shape::Shown(adjust, inner), _) => adjust(node, show(node, inner)),
        _ if let Some(inner) = shape.inner() => show(node, inner),
        (Shape::Object(fields), Value::Map(_)) => {
            fields.iter().filter_map(|(key, shape)| Some((*key, field(node, key, shape)?))).collect()
        }
        (Shape::Either(_, long), Value::Map(_)) => show(node, long),
        (_, Value::Map(map)) => {
            map.iter().map(|(key, node)| (key, show(node, shape.field(key).unwrap_or(&Shape::Any)))).collect()
        }
        (Shape::List(item) | Shape::Set(item, _), Value::List(items)) => {
            items.iter().map(|node| show(node, item)).collect()
        }
        (_, Value::List(items)) => items.iter().map(|node| show(node, &Shape::Any)).collect(),
        (Shape::Size, Value::Int(bytes)) => json!(bytes.to_string()),
        (Shape::Duration, Value::Int(time)) => json!(units::show_duration(*time)),
        (Shape::Mode, Value::Int(mode)) => json!(format!("0{mode:o}")),
        (_, Value::Int(number)) => json!(number),
        // 2.0 is printed as 2.
        (_, Value::Float(number)) => {
            number.to_string().parse::<i64>().map_or_else(|_| json!(number), Json::from)
        }
        (_, Value::Bool(flag)) => json!(flag),
        (_, Value::Text(text)) => json!(text),
        (_, Value::Null) => Json::Null,
    }
}

/// What is printed for a key of an object; most are left out when they are blank.
fn field(parent: &Node, key: &str, shape: &Shape) -> Option<Json> {
    let mut core = shape;
    while let Some(inner) = core.inner() {
        core = inner;
    }
    match (parent.get(key).filter(|node| !node.is_null()), shape, core) {
        (None, Shape::Always(_), Shape::List(_)) => Some(Json::Null),
        (None, Shape::Always(_), _) => Some(show(&parent.object([]), shape)),
        (None, ..) => None,
        (Some(node), Shape::Always(_) | Shape::Keep(_), _) | (Some(node), _, Shape::Object(_)) => {
            Some(show(node, shape))
        }
        (Some(node), ..) => (!node.is_blank()).then(|| show(node, shape)),
    }
}

/// Adds the `x-` keys.
pub(crate) fn extensions(node: &Node, shown: Json) -> Json {
    with_keys(node, shown, |key| key.starts_with("x-"))
}

/// Adds the `x-` keys that Roadstead reads, so that the printed model deploys like its files.
pub(crate) fn known_extensions(node: &Node, shown: Json) -> Json {
    with_keys(node, shown, extension::is_known)
}

fn with_keys(node: &Node, mut shown: Json, is_added: fn(&str) -> bool) -> Json {
    if let Some(map) = shown.as_object_mut() {
        let own = node.entries().iter().filter(|(key, _)| is_added(key));
        map.extend(own.map(|(key, node)| (key.clone(), show(node, &Shape::Any))));
    }
    shown
}

pub(crate) fn sorted(_: &Node, mut shown: Json) -> Json {
    if let Some(items) = shown.as_array_mut() {
        items.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
    }
    shown
}

pub(crate) fn ulimit(node: &Node, shown: Json) -> Json {
    if node.is_blank() { json!({}) } else { shown }
}

pub(crate) fn number(node: &Node, _: Json) -> Json {
    show(node, &Shape::Any)
}

/// `create_host_path` is true unless it is printed.
pub(crate) fn bind(_: &Node, mut shown: Json) -> Json {
    if let Some(map) = shown.as_object_mut() {
        map.retain(|key, value| key != "create_host_path" || *value == false);
    }
    shown
}

/// Compose prints the keys of block devices with a capital letter.
pub(crate) fn capitalized(_: &Node, shown: Json) -> Json {
    let Json::Object(map) = shown else {
        return shown;
    };
    map.into_iter().map(|(key, value)| (key[..1].to_uppercase() + &key[1..], value)).collect()
}
