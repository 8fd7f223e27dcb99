//! The keys of one mapping. Reading a key takes it, and what is left when the mapping is dropped becomes an error.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use super::{Finding, extensions};
use crate::error::{Position, suggestion};
use crate::node::{Node, Value};

pub(super) type Report = RefCell<BTreeSet<Finding>>;

pub(super) struct Keys<'a> {
    node: &'a Node,
    path: String,
    taken: RefCell<BTreeSet<String>>,
    /// The keys of extensions that were looked for. Loading has checked the spelling of all others.
    expected: RefCell<Vec<String>>,
    report: &'a Report,
}

impl Drop for Keys<'_> {
    fn drop(&mut self) {
        for (key, node) in self.node.entries() {
            if key.starts_with('#') || self.taken.borrow().contains(key.as_str()) {
                continue;
            }
            if !key.starts_with("x-") {
                let close = suggestion(key, self.expected.borrow().iter().map(String::as_str));
                if node.is_blank() && !close.is_empty() {
                    self.warning(key, format!("ignored{close}"));
                }
                let advice = if close.is_empty() { "; remove it" } else { &close };
                self.refuse(key, &format!("a cluster does not support this key here{advice}"));
            } else if let Some(message) = extensions::misplaced(key, node, self.path.is_empty()) {
                self.warning(key, message);
            }
        }
    }
}

impl<'a> Keys<'a> {
    pub(super) fn new(node: &'a Node, path: String, report: &'a Report) -> Self {
        Self { node, path, taken: RefCell::default(), expected: RefCell::default(), report }
    }

