//! The types in which the schema describes the keys of a Compose file.

use std::path::Path;

use serde_json::Value as Json;

use crate::error::Error;
use crate::node::Node;
use crate::session::Session;

/// What a value must be.
pub(crate) enum Shape {
    Any,
    Text,
    /// A string, number or boolean, kept as text; null is the empty string.
    Scalar,
    /// The same, but null stays null: the value comes from the environment.
    Variable,
    /// Made absolute.
    Path,
    Word(&'static [&'static str]),
    Bool,
    Int,
    Float,
    Size,
    Duration,
    /// Permissions; a string is octal.
    Mode,
    /// Later files append to it.
    List(&'static Shape),
    /// A list in which an item replaces an earlier one of the same identity.
    Set(&'static Shape, fn(&Node) -> String),
    /// A mapping whose keys the user chooses.
    Named(&'static Shape),
    /// A mapping with these keys, and any that start with `x-`.
    Object(&'static [(&'static str, Shape)]),
    /// A scalar of the first shape, or a mapping of the second.
    Either(&'static Shape, &'static Shape),
    /// Has a short syntax, which the function turns into the long one.
    Short(fn(Node, &Context<'_>) -> Result<Node, Error>, &'static Shape),
    /// A later file replaces it instead of merging.
    Whole(&'static Shape),
    /// A later file replaces it if that names another driver.
    Logging(&'static Shape),
    /// Printed even when it is zero or false.
    Keep(&'static Shape),
    /// Printed even when it is absent.
    Always(&'static Shape),
    /// The function adjusts what is printed.
    Shown(fn(&Node, Json) -> Json, &'static Shape),
}

impl Shape {
    /// What a shape wraps that only adds a rule.
    pub(crate) fn inner(&self) -> Option<&'static Shape> {
        match self {
            Self::Short(_, inner)
            | Self::Whole(inner)
            | Self::Logging(inner)
            | Self::Keep(inner)
            | Self::Always(inner)
            | Self::Shown(_, inner) => Some(inner),
            _ => None,
        }
    }

    /// The shape of `key` in a mapping of this shape.
    pub(crate) fn field(&self, key: &str) -> Option<&'static Shape> {
        match self {
            Self::Named(shape) => Some(shape),
            Self::Object(fields) => match fields.iter().find(|(name, _)| *name == key) {
                Some((_, shape)) => Some(shape),
                None => (key.starts_with("x-")
                    || [crate::node::RELATIVE, crate::node::IN_HOME].contains(&key))
                .then_some(&Self::Any),
            },
            _ => None,
        }
    }
}

/// Where a value is read.
pub(crate) struct Context<'a> {
    pub(crate) session: &'a Session,
    /// What its paths are relative to.
    pub(crate) directory: &'a Path,
    /// Its keys from the top of the file: `services.web.ports`.
    pub(crate) path: String,
}

impl Context<'_> {
    pub(crate) fn error(&self, node: &Node, message: impl std::fmt::Display) -> Error {
        match self.path.as_str() {
            "" => node.at.error(message),
            path => node.at.error(format!("{path}: {message}")),
        }
    }

    pub(crate) fn absolute(&self, path: &str) -> String {
        self.session.resolve(self.directory, path).to_string_lossy().into_owned()
    }

    pub(crate) fn below(&self, key: &str) -> Self {
        // Keys of any length would be copied for each value below them.
        let key: String = key.chars().take(100).collect();
        let path = if self.path.is_empty() { key } else { format!("{}.{key}", self.path) };
        Self { session: self.session, directory: self.directory, path }
    }
}
