//! Notes how a project uses variables while it is loaded. With that, a stack can get new values without its files.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use container_spec::interpolation;
use proto::v1::{ServiceEnvironment, VariableUses};

use crate::error::Position;
use crate::node::Node;

#[derive(Default)]
pub(crate) struct Uses {
    /// The variables that the stack sets, each with the value that the project would give it.
    pub(crate) overridden: BTreeMap<String, Option<String>>,
    /// The entries of `environment` as they were written, by position, name and value.
    written: BTreeMap<(Position, String, String), String>,
    /// The entries of `environment` without a value, by position and name.
    passed: BTreeSet<(Position, String)>,
    fallbacks: BTreeMap<String, Option<String>>,
    needs_files: BTreeSet<String>,
    services: Vec<ServiceEnvironment>,
}

impl Uses {
    pub(crate) fn note_needs_files(&mut self, name: &str) {
        self.needs_files.insert(name.to_owned());
    }

    /// Notes an entry of `environment`, which `variables` have turned from `written` into `value`.
    pub(crate) fn note_entry(
        &mut self,
        at: &Position,
        name: &str,
        value: &str,
        written: &str,
        variables: &BTreeMap<String, String>,
    ) {
        for used in interpolation::names(written) {
            self.note_fallback(used, variables);
        }

        let key = (at.clone(), name.to_owned(), value.to_owned());
        // Two services on one line cannot be told apart.
        if let Some(other) = self.written.insert(key, written.to_owned()).filter(|other| other != written) {
            let names = [interpolation::names(&other), interpolation::names(written)].concat();
            self.needs_files.extend(names.into_iter().map(str::to_owned));
        }
    }

    /// Notes an entry of `environment` that takes the value of the variable with its name.
    pub(crate) fn note_passed(&mut self, at: &Position, name: &str, variables: &BTreeMap<String, String>) {
        self.passed.insert((at.clone(), name.to_owned()));
        self.note_fallback(name, variables);
    }

    fn note_fallback(&mut self, name: &str, variables: &BTreeMap<String, String>) {
        let value = self.overridden.get(name).cloned().unwrap_or_else(|| variables.get(name).cloned());

        match self.fallbacks.entry(name.to_owned()) {
            Entry::Vacant(entry) => drop(entry.insert(value)),
            // An included project has its own .env.
            Entry::Occupied(entry) if *entry.get() != value => self.note_needs_files(name),
            Entry::Occupied(_) => {}
        }
    }

    /// The `environment` of a service, before its env files are added to that.
    pub(crate) fn of_service(&self, key: &str, service: &Node) -> ServiceEnvironment {
        let mut used = ServiceEnvironment { service: key.to_owned(), ..ServiceEnvironment::default() };

        for (name, entry) in service.entries_of("environment") {
            match entry.scalar().filter(|_| !self.passed.contains(&(entry.at.clone(), name.clone()))) {
                Some(value) => {
                    let literal = interpolation::escape(&value);
                    let written = self.written.get(&(entry.at.clone(), name.clone(), value)).cloned();
                    used.environment.insert(name.clone(), written.unwrap_or(literal));
                }
                None => used.passed.push(name.clone()),
            }
        }
        used
    }

    /// Keeps the environment of a service, if variables can change it.
    pub(crate) fn add_service(&mut self, used: ServiceEnvironment) {
        let has_variables = used.environment.values().any(|text| !interpolation::names(text).is_empty());

        if has_variables || !used.passed.is_empty() || !used.env_files.is_empty() {
            self.services.push(used);
        }
    }

    /// Services have the names that they have in the file.
    pub(crate) fn finish(mut self) -> VariableUses {
        self.note_needs_files("COMPOSE_PROFILES");

        VariableUses {
            services: self.services,
            fallbacks: self.fallbacks.into_iter().filter_map(|(name, value)| Some((name, value?))).collect(),
            needs_files: self.needs_files.into_iter().collect(),
        }
    }
}
