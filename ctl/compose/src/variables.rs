//! Interpolation: `$NAME`, `${NAME}`, `${NAME:-default}`, `${NAME:+other}`, `${NAME:?message}` and `$$`.

use std::collections::BTreeMap;

use crate::error::{Error, Position};
use crate::node::{Node, Value};
use crate::session::Session;

pub(crate) type Variables = BTreeMap<String, String>;

const MAX_DEPTH: usize = 32;

/// Replaces variables in all strings below `node`, but not in keys.
pub(crate) fn interpolate(node: &mut Node, variables: &Variables, session: &Session) -> Result<(), Error> {
    if let Value::Text(text) = &mut node.value {
        *text = Scope { layers: &[variables], at: &node.at, session }.expand(text)?;
    }
    node.children_mut().into_iter().try_for_each(|child| interpolate(child, variables, session))
}

/// The variables that one string sees.
pub(crate) struct Scope<'a> {
    /// The first that has a name wins.
    pub(crate) layers: &'a [&'a Variables],
    pub(crate) at: &'a Position,
    pub(crate) session: &'a Session,
}

impl Scope<'_> {
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.layers.iter().find_map(|layer| layer.get(name)).map(String::as_str)
    }

    pub(crate) fn expand(&self, text: &str) -> Result<String, Error> {
        self.nested(text, 0)
    }

    fn nested(&self, mut rest: &str, depth: usize) -> Result<String, Error> {
        if depth > MAX_DEPTH {
            return Err(self.at.error(format!("variables are nested more than {MAX_DEPTH} levels deep")));
        }
        let mut result = String::new();
        while let Some((before, after)) = rest.split_once('$') {
            result.push_str(before);
            let (value, tail) = if let Some(tail) = after.strip_prefix('$') {
                ("$".to_owned(), tail)
            } else if let Some(inner) = after.strip_prefix('{') {
                let end = closing(inner).ok_or_else(|| self.invalid())?;
                (self.braced(&inner[..end], depth)?, &inner[end + 1..])
            } else {
                match split_name(after) {
                    ("", tail) => ("$".to_owned(), tail),
                    (name, tail) => (self.value(name), tail),
                }
            };
            self.session.spend(value.len(), self.at)?;
            result.push_str(&value);
            rest = tail;
        }
        Ok(result + rest)
    }

    fn value(&self, name: &str) -> String {
        let value = self.get(name);
        if value.is_none() {
            self.session.warn_unset(self.at, name);
        }
        value.unwrap_or_default().to_owned()
    }

    fn braced(&self, inner: &str, depth: usize) -> Result<String, Error> {
        let (name, rest) = split_name(inner);
        if name.is_empty() {
            return Err(self.invalid());
        }
        if rest.is_empty() {
            return Ok(self.value(name));
        }
        let value = self.get(name).filter(|value| !value.is_empty() || !rest.starts_with(':'));
        match (rest.strip_prefix(':').unwrap_or(rest).split_at_checked(1), value) {
            (Some(("-" | "?", _)), Some(value)) => Ok(value.to_owned()),
            (Some(("-", word)), None) | (Some(("+", word)), Some(_)) => self.nested(word, depth + 1),
            (Some(("+", _)), None) => Ok(String::new()),
            (Some(("?", word)), None) => {
                let word = if word.is_empty() { "set it in the environment or in .env" } else { word };
                let hint = self.nested(word, depth + 1)?;
                Err(self.at.error(format!("the required variable {name} has no value: {hint}")))
            }
            _ => Err(self.invalid()),
        }
    }

    /// Does not show the string, which may be a password.
    fn invalid(&self) -> Error {
        self.at.error("invalid variable: write ${NAME} or ${NAME:-default}, or $$ for a literal $")
    }
}

fn split_name(text: &str) -> (&str, &str) {
    match text.starts_with(|first: char| first.is_ascii_digit()) {
        true => ("", text),
        false => {
            text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()))
        }
    }
}

/// The index of the brace that closes a variable; the last one if braces do not pair up.
fn closing(text: &str) -> Option<usize> {
    let mut open = 1_usize;
    let paired = text.bytes().position(|byte| {
        open = open + usize::from(byte == b'{') - usize::from(byte == b'}');
        open == 0
    });
    paired.or_else(|| text.rfind('}'))
}
