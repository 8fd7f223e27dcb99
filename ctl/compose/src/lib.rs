//! Compose files: [`load`] reads them as Docker Compose does, and [`translate`] makes a stack of the result.
//!
//! Each file is parsed into nodes that remember their line (`yaml`), its variables are replaced (`variables`), and it is
//! checked and brought into the long syntax (`normalize`, `short`). Only then are files merged (`merge`), so merging
//! knows one syntax. One table (`schema`) drives the checks, the merge and the JSON form (`json`).
//!
//! # Adding a key
//!
//! Add it to `schema.rs`. From then on [`translate`] reports it as unsupported until a file in `translate/` takes it.
//! An `x-` key of Roadstead's goes into `extension.rs` instead, from which the JSON schema and the reference are made.
#![forbid(unsafe_code)]

mod dotenv;
mod error;
mod extension;
mod json;
mod load;
mod merge;
mod node;
mod normalize;
mod route;
mod schema;
mod session;
mod shape;
mod short;
mod translate;
mod units;
mod uses;
mod variables;
mod yaml;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

pub use error::{Error, Position, short_list};
pub use extension::json_schema::json_schema;
pub use extension::reference::keys_reference;
pub use load::{
    Identity, has_project, identify, is_default_file, load, name_of_directory, read_env_file, starter_file,
};
pub use route::with_default_host;
pub use session::{FileSecret, Pipes, decode};
pub use translate::{
    Finding, ProjectMount, SHARED_VOLUME_LABEL, STACK_LABEL, Translated, service_name, translate,
};

/// Which files to read, and with which variables.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// What the other paths are relative to, and where the search for a file starts. Empty: the current directory.
    pub working_dir: PathBuf,
    /// Later files override earlier ones; `-` is standard input. None: `COMPOSE_FILE`, else the default names.
    pub files: Vec<PathBuf>,
    /// Overrides `COMPOSE_PROJECT_NAME`, the files' `name` and the directory's name.
    pub project_name: Option<String>,
    /// What paths in the files are relative to. Default: the directory of the first file.
    pub project_dir: Option<PathBuf>,
    /// Read instead of `.env`.
    pub env_files: Vec<PathBuf>,
    /// The active profiles. None: `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// The caller's environment. The process's own is never read.
    pub environment: BTreeMap<String, String>,
    /// Loads the project as the preview with this label, such as `pr-12`.
    pub preview: Option<String>,
    /// A path that leads out of this directory is an error. That explains, and protects nothing: a sandbox has to.
    pub repository: Option<PathBuf>,
    /// The stack's variables. They win over the env files and over `environment`.
    pub stack_variables: Vec<proto::v1::Variable>,
    /// The services that the command line names. Their profiles are active too.
    pub services: Vec<String>,
    /// Lets the same options be used twice, although a file is standard input.
    pub pipes: Pipes,
}

/// The merged files, with the services of the active profiles and what those use.
#[derive(Clone)]
pub struct Project {
    name: String,
    directory: PathBuf,
    files: Vec<String>,
    unset: Vec<String>,
    model: node::Node,
    warnings: Vec<String>,
    preview: Option<Preview>,
    uses: proto::v1::VariableUses,
    file_secrets: Vec<FileSecret>,
}

/// How a project was made a preview.
#[derive(Debug, Clone)]
pub struct Preview {
    /// The name that the project has otherwise.
    pub of: String,
    /// What is appended to it.
    pub label: String,
    /// What differs from the files, a sentence for each.
    pub notes: Vec<String>,
}

impl Project {
    /// The project's name: a-z, 0-9, `-` and `_`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Set if it was loaded as a preview.
    pub fn preview(&self) -> Option<&Preview> {
        self.preview.as_ref()
    }

    /// The absolute directory that paths in the files are relative to.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// What `docker compose config --format json` prints, except that `$` is not doubled, services keep all their `x-` keys,
    /// and volumes and the secrets of services keep Roadstead's.
    pub fn to_json(&self) -> serde_json::Value {
        let mut shown = json::show(&load::pre_start::without_jobs(&self.model), &schema::PROJECT);
        // Compose leaves the top-level models out of its JSON.
        if let Some(top) = shown.as_object_mut() {
            top.remove("models");
        }
        shown
    }

    /// The same, with a service for each `pre_start` step.
    pub fn to_json_with_jobs(&self) -> serde_json::Value {
        json::show(&self.model, &schema::PROJECT)
    }

    /// The service whose `pre_start` has made the service `name`.
    pub fn step_of(&self, name: &str) -> Option<&str> {
        load::pre_start::step_of(self.model.find(&["services", name])?)
    }

    /// Its Compose files, relative to its directory.
    pub fn files(&self) -> &[String] {
        &self.files
    }

    /// The variables that it uses without a default, and that have no value.
    pub fn unset_variables(&self) -> &[String] {
        &self.unset
    }

    /// How it uses variables. Services have the names that they have in the file.
    pub fn variable_uses(&self) -> &proto::v1::VariableUses {
        &self.uses
    }

    /// The values in its env files that look like secrets.
    pub fn file_secrets(&self) -> &[FileSecret] {
        &self.file_secrets
    }

    /// The value of a secret that comes from a variable. The JSON model leaves it out.
    pub fn secret_from_variable(&self, name: &str) -> Option<&str> {
        self.model.get("secrets")?.get(name)?.get(load::VALUE)?.text()
    }

    /// What was odd in the files, each with its position.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Where the value at `path`, such as `["services", "web", "ports", "0"]`, was written.
    pub fn position(&self, path: &[&str]) -> Option<Position> {
        let mut node = &self.model;
        for step in path {
            node = node.get(step).or_else(|| node.items().get(step.parse::<usize>().ok()?))?;
        }
        Some(node.at.clone())
    }
}

/// Leaves out the model, which holds the values of secrets.
impl fmt::Debug for Project {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Project").field("name", &self.name).finish_non_exhaustive()
    }
}
