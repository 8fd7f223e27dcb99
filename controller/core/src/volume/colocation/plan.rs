//! Decides, for a deploy, which services have to share a node and which nodes have their devices.
//!
//! Only shared namespaces cannot do without that. Any other tie gives way, with a warning, to constraints and to data that is
//! on several nodes already.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use container_spec::isolation::NetworkMode;
use container_spec::mount::{Kind, Mount, Storage};

use crate::placement::PlacementError;
use crate::spec::{Affinity, Placement};
use crate::text::list;
use crate::volume::survey::{self, Answers, Survey};
use crate::{NodeId, ServiceSpec, State};

/// The most tasks in one group.
pub(crate) const MAX_TASKS: u32 = 200;

/// Why services cannot run just anywhere.
struct Tie {
    services: BTreeSet<String>,
    /// Follows "because".
    reason: String,
    /// The nodes that they avoid. With none, they share a node.
    excluded_nodes: BTreeSet<NodeId>,
    is_required: bool,
}

impl Tie {
    fn together<'a>(services: impl IntoIterator<Item = &'a ServiceSpec>, reason: String) -> Self {
        let services = services.into_iter().map(|spec| spec.name.clone()).collect();
        Self { services, reason, excluded_nodes: BTreeSet::new(), is_required: false }
    }

    fn apply(&self, specs: &mut [ServiceSpec]) {
        let is_named = |spec: &ServiceSpec| self.services.contains(&spec.name);
        if !self.excluded_nodes.is_empty() {
            specs
                .iter_mut()
                .filter(|spec| is_named(spec))
                .for_each(|spec| spec.affinity.excluded_nodes.extend(&self.excluded_nodes));
            return;
        }
        let mut merged: BTreeSet<String> =
            specs.iter().filter(|spec| is_named(spec)).map(|spec| spec.affinity.group.clone()).collect();
        merged.remove("");
        let name = merged.iter().chain(&self.services).min().cloned().unwrap_or_default();
        for spec in specs.iter_mut().filter(|spec| is_named(spec) || merged.contains(&spec.affinity.group)) {
            spec.affinity.group.clone_from(&name);
        }
    }

    fn names(&self) -> String {
        list(self.services.iter().map(String::as_str))
    }

    fn describe(&self, state: &State, survey: &Survey) -> String {
        let first = self.services.first().map_or("", String::as_str);
        let current = || Some(&super::node(state, &state.service_by_name(first)?.spec)?.name);
        let place = if self.excluded_nodes.is_empty() {
            survey
                .only_nodes
                .get(first)
                .or_else(current)
                .map_or("one node".to_owned(), |name| format!("node {name}"))
        } else {
            list(
                state
                    .nodes()
                    .filter(|node| !self.excluded_nodes.contains(&node.id))
                    .map(|node| node.name.as_str()),
            )
        };
        let verb = if self.services.len() == 1 { "stays" } else { "run together" };
        format!("{} {verb} on {place}, because {}", self.names(), self.reason)
    }
}

/// Gives the services their affinity, and surveys their data with it.
///
/// # Errors
/// As [`survey::survey`], and when services that share a namespace cannot share a node.
pub fn survey(
    state: &State,
    stack: &str,
    specs: &mut Vec<ServiceSpec>,
    answers: &Answers,
) -> Result<Survey, PlacementError> {
    for spec in specs.iter_mut() {
        spec.affinity = Affinity::default();
    }
    let mut warnings = Vec::new();
    let placed: Vec<&ServiceSpec> = specs.iter().filter(|spec| !spec.mode.is_global()).collect();
    let mut ties = namespaces(specs)?;
    ties.extend(devices(&placed, answers, &mut warnings));
    ties.extend(memory_volumes(&placed));
    ties.extend(nested_paths(&placed, answers));
    ties.extend(whole_host(state, specs, &mut warnings));

    let attempt = |ties: &[&Tie]| {
        let mut tied = specs.clone();
        for tie in ties {
            tie.apply(&mut tied);
        }
        survey::survey(state, stack, &Vec::from_iter(&tied), answers).map(|survey| (tied, survey))
    };
    let mut kept = Vec::from_iter(&ties);
    let mut outcome = attempt(&kept);
    if outcome.is_err() {
        kept.retain(|tie| tie.is_required);
        outcome = Ok(attempt(&kept)?);
        for tie in ties.iter().filter(|tie| !tie.is_required) {
            kept.push(tie);
            match attempt(&kept) {
                Err(why) => {
                    kept.pop();
                    warnings.push(format!(
                        "{} may run on any node, although {}: {why}",
                        tie.names(),
                        tie.reason
                    ));
                }
                possible => outcome = possible,
            }
        }
    }
    let (tied, mut survey) = outcome?;
    *specs = tied;
    if state.nodes().count() > 1 {
        let places: Vec<String> = kept.iter().map(|tie| tie.describe(state, &survey)).collect();
        survey.places.extend(places);
        survey.warnings.append(&mut warnings);
    }
    Ok(survey)
}

