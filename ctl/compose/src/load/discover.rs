//! Finds the files of a project, its directory, its variables and its name.

use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::node::Node;
use crate::session::{STDIN, Session, clean};
use crate::variables::{Scope, Variables};
use crate::{Options, dotenv};

pub(super) const NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
pub(super) const OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

pub(super) struct Found {
    pub(super) files: Vec<PathBuf>,
    pub(super) directory: PathBuf,
    pub(super) variables: Variables,
}

pub(super) fn find(options: &Options, session: &Session) -> Result<Found, Error> {
    let absolute = |path: &Path| match path == Path::new("-") {
        true => PathBuf::from(STDIN),
        false => clean(&session.working_dir.join(path)),
    };
    let directory_of = |files: &[PathBuf]| {
        let first = files.iter().find(|file| *file != Path::new(STDIN)).and_then(|file| file.parent());
        absolute(options.project_dir.as_deref().or(first).unwrap_or(&session.working_dir))
    };
    let mut files: Vec<PathBuf> = options.files.iter().map(|path| absolute(path)).collect();
    let mut variables = options.environment.clone();
    add_stack_variables(&mut variables, session);
    let mut env_files: Vec<PathBuf> = options.env_files.iter().map(|path| absolute(path)).collect();
    if let Some(list) = set(&variables, "COMPOSE_ENV_FILES").filter(|_| env_files.is_empty()) {
        env_files = list.split(',').map(|path| absolute(path.as_ref())).collect();
    }
    let is_disabled =
        matches!(set(&variables, "COMPOSE_DISABLE_ENV_FILE"), Some("1" | "true" | "True" | "TRUE"));
    let reads_default = env_files.is_empty() && !is_disabled;
    // The .env of the working directory may name the files, whose directory may have another one.
    let first = directory_of(&files);
    if reads_default {
        env_files = default_env_file(&first);
    }
    add_variables(&env_files, None, &mut variables, session)?;
    if files.is_empty() {
        let separator =
            set(&variables, "COMPOSE_PATH_SEPARATOR").unwrap_or(if cfg!(windows) { ";" } else { ":" });
        files = match set(&variables, "COMPOSE_FILE") {
            Some(list) => list.split(separator).map(|path| absolute(path.as_ref())).collect(),
            None => {
                NAMES
                    .iter()
                    .chain(&OVERRIDES)
                    .try_for_each(|name| session.check_inside(&first.join(name), None))?;
                search(&first)?
            }
        };
    }
    let directory = directory_of(&files);
    if reads_default && directory != first {
        add_variables(&default_env_file(&directory), None, &mut variables, session)?;
    }
    Ok(Found { files, directory, variables })
}

/// They win over the caller's environment too: a deploy must not depend on what somebody has exported for development.
fn add_stack_variables(variables: &mut Variables, session: &Session) {
    for (name, value) in session.stack_variables.get("").into_iter().flatten() {
        let of_caller = variables.insert(name.clone(), value.clone());
        session.uses.borrow_mut().overridden.insert(name.clone(), of_caller);
    }
}

fn set<'a>(variables: &'a Variables, name: &str) -> Option<&'a str> {
    variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
}

pub(super) fn default_env_file(directory: &Path) -> Vec<PathBuf> {
    Some(directory.join(".env")).filter(|path| path.exists() && !path.is_dir()).into_iter().collect()
}

/// Adds the variables that are not set yet; among the files, later ones win.
pub(super) fn add_variables(
    files: &[PathBuf],
    named_at: Option<&crate::Position>,
    variables: &mut Variables,
    session: &Session,
) -> Result<(), Error> {
    let mut found = Variables::new();
    for path in files {
        dotenv::read(&dotenv::Source { path, named_at, is_raw: false }, &[variables], &mut found, session)?;
    }
    for (name, value) in found {
        if let Some(fallback) = session.uses.borrow_mut().overridden.get_mut(&name) {
            fallback.get_or_insert_with(|| value.clone());
        }
        variables.entry(name).or_insert(value);
    }
    Ok(())
}

/// The file in `start` or the nearest directory above it, with its override file.
pub(super) fn search(start: &Path) -> Result<Vec<PathBuf>, Error> {
    for directory in start.ancestors() {
        let first =
            |names: [&str; 4]| names.iter().map(|name| directory.join(name)).find(|path| path.exists());
        if let Some(file) = first(NAMES) {
            return Ok([file].into_iter().chain(first(OVERRIDES)).collect());
        }
    }
    Err(Error::new(format!(
        "there is no compose.yaml or docker-compose.yml in {} or above it; name a file with -f",
        start.display()
    )))
}

pub(super) fn name(
    options: &Options,
    documents: &[Node],
    directory: &Path,
    variables: &Variables,
    session: &Session,
) -> Result<String, Error> {
    let given = options.project_name.as_deref().filter(|name| !name.is_empty());
    if let Some(name) = given.or(set(variables, "COMPOSE_PROJECT_NAME")) {
        let rule = "use a-z, 0-9, \"-\" and \"_\", and start with a letter or digit";
        return match simplified(name) == name {
            true => Ok(name.to_owned()),
            false => Err(Error::new(format!("invalid project name {name:?}: {rule}"))),
        };
    }
    let mut name = String::new();
    if let Some(node) = documents.iter().rev().filter(|top| top.has("name")).find_map(|top| top.get("name")) {
        let scope = Scope { layers: &[variables], at: &node.at, session, is_repeatable: false };
        name = simplified(&scope.expand(node.text().unwrap_or_default())?);
    }
    if name.is_empty() {
        name = simplified(&directory.file_name().unwrap_or_default().to_string_lossy());
    }
    if name.is_empty() {
        let directory = directory.display();
        return Err(Error::new(format!(
            "cannot make a project name from {directory}; add \"name:\" to the file"
        )));
    }
    Ok(name)
}

pub(crate) fn simplified(name: &str) -> String {
    let mut name = name.to_lowercase();
    name.retain(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter));
    name.trim_start_matches(['-', '_']).to_owned()
}
