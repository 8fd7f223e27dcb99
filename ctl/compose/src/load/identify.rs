//! Finds out which project some options mean, without loading it. That works also where its variables are not set.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{discover, env_files, files};
use crate::Options;
use crate::error::Error;
use crate::node::Node;
use crate::session::{bytes, decode};

/// What is known of a project before its variables are.
#[derive(Debug, Clone)]
pub struct Identity {
    /// Its name, which is that of its stack.
    pub name: String,
    /// The absolute directory that paths in its files are relative to.
    pub directory: PathBuf,
    /// The services that its own files name, without those of included files.
    pub services: BTreeSet<String>,
    /// The env files that its services name, relative to the directory. `.env` is the empty string.
    pub env_files: BTreeSet<String>,
}

impl Identity {
    /// The key of the env file at this absolute path, if a service reads that file.
    pub fn env_file(&self, path: &Path) -> Option<String> {
        let key = env_files::key_of(&crate::session::clean(path), &self.directory);
        self.env_files.contains(&key).then_some(key)
    }
}

/// Reads the project's name, as [`super::load`] would. The name of a preview is that of the stack which it previews.
///
/// # Errors
/// When no file is found, or one is not YAML.
pub fn identify(options: &Options) -> Result<Identity, Error> {
    let session = super::session(options)?;
    let discover::Found { files, directory, variables } = discover::find(options, &session)?;
    let documents = files::read(&files, None, &session)?;
    let name = discover::name(options, &documents, &directory, &variables, &session)?;

    let mut env_files = BTreeSet::new();
    let mut services = BTreeSet::new();
    for (key, service) in documents.iter().flat_map(|document| document.entries_of("services")) {
        services.insert(key.clone());
        let named = service.items_of("env_file").iter().chain(service.get("env_file"));
        let paths = named.filter_map(|file| file.text().or(file.get("path").and_then(Node::text)));
        env_files.extend(paths.map(|path| env_files::key_of(&session.resolve(&directory, path), &directory)));
    }
    Ok(Identity { name, directory, services, env_files })
}

/// The name of a project in this directory, unless its file has another.
pub fn name_of_directory(directory: &Path) -> String {
    discover::simplified(&directory.file_name().unwrap_or_default().to_string_lossy())
}

/// Whether this directory or one above it has a Compose file of the usual names.
pub fn has_project(directory: &Path) -> bool {
    discover::search(directory).is_ok()
}

/// Whether a file of this name is read without `-f`.
pub fn is_default_file(name: &str) -> bool {
    discover::NAMES.contains(&name) || discover::OVERRIDES.contains(&name)
}

/// The Compose file that a directory needs, if it has a Dockerfile and no such file. It serves the port that the Dockerfile
/// exposes: by a route if the cluster has a default domain, and otherwise as a published port.
pub fn starter_file(directory: &Path, has_default_domain: bool) -> Option<String> {
    if has_project(directory) {
        return None;
    }
    let dockerfile = decode(&bytes(&directory.join("Dockerfile")).ok()?).ok()?;

    let address = match exposed_port(&dockerfile) {
        Some(port) if has_default_domain => format!("x-route: {port}"),
        Some(port) => format!("ports: [\"{port}:{port}\"]"),
        None if has_default_domain => "# x-route: PORT".to_owned(),
        None => "# ports: [\"8080:PORT\"]".to_owned(),
    };
    Some(format!(
        "services:\n  web:\n    build: .\n    restart: always\n    env_file: [{{path: .env, required: false}}]\n    {address}\n"
    ))
}

/// The first port of the last `EXPOSE`, which is that of the final stage.
fn exposed_port(dockerfile: &str) -> Option<u16> {
    dockerfile.lines().rev().find_map(|line| {
        let mut words = line.split_whitespace();
        words.next().filter(|word| word.eq_ignore_ascii_case("EXPOSE"))?;
        words.find_map(|word| word.trim_end_matches("/tcp").parse().ok())
    })
}
