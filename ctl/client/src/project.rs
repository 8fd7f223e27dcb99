//! A Compose project, ready to be deployed. `model` types the keys that the client itself acts on.

mod load;
pub(crate) mod model;
#[cfg(test)]
pub(crate) mod tests;

use compose::{Options, Translated};

use self::load::OfCluster;
pub use self::load::{By, default_domain, load_for_deploy, stack_name};
use self::model::Model;
use crate::error::{CommandError, Kind};

/// Merged and interpolated Compose files.
#[derive(Debug)]
pub struct Project {
    pub(crate) files: compose::Project,
    pub(crate) model: Model,
    pub(crate) of_cluster: OfCluster,
}

impl Project {
    /// Reads the files, without asking the cluster for variables.
    ///
    /// # Errors
    /// [`Kind::Invalid`] with the file and line of the mistake.
    pub fn load(options: &Options) -> Result<Self, CommandError> {
        let files = compose::load(options).map_err(|error| invalid(error.to_string()))?;
        let model = Model::of(&files).map_err(|error| invalid(format!("{}: {error}", files.name())))?;
        Ok(Self { files, model, of_cluster: OfCluster::default() })
    }

    /// The name of the project, and of its stack.
    pub fn name(&self) -> &str {
        self.files.name()
    }

    /// What was odd in the files, each with its position.
    pub fn warnings(&self) -> &[String] {
        self.files.warnings()
    }

    /// The project as `docker compose config --format json` prints it.
    pub fn to_json(&self) -> serde_json::Value {
        self.files.to_json()
    }

    /// The project as a stack. Fails with the keys that the application needs and a cluster cannot honor.
    pub(crate) fn translate(&self) -> Result<Translated, CommandError> {
        let name = self.name();
        let translated = compose::translate(&self.files).map_err(|error| invalid(error.to_string()))?;
        let errors = translated.findings.iter().filter(|finding| finding.is_error);
        let errors: Vec<String> = errors.map(ToString::to_string).collect();
        if !errors.is_empty() {
            let error = invalid(format!("{name} cannot run on a cluster as it is written"));
            return Err(errors.into_iter().fold(error, CommandError::hint));
        }
        // A forgotten --profile would otherwise remove all that runs.
        if translated.spec.services.is_empty() {
            return Err(invalid(format!("{name} has no service to deploy"))
                .hint("services that have profiles need --profile NAME")
                .hint(format!("to remove the stack:  ctl stack rm {name}")));
        }
        Ok(translated)
    }

    /// Puts the file, line and path of a service's key before an error about its value.
    pub(crate) fn locate(&self, service: &str, key: &str, mut error: CommandError) -> CommandError {
        let path = ["services", service, key];
        let place = self.files.position(&path).map(|position| format!("{position}: ")).unwrap_or_default();
        error.message = format!("{place}{}: {}", path.join("."), error.message);
        error
    }
}

fn invalid(message: String) -> CommandError {
    CommandError::new(Kind::Invalid, message)
}
