//! From options to a project: finds the files, merges them, completes the result and checks it.

mod check;
mod complete;
mod discover;
mod files;
mod preview;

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
    let mut session = Session::new(clean(&working_dir), home.map(Into::into));
    session.repository.clone_from(&options.repository);
    let discover::Found { mut files, directory, mut variables } = discover::find(options, &session)?;
    if options.preview.is_some() {
        preview::add_override(&mut files, &directory);
    }
    let documents = files::read(&files, None, &session)?;
    let mut name = discover::name(options, &documents, &directory, &variables, &session)?;
    let mut preview = options.preview.as_deref().map(|label| preview::begin(&name, label)).transpose()?;
    if let Some(preview) = &preview {
        name = container_spec::preview::stack_name(&preview.of, &preview.label);
        variables.insert("ROADSTEAD_PREVIEW".to_owned(), preview.label.clone());
    }
    variables.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());
    let reader =
        files::Reader { session: &session, directory: &directory, variables: &variables, chain: &files };
    let mut model = reader.model(documents)?;
    let profiles: Vec<&str> = match variables.get("COMPOSE_PROFILES") {
        Some(list) if options.profiles.is_empty() => list.split(',').map(str::trim).collect(),
        _ => options.profiles.iter().map(String::as_str).collect(),
    };
    crate::route::mapping::rewrite(&mut model);
    complete::defaults(&mut model, &name);
    complete::mark_shared(&mut model);
    let inactive = complete::select(&mut model, &profiles);
    check::project(&model, &inactive)?;
    if let Some(preview) = &mut preview {
        preview.notes = preview::isolate(&mut model, &name, &session);
    }
    complete::read_files(&mut model, &variables, &session)?;
    complete::prune(&mut model);
    check::paths(&model, &session)?;
    Ok(Project { name, directory, model, preview, warnings: session.into_warnings() })
}

/// The key under which a secret or config has the value of its variable. It is not in the schema, so it is never printed.
pub(crate) const VALUE: &str = "#value";

/// The key that marks a service which another one, of any profile, names in `volumes_from`. Never printed either.
pub(crate) const SHARES_VOLUMES: &str = "#shares-volumes";

/// The sections whose entries services refer to, each by a key of the same name.
const SECTIONS: [&str; 5] = ["networks", "volumes", "secrets", "configs", "models"];
