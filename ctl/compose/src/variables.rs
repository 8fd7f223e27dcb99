//! Replaces the variables in Compose files, and notes what each is used for.

use std::collections::BTreeMap;

use container_spec::ParseError;
use container_spec::interpolation::{self, Values};

use crate::error::{Error, Position};
use crate::node::{Node, Value};
use crate::session::Session;

pub(crate) type Variables = BTreeMap<String, String>;

/// The variables that one string sees.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    /// The first that has a name wins.
    pub(crate) layers: &'a [&'a Variables],
    pub(crate) at: &'a Position,
    pub(crate) session: &'a Session,
    /// The string can be expanded again without the files, as the values of `environment` can.
    pub(crate) is_repeatable: bool,
}

impl Scope<'_> {
    pub(crate) fn expand(&self, text: &str) -> Result<String, Error> {
        interpolation::expand(text, self).map_err(|error| self.at.error(error.to_string()))
    }
}

impl Values for Scope<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        if !self.is_repeatable {
            self.session.uses.borrow_mut().note_needs_files(name);
        }
        self.layers.iter().find_map(|layer| layer.get(name)).map(String::as_str)
    }

    fn note_unset(&self, name: &str) {
        self.session.warn_unset(self.at, name);
    }

    fn reserve(&self, bytes: usize) -> Result<(), ParseError> {
        self.session.try_spend(bytes)
    }
}

/// Replaces variables in all strings of a file, but not in keys.
pub(crate) struct Interpolator<'a> {
    pub(crate) variables: &'a Variables,
    pub(crate) session: &'a Session,
}

impl Interpolator<'_> {
    pub(crate) fn document(&self, document: &mut Node) -> Result<(), Error> {
        let Value::Map(sections) = &mut document.value else { return self.all(document, false) };

        for (key, section) in sections {
            if key == "services" && matches!(section.value, Value::Map(_)) {
                section.children_mut().into_iter().try_for_each(|service| self.service(service))?;
            } else {
                // An extension only holds anchors, which count where they are used.
                self.all(section, key.starts_with("x-"))?;
            }
        }
        Ok(())
    }

    pub(crate) fn service(&self, service: &mut Node) -> Result<(), Error> {
        let Value::Map(keys) = &mut service.value else { return self.all(service, false) };

        for (key, node) in keys {
            match (key.as_str(), &mut node.value) {
                ("environment", Value::Map(entries)) => {
                    entries.iter_mut().try_for_each(|(name, entry)| self.map_entry(name, entry))?;
                }
                ("environment", Value::List(entries)) => {
                    entries.iter_mut().try_for_each(|entry| self.list_entry(entry))?;
                }
                ("pre_start", Value::List(steps)) => {
                    steps.iter_mut().try_for_each(|step| self.service(step))?;
                }
                _ => self.all(node, false)?,
            }
        }
        Ok(())
    }

    /// `NAME: value` under `environment`.
    fn map_entry(&self, name: &str, entry: &mut Node) -> Result<(), Error> {
        let Some(written) = entry.text().map(str::to_owned) else { return self.all(entry, false) };

        self.all(entry, true)?;
        self.note_entry(entry, name, entry.text().unwrap_or_default(), &written);
        Ok(())
    }

    /// `- NAME=value` under `environment`.
    fn list_entry(&self, entry: &mut Node) -> Result<(), Error> {
        let text = entry.text().unwrap_or_default().to_owned();
        let Some((name, written)) = text.split_once('=').filter(|(name, _)| !name.contains('$')) else {
            return self.all(entry, false);
        };

        self.all(entry, true)?;
        let value = entry.text().and_then(|text| text.split_once('=')).unwrap_or_default().1;
        self.note_entry(entry, name, value, written);
        Ok(())
    }

    fn note_entry(&self, entry: &Node, name: &str, value: &str, written: &str) {
        self.session.uses.borrow_mut().note_entry(&entry.at, name, value, written, self.variables);
    }

    fn all(&self, node: &mut Node, is_repeatable: bool) -> Result<(), Error> {
        if let Value::Text(text) = &mut node.value {
            let scope =
                Scope { layers: &[self.variables], at: &node.at, session: self.session, is_repeatable };
            *text = scope.expand(text)?;
        }
        node.children_mut().into_iter().try_for_each(|child| self.all(child, is_repeatable))
    }
}
