//! Derives the preview of a start check from a stack as it runs.
//!
//! The copy has production's data and secrets, so it is closed in: its networks are internal, it mounts nothing but its
//! own volumes, and nobody has more rights to it than to the stack. A service that needs more is left out.

mod mounts;

use std::collections::{BTreeMap, BTreeSet};

use container_spec::isolation::NetworkMode;
use container_spec::preview::PREVIEW_LABEL;
use container_spec::task::{ALLOW_OVERLAP_LABEL, DOCKER_DEFAULTS_LABEL, STACK_LABEL, TaskOptions};

use crate::access::{self, Action, Kind, Object};
use crate::object::start_check::Member;
use crate::object::{Stack, StackContent, StackNetwork, StackService, TaskFile};
use crate::preview;
use crate::preview::data::VolumeClone;
use crate::refusal::Refusal;
use crate::spec::network::INGRESS;
use crate::spec::{ComposeService, FileKind, Logging, Mode, NetworkSpec, ServiceNetwork, ServiceSpec};
use crate::state::State;

/// The longest name of a service.
const MAX_NAME_BYTES: usize = 63;

/// What the preview consists of.
#[derive(Debug, Default)]
pub struct StackCopy {
    /// The preview's stack.
    pub name: String,
    pub services: Vec<StackService>,
    pub networks: Vec<StackNetwork>,
    pub files: Vec<FileCopy>,
    /// The volumes to restore. The caller chooses their backups.
    pub volumes: Vec<VolumeClone>,
    /// All services of the original.
    pub members: Vec<Member>,
}

/// A secret or config of the preview.
#[derive(Debug)]
pub struct FileCopy {
    pub name: String,
    pub kind: FileKind,
    /// The version whose value it gets.
    pub source: TaskFile,
    pub is_archive: bool,
}

/// A stack to copy.
#[derive(Debug)]
pub struct Original<'a> {
    pub state: &'a State,
    pub stack: &'a str,
    /// Its services as they run.
    pub content: &'a StackContent,
    /// What a service asks of its host that no preview gets, such as `privileged`.
    pub host_access: fn(&ServiceSpec) -> Vec<String>,
}

