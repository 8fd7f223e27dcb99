//! Merges a normalized value over an earlier one, for override files and for `extends`.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use crate::node::{Node, Tag, Value};
use crate::shape::Shape;

/// The tags of `over` stay in the result: a service that extends another one may still meet an earlier file.
pub(crate) fn merge(base: Node, over: Node, shape: &Shape) -> Node {
    let is_replaced = match shape {
        Shape::Whole(_) | Shape::Variable => true,
        Shape::Logging(_) => {
            base.has("driver") && over.has("driver") && base.text_of("driver") != over.text_of("driver")
        }
        _ => false,
    };
    if is_replaced || over.tag != Tag::Merge {
        return over;
    }
    if let Some(inner) = shape.inner() {
        return merge(base, over, inner);
    }
    let value = match (base.value, over.value) {
        (Value::Map(mut map), Value::Map(later)) => {
            for (key, node) in later {
                let node = match map.remove(&key) {
                    Some(earlier) => merge(earlier, node, shape.field(&key).unwrap_or(&Shape::Any)),
                    None => node,
                };
                map.insert(key, node);
            }
            Value::Map(map)
        }
        (Value::List(mut items), Value::List(later)) => {
            items.extend(later);
            Value::List(distinct(items, shape))
        }
        (value, Value::Null) => value,
        (_, value) => return Node::new(over.at, value),
    };
    Node::new(base.at, value)
}

/// In a set, the last item of each identity takes the place of the first.
pub(crate) fn distinct(items: Vec<Node>, shape: &Shape) -> Vec<Node> {
    let Shape::Set(_, identity) = shape else {
        return items;
    };
    let mut kept = Vec::new();
    let mut places = HashMap::new();
    for item in items {
        match places.entry(identity(&item)) {
            Entry::Occupied(place) => kept[*place.get()] = item,
            Entry::Vacant(place) => {
                place.insert(kept.len());
                kept.push(item);
            }
        }
    }
    kept
}

/// Removes what is reset, and all tags.
pub(crate) fn settle(node: &mut Node) {
    node.tag = Tag::Merge;
    node.retain(|_, child| child.tag != Tag::Reset);
    node.children_mut().into_iter().for_each(settle);
}