    fn take(&self, key: &str) -> Option<&'a Node> {
        let (key, node) = self.node.entries().get_key_value(key)?;
        self.taken.borrow_mut().insert(key.clone());
        Some(node).filter(|node| !node.is_null())
    }

    fn path_of(&self, key: &str) -> String {
        [self.path.as_str(), key].join(".").trim_matches('.').to_owned()
    }

    pub(super) fn position(&self) -> Position {
        self.node.at.clone()
    }

    /// Whether the value at `key` is a mapping. Does not take it.
    pub(super) fn is_object(&self, key: &str) -> bool {
        self.node.get(key).is_some_and(|node| matches!(node.value, Value::Map(_)))
    }

    /// The text of an `x-` key, whose type loading has not checked.
    pub(super) fn extension(&self, key: &str) -> Option<String> {
        if self.node.get(key).is_none() {
            self.expected.borrow_mut().push(key.to_owned());
        }
        let text = self.take(key)?.scalar();
        if text.is_none() {
            self.error(key, "expected a single value, not a list or mapping");
        }
        text.filter(|text| !text.is_empty())
    }

    /// An `x-` key that is true or false.
    pub(super) fn extension_flag(&self, key: &str) -> bool {
        let Some(text) = self.extension(key) else { return false };
        crate::normalize::boolean(&text).unwrap_or_else(|| {
            self.error(key, format!("expected true or false, found {text:?}"));
            false
        })
    }

    /// Takes keys that need no translation.
    pub(super) fn skip(&self, keys: &[&str]) {
        for key in keys {
            self.take(key);
        }
    }

    /// Takes all keys, after a finding about the whole mapping.
    pub(super) fn skip_all(&self) {
        self.taken.borrow_mut().extend(self.node.entries().keys().cloned());
    }

    /// Whether `key` is set to more than nothing, false or zero. Does not take it.
    pub(super) fn has(&self, key: &str) -> bool {
        self.node.has(key)
    }

    fn find(&self, key: &str, is_error: bool, message: &str) {
        let position = self.take(key).unwrap_or(self.node).at.clone();
        let finding = Finding { position, key: self.path_of(key), message: message.to_owned(), is_error };
        self.report.borrow_mut().insert(finding);
    }

    /// Reports an error at `key`; the empty key is the mapping itself.
    pub(super) fn error(&self, key: &str, message: impl Into<String>) {
        self.find(key, true, &message.into());
    }

    /// Reports a warning at `key`; the empty key is the mapping itself.
    pub(super) fn warning(&self, key: &str, message: impl AsRef<str>) {
        self.find(key, false, message.as_ref());
    }

    /// Takes `key`, with an error if it is set.
    pub(super) fn refuse(&self, key: &str, message: &str) {
        if self.take(key).is_some_and(|node| !node.is_blank()) {
            self.error(key, message);
        }
    }

    /// Takes `key`, with a warning if it is set.
    pub(super) fn ignore(&self, key: &str, why: &str) {
        if self.take(key).is_some_and(|node| !node.is_blank()) {
            self.warning(key, format!("ignored, because {why}"));
        }
    }

    pub(super) fn maybe_text(&self, key: &str) -> Option<String> {
        self.take(key)?.scalar()
    }

    pub(super) fn text(&self, key: &str) -> String {
        self.maybe_text(key).unwrap_or_default()
    }

    pub(super) fn maybe_flag(&self, key: &str) -> Option<bool> {
        self.take(key).map(|node| !node.is_blank())
    }

    pub(super) fn flag(&self, key: &str) -> bool {
        self.maybe_flag(key).unwrap_or(false)
    }

    /// Converts the text of a value that is not empty; what `read` refuses becomes an error.
    pub(super) fn parsed<T, E: Into<String>>(
        &self,
        key: &str,
        read: impl FnOnce(&str) -> Result<T, E>,
    ) -> Option<T> {
        let text = self.maybe_text(key).filter(|text| !text.is_empty())?;
        read(&text).map_err(|why| self.error(key, why)).ok()
    }

    /// A whole number, or the bytes of a size.
    pub(super) fn number<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.parsed(key, |text| {
            text.parse().map_err(|_| format!("{text:?} is not a number in the allowed range"))
        })
    }

    /// The same, where 0 means that it is not set.
    pub(super) fn nonzero<T: std::str::FromStr + Default + PartialEq>(&self, key: &str) -> Option<T> {
        self.number(key).filter(|number| *number != T::default())
    }

    /// A duration in whole `unit`s, rounded up.
    pub(super) fn time<T: TryFrom<u128>>(&self, key: &str, unit: Duration) -> Option<T> {
        let count = self.number::<u128>(key)?.div_ceil(unit.as_nanos());
        count.try_into().map_err(|_| self.error(key, "is too long; choose a shorter time")).ok()
    }

    /// The value that stands for the word at `key`.
    pub(super) fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Option<T> {
        self.parsed(key, |text| match choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(text)) {
            Some((_, value)) => Ok(*value),
            None => {
                let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
                Err(format!("{text:?} is not supported; choose one of {}", words.join(", ")))
            }
        })
    }

    pub(super) fn maybe_texts(&self, key: &str) -> Option<Vec<String>> {
        Some(self.take(key)?.items().iter().filter_map(Node::scalar).collect())
    }

    pub(super) fn texts(&self, key: &str) -> Vec<String> {
        self.maybe_texts(key).unwrap_or_default()
    }

    /// A mapping of strings, without the names that have no value.
    pub(super) fn pairs<T: FromIterator<(String, String)>>(&self, key: &str) -> T {
        let entries = self.take(key).into_iter().flat_map(Node::entries);
        entries.filter_map(|(name, node)| Some((name.clone(), node.scalar()?))).collect()
    }

    pub(super) fn maybe_object(&self, key: &str) -> Option<Self> {
        Some(Self::new(self.take(key)?, self.path_of(key), self.report))
    }

    /// The mapping at `key`; one without keys if there is none.
    pub(super) fn object(&self, key: &str) -> Self {
        static NOTHING: std::sync::LazyLock<Node> =
            std::sync::LazyLock::new(|| Node::new(Position { file: "".into(), line: 0 }, Value::Null));
        Self::new(self.take(key).unwrap_or(&NOTHING), self.path_of(key), self.report)
    }

    /// The mappings in the list at `key`.
    pub(super) fn objects(&self, key: &str) -> Vec<Self> {
        let items = self.take(key).into_iter().flat_map(Node::items);
        items.map(|node| Self::new(node, self.path_of(key), self.report)).collect()
    }

    /// The values of the mapping at `key`, by their names.
    pub(super) fn named(&self, key: &str) -> Vec<(&'a str, Self)> {
        let path = self.path_of(key);
        let entries = self.take(key).into_iter().flat_map(Node::entries);
        entries
            .map(|(name, node)| (name.as_str(), Self::new(node, format!("{path}.{name}"), self.report)))
            .collect()
    }

    /// The keys of the mapping at `key`. Does not take it.
    pub(super) fn names(&self, key: &str) -> Vec<&'a str> {
        self.node.entries_of(key).map(|(name, _)| name.as_str()).collect()
    }

    /// The value itself, where a number may stand in place of the mapping.
    pub(super) fn as_number(&self) -> Option<i64> {
        if let Value::Int(number) = self.node.value { Some(number) } else { None }
    }
}

pub(super) const SECONDS: Duration = Duration::from_secs(1);
pub(super) const MILLISECONDS: Duration = Duration::from_millis(1);

/// `None` for a message that sets nothing, as `ctl service create` sends it.
pub(super) fn unless_empty<T: Default + PartialEq>(message: T) -> Option<T> {
    (message != T::default()).then_some(message)
}
