//! From options to a project: finds the files, merges them, completes the result and checks it.

mod check;
mod complete;
mod discover;
mod files;

pub(crate) use self::complete::files_of_extensions;

use crate::error::Error;
use crate::session::{Session, clean};
use crate::{Options, Project};

/// Reads a project as Docker Compose does.
///
/// # Errors
/// When no file is found, a file cannot be read or breaks the Compose specification, or a required variable is not set.
pub fn load(options: &Options) -> Result<Project, Error> {
    let working_dir = std::path::absolute(clean(&options.working_dir))
        .map_err(|error| Error::new(format!("cannot find the current directory: {error}")))?;
    let home = options.environment.get(if cfg!(windows) { "USERPROFILE" } else { "HOME" });
    let session = Session::new(clean(&working_dir), home.map(Into::into));
    let discover::Found { files, directory, mut variables } = discover::find(options, &session)?;
    let documents = files::read(&files, None, &session)?;
    let name = discover::name(options, &documents, &directory, &variables, &session)?;
    variables.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());
    let reader =
        files::Reader { session: &session, directory: &directory, variables: &variables, chain: &files };
    let mut model = reader.model(documents)?;
    let profiles: Vec<&str> = match variables.get("COMPOSE_PROFILES") {
        Some(list) if options.profiles.is_empty() => list.split(',').map(str::trim).collect(),
        _ => options.profiles.iter().map(String::as_str).collect(),
    };
    complete::defaults(&mut model, &name);
    complete::mark_shared(&mut model);
    let inactive = complete::select(&mut model, &profiles);
    check::project(&model, &inactive)?;
    complete::read_files(&mut model, &variables, &session)?;
    complete::prune(&mut model);
    Ok(Project { name, directory, model, warnings: session.into_warnings() })
}

/// The key under which a secret or config has the value of its variable. It is not in the schema, so it is never printed.
pub(crate) const VALUE: &str = "#value";

/// The key that marks a service which another one, of any profile, names in `volumes_from`. Never printed either.
pub(crate) const SHARES_VOLUMES: &str = "#shares-volumes";

/// The sections whose entries services refer to, each by a key of the same name.
const SECTIONS: [&str; 5] = ["networks", "volumes", "secrets", "configs", "models"];
