//! From a project to the stack that a cluster runs.
//!
//! Values are only reachable through `keys::Keys`, which reports every key that nobody took. So a key is either
//! translated or named in a [`Finding`].

mod deploy;
mod files;
mod isolation;
mod keys;
mod mounts;
mod networks;
mod ports;
mod resources;
mod service;

use std::collections::BTreeMap;
use std::fmt;

use proto::v1::{FileKind, StackSpec};

use crate::Project;
use crate::error::{Error, Position, printable};
use keys::{Keys, Report};

/// The label that names the stack on everything it owns.
const NAMESPACE: &str = "com.docker.stack.namespace";

/// A project as a stack.
#[derive(Debug, Clone)]
pub struct Translated {
    /// Must not be deployed if a finding is an error.
    pub spec: StackSpec,
    /// The name in the cluster of each service of the file.
    pub names: BTreeMap<String, String>,
    /// In the order of the files' lines.
    pub findings: Vec<Finding>,
}

/// A key that a cluster cannot honor as it is written.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// Where the key is written.
    pub position: Position,
    /// The key: `services.web.pid`.
    pub key: String,
    /// Why, and what to do instead.
    pub message: String,
    /// Going on would break the application or weaken its isolation.
    pub is_error: bool,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable(&format!("{}: {}: {}", self.position, self.key, self.message)))
    }
}

/// What the translation of one service needs to know of the others.
struct Stack<'a> {
    project: &'a Project,
    names: BTreeMap<String, String>,
    report: &'a Report,
}

impl<'a> Stack<'a> {
    /// The keys of a network, volume, secret or config. Loading has checked that those which services name exist.
    fn entry(&self, section: &str, name: &str) -> Option<Keys<'a>> {
        let node = self.project.model.find(&[section, name])?;
        Some(Keys::new(node, format!("{section}.{name}"), self.report))
    }

    /// The name in the cluster of a network, volume, secret or config.
    fn name_of(&self, section: &str, name: &str) -> String {
        self.project.model.find(&[section, name, "name"]).and_then(|name| name.scalar()).unwrap_or_default()
    }

    /// The `labels` of `keys`, and the one that names the stack.
    fn labels<T: FromIterator<(String, String)>>(&self, keys: &Keys<'_>) -> T {
        let own: Vec<_> = keys.pairs("labels");
        own.into_iter().chain([(NAMESPACE.to_owned(), self.project.name.clone())]).collect()
    }
}

/// Makes the stack of a project, and reads the files of its secrets and configs. `build`, `develop` and `x-` keys are left
/// to the caller.
///
/// # Errors
/// When a service's name is too long for a cluster, or two services would get the same name. Everything else is a finding.
pub fn translate(project: &Project) -> Result<Translated, Error> {
    let report = Report::default();
    let stack = Stack { project, names: names(project)?, report: &report };
    let top = Keys::new(&project.model, String::new(), &report);
    // Volumes are translated with the mounts that use them, and models are refused where a service uses one.
    top.skip(&["name", "volumes", "secrets", "configs", "models"]);
    let services =
        top.named("services").iter().map(|(name, keys)| service::service(name, keys, &stack)).collect();
    let networks =
        top.named("networks").iter().filter_map(|(_, keys)| networks::network(keys, &stack)).collect();
    let files = [FileKind::Secret, FileKind::Config]
        .into_iter()
        .flat_map(|kind| files::owned(kind, &stack))
        .collect();
    drop(top);
    let spec = StackSpec { services, networks, files };
    Ok(Translated { spec, names: stack.names, findings: report.take().into_iter().collect() })
}

fn names(project: &Project) -> Result<BTreeMap<String, String>, Error> {
    let mut names = BTreeMap::<String, String>::new();
    for (own, service) in project.model.entries_of("services") {
        let name = format!("{}_{own}", project.name).to_lowercase().replace('.', "-");
        let name = name.trim_end_matches(['-', '_']);
        let wrong =
            |why: String| service.at.error(format!("services.{own}: its name in the cluster, {name}, {why}"));
        if name.len() > 63 {
            return Err(wrong(
                "is longer than 63 characters; shorten the project's or the service's name".into(),
            ));
        }
        if let Some((other, _)) = names.iter().find(|(_, taken)| *taken == name) {
            return Err(wrong(format!("is also that of {other}; rename one of them")));
        }
        names.insert(own.clone(), name.to_owned());
    }
    Ok(names)
}
