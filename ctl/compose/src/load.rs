//! From options to a project: finds the files, merges them, completes the result and checks it.

mod check;
mod complete;
mod discover;
mod env_files;
mod files;
mod identify;
pub(crate) mod pre_start;
mod preview;

use std::collections::BTreeMap;
use std::path::Path;

pub(crate) use self::complete::files_of_extensions;
pub use self::identify::{Identity, has_project, identify, is_default_file, name_of_directory, starter_file};

use crate::error::Error;
use crate::session::{Session, clean};
use crate::variables::Variables;
use crate::{Options, Project, dotenv};

/// Reads a project as Docker Compose does.
///
/// # Errors
/// When no file is found, a file cannot be read or breaks the Compose specification, or a required variable is not set.
pub fn load(options: &Options) -> Result<Project, Error> {
    let session = session(options)?;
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
    let of_named = complete::profiles_of(&model, &options.services);
    let mut profiles: Vec<&str> = match variables.get("COMPOSE_PROFILES") {
        Some(list) if options.profiles.is_empty() => list.split(',').map(str::trim).collect(),
        _ => options.profiles.iter().map(String::as_str).collect(),
    };
    profiles.extend(of_named.iter().map(String::as_str));

    crate::route::mapping::rewrite(&mut model);
    complete::defaults(&mut model, &name);
    complete::mark_shared(&mut model);
    let inactive = complete::select(&mut model, &profiles);
    check::project(&model, &inactive)?;
    if model.entries_of("services").any(|(_, service)| service.has("pre_start")) {
        pre_start::add_jobs(&mut model, &name, &session)?;
        check::project(&model, &inactive)?;
    }
    if let Some(preview) = &mut preview {
        preview.notes = preview::isolate(&mut model, &name, &session);
    }
    let whose = match &preview {
        Some(preview) => format!("-p {} --previews", preview.of),
        None => format!("-p {name}"),
    };
    env_files::read(&mut model, &directory, &variables, &whose, &session)?;
    complete::prune(&mut model);
    check::paths(&model, &session)?;

    let uses = session.uses.take().finish();
    let file_secrets = session.file_secrets.take().into_iter().collect();
    let unset = session.unset.borrow().keys().cloned().collect();
    let files = files.iter().map(|file| env_files::key_of(file, &directory)).collect();
    Ok(Project {
        name,
        directory,
        files,
        unset,
        model,
        preview,
        uses,
        file_secrets,
        warnings: session.into_warnings(),
    })
}

/// Reads the variables of one env file, as `ctl env import` needs them. `-` is standard input. Also returns warnings.
///
/// # Errors
/// With the line of the mistake.
pub fn read_env_file(
    path: &Path,
    options: &Options,
) -> Result<(BTreeMap<String, String>, Vec<String>), Error> {
    let session = session(options)?;
    let path =
        if path == Path::new("-") { crate::session::STDIN.into() } else { session.working_dir.join(path) };

    let mut found = Variables::new();
    let source = dotenv::Source { path: &path, named_at: None, is_raw: false };
    dotenv::read(&source, &[], &mut found, &session)?;
    Ok((found, session.into_warnings()))
}

fn session(options: &Options) -> Result<Session, Error> {
    let working_dir = std::path::absolute(clean(&options.working_dir))
        .map_err(|error| Error::new(format!("cannot find the current directory: {error}")))?;
    let home = options.environment.get(if cfg!(windows) { "USERPROFILE" } else { "HOME" });

    let mut session = Session::new(clean(&working_dir), home.map(Into::into));
    session.repository.clone_from(&options.repository);
    session.pipes = options.pipes.clone();
    session.stack_variables = proto::variables::by_file(&options.stack_variables);
    Ok(session)
}

/// The key under which a secret or config has the value of its variable. It is not in the schema, so it is never printed.
pub(crate) const VALUE: &str = "#value";

/// The key that marks a service which another one, of any profile, names in `volumes_from`. Never printed either.
pub(crate) const SHARES_VOLUMES: &str = "#shares-volumes";

/// The sections whose entries services refer to, each by a key of the same name.
const SECTIONS: [&str; 5] = ["networks", "volumes", "secrets", "configs", "models"];
