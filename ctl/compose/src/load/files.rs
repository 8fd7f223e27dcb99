//! Merges the files of a project, with what they `include` and what their services `extends`.

use std::path::{Path, PathBuf};

use super::{VALUE, discover};
use crate::error::{Error, Position, suggestion};
use crate::merge::{merge, settle};
use crate::node::{Node, Tag, Value};
use crate::normalize::normalize;
use crate::session::Session;
use crate::shape::Context;
use crate::variables::{Interpolator, Variables};
use crate::{schema, yaml};

/// How deep `include` and `extends` may go.
const MAX_DEPTH: usize = 32;

/// The documents of all files, in order; at least one.
pub(super) fn read(
    files: &[PathBuf],
    named_at: Option<&Position>,
    session: &Session,
) -> Result<Vec<Node>, Error> {
    let mut documents = Vec::new();
    for path in files {
        let (text, start) = session.read(path, named_at)?;
        let found = yaml::parse(&text, &start, session)?;
        if let Some(odd) = found.iter().find(|top| !matches!(top.value, Value::Map(_))) {
            return Err(odd.at.error("expected a mapping with keys such as \"services:\""));
        }
        if found.is_empty() {
            documents.push(Node::new(start, Value::Null).object([]));
        }
        documents.extend(found);
    }
    Ok(documents)
}

/// Reads one project: the main one, or an included one.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) session: &'a Session,
    pub(super) directory: &'a Path,
    pub(super) variables: &'a Variables,
    /// The files that led here, and its own.
    pub(super) chain: &'a [PathBuf],
}