impl Original<'_> {
    /// The preview for the check with this number.
    ///
    /// # Errors
    /// When a volume is being moved or its node is down, or there is no safe name for the preview.
    pub fn copy(&self, number: u64) -> Result<StackCopy, Refusal> {
        let stack = self.stack;
        let names = [
            format!("{stack}-verify-{number}"),
            format!("verify-{number}-{stack}"),
            format!("v{}", self.state.version),
        ];

        for name in names {
            let is_free = self.state.preview(&name).is_none() && !preview::is_name_taken(self.state, &name);
            if !is_free || Stack::check_name(&name).is_err() {
                continue;
            }
            let copy = self.copy_as(name)?;
            let fits = copy.services.iter().all(|service| service.spec.name.len() <= MAX_NAME_BYTES);
            if fits && !self.gives_others_access(&copy) {
                return Ok(copy);
            }
        }
        Err(Refusal::Limit(format!(
            "each name for a preview of stack {stack} is taken, too long, or open to users who may not use that \
             stack; narrow their patterns (ctl user ls)"
        )))
    }

    fn copy_as(&self, name: String) -> Result<StackCopy, Refusal> {
        let left_out = self.left_out();
        let mut copy = StackCopy { name, ..StackCopy::default() };
        let mut networks = Vec::new();

        let mut services = Vec::from_iter(&self.content.services);
        services.sort_by_key(|service| &service.spec.name);
        for service in services {
            let name = service.spec.name.clone();
            if let Some(reason) = left_out.get(name.as_str()) {
                copy.members.push(Member { name, copy: None, caveat: reason.clone() });
                continue;
            }

            let mut own = service.clone();
            own.depends_on.retain(|other| {
                self.content.service(&other.service).is_some()
                    && !left_out.contains_key(other.service.as_str())
            });
            for dependency in &mut own.depends_on {
                dependency.service = self.rename(&copy.name, &dependency.service);
            }
            own.spec = self.shrunk(&copy.name, &service.spec);
            own.spec.networks = self.own_networks(&mut copy, &mut networks, &service.spec);
            self.copy_files(&mut copy, &service.spec, &mut own.spec);
            let caveat = mounts::replace(self, &mut copy, &service.spec, &mut own.spec)?;

            copy.members.push(Member { name, copy: Some(own.spec.name.clone()), caveat });
            copy.services.push(own);
        }
        Ok(copy)
    }

    /// `shop_db` becomes `shop-verify-1_db`.
    fn rename(&self, preview: &str, name: &str) -> String {
        match name.strip_prefix(self.stack).and_then(|rest| rest.strip_prefix('_')) {
            Some(rest) => format!("{preview}_{rest}"),
            None => format!("{preview}_x-{name}"),
        }
    }

    /// The services that the preview does not run, each with the reason.
    fn left_out(&self) -> BTreeMap<&str, String> {
        let mut left_out = BTreeMap::new();
        // What production does without at present is not missed by the others.
        let mut idle = BTreeSet::new();
        for spec in self.content.services.iter().map(|service| &service.spec) {
            let name = spec.name.as_str();
            if spec.mode.is_job() {
                left_out.insert(name, "it is a job".to_owned());
                idle.insert(name);
            } else if !spec.mode.is_global() && spec.max_replicas() == 0 {
                left_out.insert(name, "it is scaled to 0".to_owned());
                idle.insert(name);
            } else if let Some(need) = self.impossible_need(spec) {
                left_out.insert(name, format!("a preview cannot have {need}"));
            }
        }

        loop {
            let count = left_out.len();
            for service in &self.content.services {
                let dependencies = service.depends_on.iter().map(|other| &other.service);
                let mut needed = dependencies.filter(|other| !idle.contains(other.as_str()));
                if let Some(other) = needed.find(|other| left_out.contains_key(other.as_str())) {
                    left_out.entry(service.spec.name.as_str()).or_insert_with(|| format!("it needs {other}"));
                }
            }
            if left_out.len() == count {
                return left_out;
            }
        }
    }

    fn impossible_need(&self, spec: &ServiceSpec) -> Option<String> {
        let mut needs = (self.host_access)(spec);
        needs.extend(spec.container.generic.keys().map(|resource| format!("the resource {resource}")));
        needs.extend(mounts::impossible(self, spec));
        needs.into_iter().next()
    }

    /// One replica under its own name, without anything that leads to it from outside or that it sends there.
    fn shrunk(&self, preview: &str, spec: &ServiceSpec) -> ServiceSpec {
        let mut container = spec.container.clone();
        container.labels = own_labels(preview, &container.labels);
        container.labels.insert(PREVIEW_LABEL.to_owned(), "true".to_owned());
        container.logging = Logging::default();

        let mut options = TaskOptions::clone(&spec.options);
        options.isolation.publish_all = false;

        let compose = spec.compose.as_ref();
        ServiceSpec {
            name: self.rename(preview, &spec.name),
            labels: own_labels(preview, &spec.labels),
            mode: Mode::Replicated,
            replicas: 1,
            container,
            options: options.into(),
            update: spec.update,
            restart: spec.restart,
            endpoint_mode: spec.endpoint_mode,
            compose: compose.map(|it| ComposeService { name: it.name.clone(), ..ComposeService::default() }),
            ..ServiceSpec::default()
        }
    }

    /// Puts a service on an internal copy of each of its networks, where the original's names lead to it. `known` lists the
    /// originals of `copy.networks`.
    fn own_networks(
        &self,
        copy: &mut StackCopy,
        known: &mut Vec<String>,
        spec: &ServiceSpec,
    ) -> Vec<ServiceNetwork> {
        let mut networks = spec.networks.clone();
        if networks.is_empty() && spec.options.isolation.namespaces.network == NetworkMode::Bridge {
            networks.push(ServiceNetwork { network: INGRESS.to_owned(), ..ServiceNetwork::default() });
        }

        for joined in &mut networks {
            let index = known.iter().position(|name| *name == joined.network).unwrap_or(known.len());
            let name = format!("{}_net{index}", copy.name);
            if index == known.len() {
                let original = self.state.network_by_name(&joined.network).map(|network| &network.spec);
                let mut pools = original.iter().flat_map(|original| &original.pools);
                let ipv6 = pools.any(|pool| pool.subnet.base().is_ipv6());
                let spec = NetworkSpec {
                    name: name.clone(),
                    internal: true,
                    encrypted: original.is_some_and(|original| original.encrypted),
                    labels: own_labels(&copy.name, &BTreeMap::new()),
                    ..NetworkSpec::default()
                };
                copy.networks.push(StackNetwork { spec, ipv4: true, ipv6 });
                known.push(joined.network.clone());
            }

            joined.network = name;
            joined.addresses.clear();
            let container_name = spec.compose.iter().map(|compose| &compose.container_name);
            for alias in container_name.chain([&spec.name]) {
                if !alias.is_empty() && !joined.aliases.contains(alias) {
                    joined.aliases.push(alias.clone());
                }
            }
        }
        networks
    }

    /// A restored database has production's passwords, so the copy gets the values that the original's tasks have.
    fn copy_files(&self, copy: &mut StackCopy, original: &ServiceSpec, own: &mut ServiceSpec) {
        let Some(service) = self.state.service_by_name(&original.name) else { return };

        for (file, source) in own.container.files.iter_mut().zip(&service.template.files) {
            let index =
                copy.files.iter().position(|known| known.source == *source).unwrap_or(copy.files.len());
            let name = format!("{}_f{index}", copy.name);
            if index == copy.files.len() {
                let is_archive = file.is_archive;
                copy.files.push(FileCopy {
                    name: name.clone(),
                    kind: file.kind,
                    source: *source,
                    is_archive,
                });
            }

            if file.target.is_empty() {
                file.target.clone_from(&file.source);
            }
            file.source = name;
            file.version = Some(1);
        }
    }

    /// Whether a user's pattern, such as `shop-*`, would open an object of the copy although its original is closed.
    fn gives_others_access(&self, copy: &StackCopy) -> bool {
        let pair = |kind, own, original| {
            (
                Object { kind, name: own, stack: &copy.name },
                Object { kind, name: original, stack: self.stack },
            )
        };

        let mut pairs = vec![pair(Kind::Stack, copy.name.as_str(), self.stack)];
        for member in &copy.members {
            pairs.extend(member.copy.as_deref().map(|own| pair(Kind::Service, own, member.name.as_str())));
        }
        for clone in &copy.volumes {
            pairs.push(pair(Kind::Volume, clone.volume.name.as_str(), clone.source.name.as_str()));
        }
        for file in &copy.files {
            let original = self.state.file(&file.source.file).map_or("", |original| original.name.as_str());
            pairs.push(pair(file.kind.into(), file.name.as_str(), original));
        }

        self.state.users().any(|user| {
            pairs.iter().any(|(own, original)| {
                let gains =
                    |action: Action| access::may(user, action, own) && !access::may(user, action, original);
                Action::ALL.iter().any(|(_, action)| gains(*action))
            })
        })
    }
}

/// Drops the labels by which a proxy or another tool would take the copy for the original.
fn own_labels(preview: &str, labels: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut labels = labels.clone();
    labels.retain(|key, _| [ALLOW_OVERLAP_LABEL, DOCKER_DEFAULTS_LABEL].contains(&key.as_str()));
    labels.insert(STACK_LABEL.to_owned(), preview.to_owned());
    labels
}
