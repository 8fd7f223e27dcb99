//! From a project to the stack that a cluster runs.
//!
//! Values are only reachable through `keys::Keys`, which reports every key that nobody took. So a key is either
//! translated or named in a [`Finding`].

mod deploy;
pub(crate) mod extensions;
mod files;
mod isolation;
mod keys;
mod mounts;
mod networks;
mod ports;
mod resources;
mod service;
mod volume_driver;
mod volumes_from;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use proto::v1::{FileKind, StackSpec};
use safe_text::escaped;

use crate::Project;
use crate::error::{Error, Position, short_list};
use crate::extension::ROUTE;
use crate::route::mapping::{self, Mistake};
use keys::{Keys, Report};

pub use container_spec::task::STACK_LABEL;

/// The label of an anonymous volume that has got a name because `volumes_from` shares it.
pub const SHARED_VOLUME_LABEL: &str = "roadstead.volumes-from";

/// A project as a stack.
#[derive(Debug, Clone)]
pub struct Translated {
    /// Must not be deployed if a finding is an error.
    pub spec: StackSpec,
    /// The name in the cluster of each service of the file.
    pub names: BTreeMap<String, String>,
    /// In the order of the files' lines.
    pub findings: Vec<Finding>,
    /// The bind mounts in `spec` that show files of the project. Nodes do not have these; the caller sends them.
    pub project_mounts: Vec<ProjectMount>,
}

impl Translated {
    /// One line for each kind of warning, with the position of the first and the keys that it applies to.
    pub fn warnings(&self) -> Vec<String> {
        let mut kinds: Vec<Vec<&Finding>> = Vec::new();
        for finding in self.findings.iter().filter(|finding| !finding.is_error) {
            match kinds.iter_mut().find(|kind| kind[0].message == finding.message) {
                Some(kind) => kind.push(finding),
                None => kinds.push(vec![finding]),
            }
        }
        let line = |kind: &Vec<&Finding>| {
            let key = short_list(kind.iter().map(|finding| &finding.key));
            Finding { key, ..kind[0].clone() }.to_string()
        };
        kinds.iter().map(line).collect()
    }
}

/// A bind mount whose source was written as a relative path, or lies in the project's directory.
#[derive(Debug, Clone)]
pub struct ProjectMount {
    /// The service's name in the cluster.
    pub service: String,
    /// The path in the container.
    pub target: String,
    /// The absolute path on this machine.
    pub source: PathBuf,
    /// The container cannot write to it.
    pub read_only: bool,
    /// The source was written as a relative path.
    pub is_relative: bool,
    /// The source was written with `~` and is outside of the project, so it may mean a path of a node.
    pub is_in_home: bool,
    /// Compose would create the source if it is missing.
    pub may_create: bool,
    /// Where the mount is written.
    pub position: Position,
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
        f.write_str(&escaped(&format!("{}: {}: {}", self.position, self.key, self.message)))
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

    /// The service that `service:NAME` or `container:NAME` at `key` means, by its name in the cluster. `None` for other values.
    fn joined(&self, keys: &Keys<'_>, key: &str) -> Option<String> {
        let mode = keys.text(key);
        let (kind, name) =
            mode.split_once(':').filter(|(kind, _)| ["service", "container"].contains(kind))?;
        let owner = self.project.model.entries_of("services").find(|(own, service)| match kind {
            "service" => *own == name,
            _ => {
                service.text_of("container_name") == name || format!("{}-{own}-1", self.project.name) == name
            }
        });
        if owner.is_none() {
            keys.error(key, "tasks cannot join a container outside of their stack, which may be on another node; move both into one file, for example with include");
        }
        Some(owner.and_then(|(own, _)| self.names.get(own)).map_or(name, String::as_str).to_owned())
    }

    /// The `labels` of `keys`, and the one that names the stack.
    fn labels<T: FromIterator<(String, String)>>(&self, keys: &Keys<'_>) -> T {
        let own: Vec<_> = keys.pairs("labels");
        own.into_iter().chain([(STACK_LABEL.to_owned(), self.project.name.clone())]).collect()
    }
}

/// Makes the stack of a project, and reads the files of its secrets and configs. `build`, `develop`, `x-route` and
/// Traefik's labels are left to the caller.
///
/// # Errors
/// When a service's name is too long for a cluster, or two services would get the same name. Everything else is a finding.
pub fn translate(project: &Project) -> Result<Translated, Error> {
    let report = Report::default();

    let stack = Stack { project, names: names(project)?, report: &report };
    let top = Keys::new(&project.model, String::new(), &report);
    // Volumes are translated with the mounts that use them, and models are refused where a service uses one.
    top.skip(&["name", "volumes", "secrets", "configs", "models"]);
    let mut mounts = volumes_from::all_mounts(&stack);
    let project_mounts =
        mounts.iter().flat_map(|(name, mounts)| mounts::of_project(name, mounts, &stack)).collect();
    let services = top
        .named("services")
        .iter()
        .map(|(name, keys)| service::service(name, keys, mounts.remove(name).unwrap_or_default(), &stack))
        .collect();
    let networks =
        top.named("networks").iter().filter_map(|(_, keys)| networks::network(keys, &stack)).collect();
    let files = [FileKind::Secret, FileKind::Config]
        .into_iter()
        .flat_map(|kind| files::owned(kind, &stack))
        .collect();
    drop(top);
    for (name, service) in project.model.entries_of("services") {
        for Mistake { position, message } in mapping::mistakes(service) {
            let key = format!("services.{name}.{ROUTE}");
            report.borrow_mut().insert(Finding { position, key, message, is_error: true });
        }
    }
    let bridges = project
        .model
        .entries_of("networks")
        .filter(|(_, network)| network.text_of("driver") != "overlay" && network.get("attachable").is_none());
    let bridge_networks = bridges.map(|(name, _)| stack.name_of("networks", name)).collect();
    let spec =
        StackSpec { services, networks, files, bridge_networks, folders: Vec::new(), is_partial: false };
    Ok(Translated { spec, names: stack.names, findings: report.take().into_iter().collect(), project_mounts })
}

/// The name in the cluster of the service that a stack's file calls `key`.
pub fn service_name(stack: &str, key: &str) -> String {
    let name = format!("{stack}_{key}").to_lowercase().replace('.', "-");
    name.trim_end_matches(['-', '_']).to_owned()
}

fn names(project: &Project) -> Result<BTreeMap<String, String>, Error> {
    let mut names = BTreeMap::<String, String>::new();
    for (own, service) in project.model.entries_of("services") {
        let name = service_name(&project.name, own);
        let wrong =
            |why: String| service.at.error(format!("services.{own}: its name in the cluster, {name}, {why}"));
        if name.len() > 63 {
            return Err(wrong(
                "is longer than 63 characters; shorten the project's or the service's name".into(),
            ));
        }
        if let Some((other, _)) = names.iter().find(|(_, taken)| **taken == name) {
            return Err(wrong(format!("is also that of {other}; rename one of them")));
        }
        names.insert(own.clone(), name);
    }
    Ok(names)
}
