//! Adds `env_file` to `environment` and `label_file` to `labels`, where those do not set the same name. The stack's variables
//! are laid over each env file, and stand in for one that is missing.

use std::collections::BTreeMap;
use std::path::{Component, Path};

use container_spec::variables::file_key;
use proto::v1::EnvFile;

use crate::dotenv;
use crate::error::{Error, Position};
use crate::node::{Node, Value};
use crate::session::Session;
use crate::variables::Variables;

/// What some files set, and where.
#[derive(Default)]
struct Found {
    values: Variables,
    positions: BTreeMap<String, Position>,
}

/// `whose` are the options of `ctl env` that select this stack's variables.
pub(super) fn read(
    model: &mut Node,
    directory: &Path,
    variables: &Variables,
    whose: &str,
    session: &Session,
) -> Result<(), Error> {
    let Some(Node { value: Value::Map(services), .. }) = model.get_mut("services") else { return Ok(()) };

    for (key, service) in services {
        let mut used = session.uses.borrow().of_service(key, service);
        let own = own_values(service, "environment");
        let mut found = Found::default();
        for file in service.remove("env_file").iter().flat_map(Node::items) {
            used.env_files.push(read_env_file(
                file,
                directory,
                &[variables, &own],
                &mut found,
                whose,
                session,
            )?);
        }
        session.uses.borrow_mut().add_service(used);
        add(service, "environment", found);

        let own = own_values(service, "labels");
        let mut found = Found::default();
        for file in service.items_of("label_file") {
            read_file(file, &[variables, &own], &mut found, session)?;
        }
        add(service, "labels", found);
    }
    Ok(())
}

/// The key under which a stack has variables for the env file at this absolute path.
pub(super) fn key_of(path: &Path, directory: &Path) -> String {
    let shared =
        path.components().zip(directory.components()).take_while(|(one, other)| one == other).count();
    let up = directory.components().skip(shared).map(|_| Component::ParentDir);
    let relative = std::path::PathBuf::from_iter(up.chain(path.components().skip(shared)));

    let relative = relative.to_string_lossy();
    file_key(&relative).unwrap_or_else(|_| relative.into_owned())
}

fn read_env_file(
    file: &Node,
    directory: &Path,
    outer: &[&Variables],
    found: &mut Found,
    whose: &str,
    session: &Session,
) -> Result<EnvFile, Error> {
    let path = path_of(file);
    let key = key_of(path, directory);
    let of_stack = session.stack_variables.get(&key);

    let mut values = Variables::new();
    if path.exists() {
        values = read_file(file, outer, found, session)?;
    } else if is_required(file) && of_stack.is_none() {
        let option = if key.is_empty() { String::new() } else { format!("--env-file {key} ") };
        let hint = format!(
            "if it is not in git, give the stack its variables:  ctl env import {whose} {option}FILE"
        );
        read_file(file, outer, found, session).map_err(|error| Error::new(format!("{error}; {hint}")))?;
    }

    for (name, value) in of_stack.into_iter().flatten() {
        session.spend(value.len() + 128, &file.at)?;
        found.values.insert(name.clone(), value.clone());
        found.positions.insert(name.clone(), file.at.clone());
    }
    Ok(EnvFile { file: key, values })
}

/// Adds the variables of one file to `found`, and returns them.
fn read_file(
    file: &Node,
    outer: &[&Variables],
    found: &mut Found,
    session: &Session,
) -> Result<Variables, Error> {
    let source = dotenv::Source { path: path_of(file), named_at: Some(&file.at), is_raw: file.has("format") };
    let positions = dotenv::read(&source, outer, &mut found.values, session)?;

    let values =
        positions.iter().filter_map(|(name, _)| Some((name.clone(), found.values.get(name)?.clone())));
    let values = values.collect();
    found.positions.extend(positions);
    Ok(values)
}

fn path_of(file: &Node) -> &Path {
    Path::new(file.text().unwrap_or(file.text_of("path")))
}

fn is_required(file: &Node) -> bool {
    file.get("required").is_none_or(|required| !required.is_blank())
}

fn own_values(service: &Node, key: &str) -> Variables {
    service.entries_of(key).filter_map(|(name, node)| Some((name.clone(), node.scalar()?))).collect()
}

fn add(service: &mut Node, key: &str, mut found: Found) {
    for (name, at) in found.positions {
        if let Some(value) = found.values.remove(&name)
            && service.find(&[key, &name]).is_none()
        {
            service.insert_below(key, &name, Node::new(at, value));
        }
    }
}