impl Reader<'_> {
    pub(super) fn model(&self, documents: Vec<Node>) -> Result<Node, Error> {
        let mut model: Option<Node> = None;
        for mut document in documents {
            self.interpolator().document(&mut document)?;
            let mut document = normalize(document, &schema::PROJECT, &self.context(String::new()))?;
            document.remove("version");
            let mut included = document.object([]);
            for include in document.remove("include").iter().flat_map(Node::items) {
                included = merge(included, self.include(include)?, &schema::PROJECT);
            }
            let mut document = merge(included, document, &schema::PROJECT);
            self.extend_all(&mut document)?;
            model =
                model.into_iter().chain([document]).reduce(|base, over| merge(base, over, &schema::PROJECT));
            model.iter_mut().for_each(settle);
        }
        let mut model = model.ok_or_else(|| Error::new("no Compose file is named"))?;
        self.localize(&mut model)?;
        Ok(model)
    }

    fn interpolator(&self) -> Interpolator<'_> {
        Interpolator { variables: self.variables, session: self.session }
    }

    fn context(&self, path: String) -> Context<'_> {
        Context { session: self.session, directory: self.directory, path }
    }

    /// Fills in what depends on this project's directory and variables.
    fn localize(&self, model: &mut Node) -> Result<(), Error> {
        let value = |name: &str, at: &Position| {
            let value = self.variables.get(name);
            self.session.spend(value.map_or(0, String::len), at).map(|()| value.map(String::as_str))
        };
        let fill = |variables: Option<&mut Node>, is_environment: bool| {
            if let Some(Node { value: Value::Map(map), .. }) = variables {
                for (name, node) in map.iter_mut().filter(|(_, node)| node.is_null()) {
                    if is_environment {
                        self.session.uses.borrow_mut().note_passed(&node.at, name, self.variables);
                    } else {
                        self.session.uses.borrow_mut().note_needs_files(name);
                    }
                    node.value = value(name, &node.at)?.map_or(Value::Null, Value::from);
                }
            }
            Ok(())
        };
        for service in model.children_of("services") {
            fill(service.get_mut("environment"), true)?;
            for step in service.children_of("pre_start") {
                fill(step.get_mut("environment"), true)?;
            }
            if let Some(build) = service.get_mut("build").filter(|build| !build.is_null()) {
                build.set_default("context", self.directory.to_string_lossy().as_ref());
                fill(build.get_mut("args"), false)?;
            }
        }
        for section in ["secrets", "configs"] {
            for file in model.children_of(section).into_iter().filter(|file| file.has("environment")) {
                self.session.uses.borrow_mut().note_needs_files(file.text_of("environment"));
                if let Some(value) = value(file.text_of("environment"), &file.at)? {
                    file.set_default(VALUE, value);
                }
            }
        }
        Ok(())
    }

    fn include(&self, include: &Node) -> Result<Node, Error> {
        let paths =
            |key| include.items_of(key).iter().filter_map(Node::text).map(PathBuf::from).collect::<Vec<_>>();
        let files = paths("path");
        let mut env_files = paths("env_file");
        let first = files.first().ok_or_else(|| include.at.error("include: path is missing"))?;
        if self.chain.contains(first) {
            return Err(include.at.error(format!("include: {} ends up including itself", first.display())));
        }
        if self.chain.len() > MAX_DEPTH {
            return Err(include.at.error(format!("include: nested more than {MAX_DEPTH} files deep")));
        }
        let directory = match include.text_of("project_directory") {
            "" => first.parent().unwrap_or(first),
            directory => Path::new(directory),
        };
        if env_files.is_empty() {
            env_files = discover::default_env_file(directory);
        }
        let mut variables = self.variables.clone();
        self.session
            .spend(variables.iter().map(|(name, value)| name.len() + value.len()).sum(), &include.at)?;
        discover::add_variables(&env_files, Some(&include.at), &mut variables, self.session)?;
        let chain = [self.chain, std::slice::from_ref(first)].concat();
        let reader = Reader { session: self.session, directory, variables: &variables, chain: &chain };
        let mut model = reader.model(read(&files, Some(&include.at), self.session)?)?;
        model.retain(|key, _| key == "services" || super::SECTIONS.contains(&key.as_str()));
        Ok(model)
    }

    fn extend_all(&self, document: &mut Node) -> Result<(), Error> {
        let own = |name: &str| document.find(&["services", name]);
        let mut extended = Vec::new();
        for (name, service) in
            document.entries_of("services").filter(|(_, node)| node.get("extends").is_some())
        {
            extended.push((name.clone(), self.extend(service.clone(), &|name| Ok(own(name).cloned()), 0)?));
        }
        for (name, service) in extended {
            document.insert_below("services", &name, service);
        }
        Ok(())
    }

    /// Merges a service over the one that it extends. `sibling` finds a normalized service of the same file.
    fn extend(&self, mut service: Node, sibling: &Sibling<'_>, depth: usize) -> Result<Node, Error> {
        let Some(extends) = service.remove("extends").filter(|node| node.tag != Tag::Reset) else {
            return Ok(service);
        };
        if depth > MAX_DEPTH {
            let message =
                format!("extends: services extend each other in a circle, or more than {MAX_DEPTH} deep");
            return Err(extends.at.error(message));
        }
        let name = extends.text_of("service");
        let base_in = |sibling: &Sibling<'_>, place: String| {
            let missing = || extends.at.error(format!("extends: there is no service {name:?} in {place}"));
            let base = sibling(name)?.ok_or_else(missing)?;
            self.session.spend(base.weight(), &extends.at)?;
            self.extend(base, sibling, depth + 1)
        };
        let mut base = match extends.text_of("file") {
            "" => base_in(sibling, "this file".to_owned())?,
            file => {
                let documents = read(&[file.into()], Some(&extends.at), self.session)?;
                let reader =
                    Reader { directory: Path::new(file).parent().unwrap_or(self.directory), ..*self };
                let names = documents.iter().flat_map(|top| top.entries_of("services"));
                let hint = suggestion(name, names.map(|(name, _)| name.as_str()));
                base_in(&|name| reader.service(&documents, name), format!("{file}{hint}"))?
            }
        };
        settle(&mut base);
        base.at = service.at.clone();
        Ok(merge(base, service, &schema::SERVICE))
    }

    /// One service of a file whose other parts do not matter.
    fn service(&self, documents: &[Node], name: &str) -> Result<Option<Node>, Error> {
        let Some(mut service) = documents.iter().rev().find_map(|top| top.find(&["services", name])).cloned()
        else {
            return Ok(None);
        };
        self.interpolator().service(&mut service)?;
        normalize(service, &schema::SERVICE, &self.context(format!("services.{name}"))).map(Some)
    }
}

type Sibling<'a> = dyn Fn(&str) -> Result<Option<Node>, Error> + 'a;