fn namespaces(specs: &[ServiceSpec]) -> Result<Vec<Tie>, String> {
    let mut ties = Vec::new();
    for spec in specs {
        let name = &spec.name;
        for other in spec.options.joined_services().collect::<BTreeSet<_>>() {
            let owner = specs.iter().find(|owner| owner.name == *other && other != name);
            let owner = owner.ok_or_else(|| {
                format!("service {name} joins a namespace of {other}, which is no other service of the stack")
            })?;
            if spec.mode.is_global() || owner.mode.is_global() {
                return Err(format!("service {name} joins a namespace of {other}, so neither can be global"));
            }
            ties.push(Tie {
                is_required: true,
                ..Tie::together([spec, owner], format!("{name} joins a namespace of {other}"))
            });
        }
    }
    Ok(ties)
}

fn devices(specs: &[&ServiceSpec], answers: &Answers, warnings: &mut Vec<String>) -> Vec<Tie> {
    let mut ties = Vec::new();
    for spec in specs {
        for device in survey::devices(spec) {
            let lacking = answers.iter().filter(|(_, found)| !found.contains_key(device));
            let excluded_nodes: BTreeSet<NodeId> = lacking.map(|(node, _)| *node).collect();
            if excluded_nodes.len() == answers.len() {
                warnings.push(format!("service {}: no node has the device {device}", spec.name));
            } else if !excluded_nodes.is_empty() {
                ties.push(Tie {
                    excluded_nodes,
                    ..Tie::together([*spec], format!("it needs the device {device}"))
                });
            }
        }
    }
    ties
}

/// The mounts that `filter` selects, with their services, by source.
fn by_source<'a>(
    specs: &[&'a ServiceSpec],
    filter: impl Fn(&Mount) -> bool,
) -> BTreeMap<&'a Path, Vec<(&'a ServiceSpec, &'a Mount)>> {
    let mut users: BTreeMap<&Path, Vec<_>> = BTreeMap::new();
    for spec in specs {
        for mount in spec.options.mounts.iter().filter(|mount| filter(mount) && !mount.source.contains("{{"))
        {
            users.entry(mount.source.as_ref()).or_default().push((*spec, mount));
        }
    }
    users
}

fn memory_volumes(specs: &[&ServiceSpec]) -> Vec<Tie> {
    let users = by_source(specs, |mount| mount.is_memory_volume() && !mount.volume.per_node);
    let ties = users.iter().map(|(name, users)| {
        Tie::together(
            users.iter().map(|(spec, _)| *spec),
            format!("they share the volume {} in memory", name.display()),
        )
    });
    ties.filter(|tie| tie.services.len() > 1).collect()
}

/// Services that mount the very same path are held together by its record.
fn nested_paths(specs: &[&ServiceSpec], answers: &Answers) -> Vec<Tie> {
    let is_shared =
        |path: &String| answers.values().filter_map(|found| found.get(path)).any(|found| found.is_shared);
    let users = by_source(specs, |mount| {
        mount.kind == Kind::Bind && mount.storage() == Storage::Local && !is_shared(&mount.source)
    });
    let mut ties = Vec::new();
    for (outer, of_outer) in &users {
        let is_written = |users: &[(&ServiceSpec, &Mount)]| users.iter().any(|(_, mount)| !mount.read_only);
        let below =
            users.range::<&Path, _>(outer..).skip(1).take_while(|(inner, _)| inner.starts_with(outer));
        let of_inner: Vec<_> = below
            .map(|(_, users)| users)
            .filter(|users| is_written(users) || is_written(of_outer))
            .flatten()
            .collect();
        let services = of_inner.iter().copied().chain(of_outer).map(|(spec, _)| *spec);
        let tie = Tie::together(services, format!("they share files below {}", outer.display()));
        ties.extend((!of_inner.is_empty() && tie.services.len() > 1).then_some(tie));
    }
    ties
}

/// The Docker socket and the host's network, in a file that was written for one host.
fn whole_host(state: &State, specs: &[ServiceSpec], warnings: &mut Vec<String>) -> Option<Tie> {
    let is_placed = |spec: &ServiceSpec| {
        spec.mode.is_global()
            || !spec.container.placement_constraints.is_empty()
            || spec.placement != Placement::default()
    };
    // Scaling a service later must not take it away from its proxy.
    let is_grouped = |spec: &ServiceSpec| {
        state.service_by_name(&spec.name).is_some_and(|live| !live.spec.affinity.group.is_empty())
    };
    let is_for_cluster = |spec: &&ServiceSpec| {
        is_placed(spec)
            || !is_grouped(spec)
                && (spec.max_replicas() > 1 || spec.options.mounts.iter().any(Mount::is_of_cluster))
    };
    let watcher =
        specs.iter().find(|spec| !is_placed(spec) && spec.options.mounts.iter().any(Mount::is_docker_socket));
    match (watcher, specs.iter().find(is_for_cluster)) {
        (Some(watcher), None) => Some(Tie::together(
            specs,
            format!("{} sees only that node's containers through the Docker socket", watcher.name),
        )),
        (Some(watcher), Some(other)) => {
            warnings.push(format!("service {}: its Docker socket shows only the containers of its own node, and the stack is spread over all \
                 nodes because {} has placement, replicas or a volume with `driver: cluster`", watcher.name, other.name));
            None
        }
        (None, None) => {
            let on_host =
                specs.iter().filter(|spec| spec.options.isolation.namespaces.network == NetworkMode::Host);
            Some(Tie::together(on_host, "the network mode is host".to_owned()))
                .filter(|tie| !tie.services.is_empty())
        }
        (None, Some(_)) => None,
    }
}
