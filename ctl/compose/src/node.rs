//! A tree of values, each with the position where it was written.

use std::collections::BTreeMap;

use crate::error::Position;

/// The key that marks a bind mount whose source was written as a relative path. Never printed either.
pub(crate) const RELATIVE: &str = "#relative";

/// The same for a source that starts with `~`.
pub(crate) const IN_HOME: &str = "#home";

pub(crate) type Map = BTreeMap<String, Node>;

#[derive(Debug, Clone)]
pub(crate) struct Node {
    /// Of a value in a mapping, the line of its key.
    pub(crate) at: Position,
    pub(crate) tag: Tag,
    pub(crate) value: Value,
}

/// How a value meets that of an earlier file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tag {
    Merge,
    Reset,
    Override,
}

/// After `normalize`, sizes are `Int` bytes and durations `Int` nanoseconds.
#[derive(Debug, Clone)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(String),
    List(Vec<Node>),
    Map(Map),
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Bool(flag)
    }
}

impl Node {
    pub(crate) fn new(at: Position, value: impl Into<Value>) -> Self {
        Self { at, tag: Tag::Merge, value: value.into() }
    }

    /// Another value at the same position.
    pub(crate) fn with(&self, value: impl Into<Value>) -> Self {
        Self::new(self.at.clone(), value)
    }

    /// A mapping at the same position.
    pub(crate) fn object<const N: usize>(&self, fields: [(&str, Value); N]) -> Self {
        self.with(Value::Map(fields.into_iter().map(|(key, value)| (key.into(), self.with(value))).collect()))
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    /// Null, false, zero or empty.
    pub(crate) fn is_blank(&self) -> bool {
        match &self.value {
            Value::Null => true,
            Value::Bool(flag) => !flag,
            Value::Int(number) => *number == 0,
            Value::Float(number) => *number == 0.0,
            Value::Text(text) => text.is_empty(),
            Value::List(items) => items.is_empty(),
            Value::Map(map) => map.is_empty(),
        }
    }

    pub(crate) fn text(&self) -> Option<&str> {
        if let Value::Text(text) = &self.value { Some(text) } else { None }
    }

    /// A string, number or boolean as text.
    pub(crate) fn scalar(&self) -> Option<String> {
        match &self.value {
            Value::Bool(flag) => Some(flag.to_string()),
            Value::Int(number) => Some(number.to_string()),
            Value::Float(number) => Some(crate::units::show_float(*number)),
            Value::Text(text) => Some(text.clone()),
            Value::Null | Value::List(_) | Value::Map(_) => None,
        }
    }

    /// The items of a list; none of anything else.
    pub(crate) fn items(&self) -> &[Node] {
        if let Value::List(items) = &self.value { items } else { &[] }
    }

    /// The entries of a mapping; none of anything else.
    pub(crate) fn entries(&self) -> &Map {
        static EMPTY: Map = Map::new();
        if let Value::Map(map) = &self.value { map } else { &EMPTY }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Node> {
        self.entries().get(key)
    }

    pub(crate) fn find(&self, path: &[&str]) -> Option<&Node> {
        path.iter().try_fold(self, |node, key| node.get(key))
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut Node> {
        if let Value::Map(map) = &mut self.value { map.get_mut(key) } else { None }
    }

    /// The string at `key`; empty if there is none.
    pub(crate) fn text_of(&self, key: &str) -> &str {
        self.get(key).and_then(Node::text).unwrap_or_default()
    }

    pub(crate) fn items_of(&self, key: &str) -> &[Node] {
        self.get(key).map(Node::items).unwrap_or_default()
    }

    pub(crate) fn entries_of<'a>(
        &'a self,
        key: &str,
    ) -> impl Iterator<Item = (&'a String, &'a Node)> + use<'a> {
        self.get(key).into_iter().flat_map(Node::entries)
    }

    /// Whether `key` is there and not [blank](Self::is_blank).
    pub(crate) fn has(&self, key: &str) -> bool {
        self.get(key).is_some_and(|node| !node.is_blank())
    }

    pub(crate) fn remove(&mut self, key: &str) -> Option<Node> {
        if let Value::Map(map) = &mut self.value { map.remove(key) } else { None }
    }

    /// Sets `key` of a mapping; null becomes a mapping first.
    pub(crate) fn insert(&mut self, key: &str, node: Node) {
        if self.is_null() {
            self.value = Value::Map(Map::new());
        }
        if let Value::Map(map) = &mut self.value {
            map.insert(key.to_owned(), node);
        }
    }

    pub(crate) fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.insert(key, self.with(value));
    }

    /// Sets `key` unless it is there.
    pub(crate) fn set_default(&mut self, key: &str, value: impl Into<Value>) {
        if self.get(key).is_none() {
            self.set(key, value);
        }
    }

    /// Sets `inner` in the mapping at `key`, which is made if it is missing.
    pub(crate) fn insert_below(&mut self, key: &str, inner: &str, node: Node) {
        let mut below = self.remove(key).unwrap_or_else(|| node.with(Value::Null));
        below.insert(inner, node);
        self.insert(key, below);
    }

    /// Keeps only some entries of a mapping.
    pub(crate) fn retain(&mut self, keep: impl FnMut(&String, &mut Node) -> bool) {
        if let Value::Map(map) = &mut self.value {
            map.retain(keep);
        }
    }

    /// The items of a list or the values of a mapping.
    pub(crate) fn children_mut(&mut self) -> Vec<&mut Node> {
        match &mut self.value {
            Value::List(items) => items.iter_mut().collect(),
            Value::Map(map) => map.values_mut().collect(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn children_of(&mut self, key: &str) -> Vec<&mut Node> {
        self.get_mut(key).map(Node::children_mut).unwrap_or_default()
    }

    /// Roughly the bytes of memory that a copy takes.
    pub(crate) fn weight(&self) -> usize {
        size_of::<Self>()
            + self.text().map_or(0, str::len)
            + self.items().iter().map(Node::weight).sum::<usize>()
            + self.entries().iter().map(|(key, node)| 64 + key.len() + node.weight()).sum::<usize>()
    }

    pub(crate) fn depth(&self) -> usize {
        1 + self.items().iter().chain(self.entries().values()).map(Node::depth).max().unwrap_or(0)
    }
}
