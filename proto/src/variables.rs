//! Works out a service's environment from its stack's variables, without the Compose files. A client checks with this that the
//! uses which it reports are right, and a controller applies a change of variables by it.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use container_spec::ParseError;
use container_spec::interpolation::{self, Values};

use crate::v1::{ServiceEnvironment, Variable, VariableUses};

/// What the variables in one service's `environment` may expand to.
const MAX_EXPANDED_BYTES: usize = 4 << 20;

/// Values by env file and name. The file of `.env` is the empty string.
pub type ByFile = BTreeMap<String, BTreeMap<String, String>>;

/// Groups variables by their env file.
#[must_use]
pub fn by_file(variables: &[Variable]) -> ByFile {
    let mut files = ByFile::new();
    for variable in variables {
        let values = files.entry(variable.file.clone()).or_default();
        values.insert(variable.name.clone(), variable.value.clone());
    }
    files
}

impl VariableUses {
    /// The environment of one of its services, as `NAME=value` in the order of the names.
    ///
    /// # Errors
    /// When a required variable has no value, or the result is too large.
    pub fn environment(
        &self,
        service: &ServiceEnvironment,
        variables: &ByFile,
    ) -> Result<Vec<String>, ParseError> {
        let values = Layers { stack: variables.get(""), fallbacks: &self.fallbacks, expanded: Cell::new(0) };
        let mut environment = BTreeMap::new();

        for env_file in &service.env_files {
            environment.extend(env_file.values.clone());
            environment.extend(variables.get(&env_file.file).cloned().unwrap_or_default());
        }
        for name in &service.passed {
            match values.get(name) {
                Some(value) => environment.insert(name.clone(), value.to_owned()),
                None => environment.remove(name),
            };
        }
        for (name, text) in &service.environment {
            environment.insert(name.clone(), interpolation::expand(text, &values)?);
        }

        Ok(environment.iter().map(|(name, value)| format!("{name}={value}")).collect())
    }

    /// The variables among these that no part of the project reads, by file and name.
    #[must_use]
    pub fn unused<'a>(&self, variables: &'a ByFile) -> Vec<(&'a str, &'a str)> {
        let mut files = BTreeSet::new();
        let mut names: BTreeSet<&str> = self.needs_files.iter().map(String::as_str).collect();
        for service in &self.services {
            files.extend(service.env_files.iter().map(|env_file| env_file.file.as_str()));
            names.extend(service.passed.iter().map(String::as_str));
            names.extend(service.environment.values().flat_map(|text| interpolation::names(text)));
        }

        let mut unused = Vec::new();
        for (file, values) in variables.iter().filter(|(file, _)| !files.contains(file.as_str())) {
            let unread = values.keys().filter(|name| !file.is_empty() || !names.contains(name.as_str()));
            unused.extend(unread.map(|name| (file.as_str(), name.as_str())));
        }
        unused
    }
}

struct Layers<'a> {
    stack: Option<&'a BTreeMap<String, String>>,
    fallbacks: &'a BTreeMap<String, String>,
    expanded: Cell<usize>,
}

impl Values for Layers<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        let own = self.stack.and_then(|values| values.get(name));
        own.or(self.fallbacks.get(name)).map(String::as_str)
    }

    fn reserve(&self, bytes: usize) -> Result<(), ParseError> {
        self.expanded.set(self.expanded.get().saturating_add(bytes));
        if self.expanded.get() > MAX_EXPANDED_BYTES {
            return Err(format!("its variables expand to more than {} MiB", MAX_EXPANDED_BYTES >> 20).into());
        }
        Ok(())
    }
}
