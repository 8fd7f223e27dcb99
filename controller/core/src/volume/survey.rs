//! Before a deploy: compares the data that its services mount with what the nodes say they have. Data that exists is used
//! where it is, and a deploy whose tasks could only wait, or start without their data, is refused.

mod new_path;
mod room;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use container_spec::mount::Kind;

use super::{Source, cluster, group, locate, plan, tasks_with, whereabouts};
use crate::ids::NodeId;
use crate::object::location::{self, title};
use crate::object::{DataLocation, Node, Volume};
use crate::placement::PlacementError;
use crate::spec::ServiceSpec;
use crate::state::State;

/// How many missing volumes and paths one message names.
const MAX_REFUSALS: usize = 10;

/// A volume or path that one node has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// It is the same on every node that has it, or holds no data: a network file system, a socket.
    pub is_shared: bool,
    /// It is a folder without entries.
    pub is_empty: bool,
    /// Running containers of `docker compose` that write it, each with its project.
    pub writers: Vec<(String, String)>,
}

/// What each node that answered has, by name or path.
pub type Answers = BTreeMap<NodeId, BTreeMap<String, Found>>;

/// What follows from the answers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// Records to write before the services change.
    pub records: Vec<DataLocation>,
    /// Where each volume and path is, or will be, in words.
    pub places: Vec<String>,
    /// What may go wrong all the same.
    pub warnings: Vec<String>,
    /// The name of the node of each service that can run on only one.
    pub only_nodes: BTreeMap<String, String>,
}

/// The volumes and paths that nodes are asked for.
#[must_use]
pub fn questions(specs: &[&ServiceSpec]) -> BTreeSet<String> {
    users(specs).into_keys().collect()
}

/// What else they are asked for: devices, and the folders above paths that may have to be created.
#[must_use]
pub fn further_questions(specs: &[&ServiceSpec]) -> BTreeSet<String> {
    let creatable = specs.iter().flat_map(|spec| &spec.compose).flat_map(|compose| &compose.creatable_paths);
    let parents = creatable.flat_map(|path| new_path::parents(path)).map(str::to_owned);
    parents.chain(specs.iter().flat_map(|spec| devices(spec)).cloned()).collect()
}

/// The paths of a service's devices.
pub(crate) fn devices(spec: &ServiceSpec) -> impl Iterator<Item = &String> {
    spec.options
        .isolation
        .devices
        .devices
        .iter()
        .map(|device| &device.host)
        .filter(|path| path.starts_with('/'))
}

/// Those of them that are to be a plugin's, with its name.
#[must_use]
pub fn plugins(specs: &[&ServiceSpec]) -> BTreeMap<String, String> {
    let plugin = |users: Vec<(_, Source<'_>)>| {
        users.iter().find_map(|(_, source)| source.mount.plugin().map(str::to_owned))
    };
    users(specs).into_iter().filter_map(|(name, users)| Some((name, plugin(users)?))).collect()
}

/// Each volume and path that pins tasks, with the services that mount it.
fn users<'a>(specs: &[&'a ServiceSpec]) -> BTreeMap<String, Vec<(&'a ServiceSpec, Source<'a>)>> {
    let mut users: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for spec in specs.iter().filter(|spec| !spec.mode.is_global()) {
        for source in group::all_sources(spec).filter(Source::pins) {
            users.entry(source.name.clone()).or_default().push((*spec, source));
        }
    }
    users
}

/// Decides where the data of a stack with these services is.
///
/// # Errors
/// Why the services must not be deployed, and what to do about it.
pub fn survey(
    state: &State,
    stack: &str,
    specs: &[&ServiceSpec],
    answers: &Answers,
) -> Result<Survey, PlacementError> {
    let mut warnings = plan::check_sharing(state, stack, specs)?;
    warnings.extend(plan::data_left(state, stack, specs));
    warnings.extend(plan::jobs_on_earlier_data(state, stack, specs));

    let mut surveyor = Surveyor {
        state,
        stack,
        specs,
        answers,
        located: BTreeMap::new(),
        new_paths: BTreeSet::new(),
        only_nodes: BTreeMap::new(),
        warnings,
    };
    let users = users(specs);
    let mut open = Vec::new();
    let mut refusals = Vec::new();
    for (name, users) in &users {
        surveyor.check_writers(name, users)?;
        match surveyor.find(name, users) {
            Ok(Outcome::OneOfSeveral) => open.push((name, users)),
            Ok(Outcome::Decided) => {}
            Err(why) => refusals.push(why),
        }
    }
    if !refusals.is_empty() {
        refusals.truncate(MAX_REFUSALS);
        return Err(refusals.join(". Also: ").into());
    }
    for (name, users) in open {
        surveyor.choose(name, users)?;
    }
    surveyor.place_new_paths(&users);
    for spec in specs.iter().filter(|spec| !spec.mode.is_global()) {
        group::slots(spec).try_for_each(|slot| surveyor.check_placement(spec, slot))?;
    }
    Ok(surveyor.finish(users.into_keys()))
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Decided,
    /// Several nodes have one of that name, and the stack needs one.
    OneOfSeveral,
}

type Users<'a> = [(&'a ServiceSpec, Source<'a>)];

struct Surveyor<'a> {
    state: &'a State,
    stack: &'a str,
    specs: &'a [&'a ServiceSpec],
    answers: &'a Answers,
    /// The nodes of what exists; none: each node has its own.
    located: BTreeMap<String, BTreeMap<NodeId, String>>,
    warnings: Vec<String>,
    /// The paths that are created.
    new_paths: BTreeSet<String>,
    only_nodes: BTreeMap<String, String>,
}

impl<'a> Surveyor<'a> {
    fn holders(&self, name: &str) -> impl Iterator<Item = (&'a Node, &'a Found)> {
        let state = self.state;
        // What a node has of a removed volume is on its way to the trash.
        let removed = state.volumes.get(name).filter(|volume| volume.is_removed());
        let is_leaving = move |id: &NodeId| {
            removed.and_then(|volume| volume.copies.get(id)).is_some_and(|copy| copy.handed_over != 0)
        };
        self.answers
            .iter()
            .filter(move |(id, _)| !is_leaving(id))
            .filter_map(move |(id, found)| Some((state.node(id)?.as_ref(), found.get(name)?)))
    }

    /// `; node n3 did not answer`, or nothing.
    fn silence(&self) -> String {
        let silent = self.state.nodes().filter(|node| !self.answers.contains_key(&node.id));
        let names: Vec<&str> = silent.map(|node| node.name.as_str()).collect();
        if names.is_empty() { String::new() } else { format!(" ({} did not answer)", names.join(", ")) }
    }

    fn check_writers(&self, name: &str, users: &Users<'_>) -> Result<(), String> {
        let is_own = users
            .iter()
            .all(|(_, source)| source.mount.kind == Kind::Volume && !source.mount.volume.external);
        let is_taken_over = is_own && locate(self.state, self.stack, name).is_none();
        for (node, found) in self.holders(name) {
            if let Some((container, _)) =
                found.writers.iter().find(|(_, project)| is_taken_over || project == self.stack)
            {
                return Err(format!(
                    "container {container} on node {} is writing to {}, and a second program there could corrupt the \
                     data; run `docker compose down` first (without --volumes), and the stack takes the data over",
                    node.name,
                    title(name)
                ));
            }
        }
        Ok(())
    }

    fn find(&mut self, name: &str, users: &Users<'_>) -> Result<Outcome, String> {
        let is_meant = |known: &&Arc<Volume>| {
            let is_shared = !known.is_cluster_wide() && self.holders(name).any(|(_, found)| found.is_shared);
            !is_shared && self.state.location(self.stack, name).is_none_or(|record| known.is_meant_by(record))
        };
        if let Some(owned) = self.state.volume(name).filter(is_meant) {
            if cluster::is_gone(self.state, owned) {
                let stranger = self.holders(name).next().map(|(node, _)| format!("; node {0} has other data of that name, to take with: ctl volume adopt --node {0} {name}", node.name));
                return Err(
                    whereabouts(self.state, &owned.location(self.stack)) + &stranger.unwrap_or_default()
                );
            }
            self.located.insert(name.to_owned(), owned.location(self.stack).nodes);
            return Ok(Outcome::Decided);
        }
        let mut found: BTreeMap<NodeId, String> =
            self.holders(name).map(|(node, _)| (node.id, node.name.clone())).collect();
        let is_path = location::is_host_path(name);
        let is_shared = !found.is_empty() && self.holders(name).all(|(_, found)| found.is_shared);
        let is_written = users.iter().any(|(_, source)| source.mount.writes_data());
        let is_external = users.iter().any(|(_, source)| source.mount.volume.external);
        let is_of_plugin = users.iter().any(|(_, source)| source.mount.plugin().is_some());
        let is_anywhere = is_path && (is_shared || !is_written) || is_of_plugin && is_shared;
        if let Some(known) = locate(self.state, self.stack, name) {
            let is_silent = |id: &NodeId| self.state.node(id).is_some() && !self.answers.contains_key(id);
            let is_in_use = tasks_with(self.state, &known).any(|task| !task.state.is_finished());
            let is_there = known.nodes.keys().any(|id| is_silent(id) || found.contains_key(id));
            if is_anywhere || known.nodes.len() > 1 {
                found.extend(known.nodes.clone().into_iter().filter(|(id, _)| is_silent(id)));
                if !found.is_empty() {
                    self.located.insert(name.to_owned(), found);
                    return Ok(Outcome::Decided);
                }
            } else if known.nodes.is_empty() || is_in_use || is_there {
                self.located.insert(name.to_owned(), known.nodes.clone());
                return Ok(Outcome::Decided);
            } else if found.is_empty() && known.nodes.keys().all(|id| self.state.node(id).is_none()) {
                return Err(whereabouts(self.state, &known));
            } else if found.is_empty() && !is_path && !is_external {
                let place = known.place();
                self.warnings
                    .push(format!("volume {name} is no longer on {place}; it is created again, empty"));
                self.located.insert(name.to_owned(), known.nodes.clone());
                return Ok(Outcome::Decided);
            }
        }
        if found.is_empty() {
            return self.missing(name, users).map(|()| Outcome::Decided);
        }
        if is_path && !is_shared && self.holders(name).any(|(_, found)| !found.is_empty) {
            self.drop_empty_folders(name, users, &mut found);
        }
        let is_open = found.len() > 1 && !is_anywhere && !is_external;
        self.located.insert(name.to_owned(), found);
        Ok(if is_open { Outcome::OneOfSeveral } else { Outcome::Decided })
    }

    /// A folder's data is on the nodes where it has content, unless constraints keep a service from those.
    fn drop_empty_folders(&mut self, name: &str, users: &Users<'_>, found: &mut BTreeMap<NodeId, String>) {
        let filled: Vec<&Node> =
            self.holders(name).filter(|(_, found)| !found.is_empty).map(|(node, _)| node).collect();
        let names = crate::text::list(filled.iter().map(|node| node.name.as_str()));
        let can_follow = |spec: &ServiceSpec| {
            filled.iter().any(|node| spec.container.constraints().all(|constraint| constraint.allows(node)))
        };
        if let Some((spec, _)) = users.iter().find(|(spec, _)| !can_follow(spec)) {
            self.warnings
                .push(format!("path {name} has content on {names}, where service {} may not run", spec.name));
        } else if users.iter().any(|(_, source)| source.mount.writes_data()) {
            found.retain(|id, _| filled.iter().any(|node| node.id == *id));
            self.warnings.extend((filled.len() > 1).then(|| format!("path {name} has content on {names}, and only one is used; choose it with a placement constraint")));
        }
    }

    /// No node that answered has it.
    fn missing(&mut self, name: &str, users: &Users<'_>) -> Result<(), String> {
        let silence = self.silence();
        if let Some((spec, _)) = users.iter().find(|(_, source)| source.mount.volume.external) {
            return Err(format!(
                "service {}: no node has the external volume {name}{silence}; create it: ctl volume create --node NODE {name}",
                spec.name
            ));
        }
        let must_exist =
            |source: &Source<'_>| source.mount.kind == Kind::Bind && !source.mount.bind.create_source;
        if users.iter().any(|(spec, source)| must_exist(source) && spec.creates_path(name)) {
            return self.create_path(name);
        }
        if let Some((spec, _)) = users.iter().find(|(_, source)| must_exist(source)) {
            return Err(format!(
                "service {}: no node has the path {name}{silence}; create it on the node that is to hold its data, or \
                 mount a volume instead",
                spec.name
            ));
        }
        if !silence.is_empty() {
            self.warnings.push(format!("volumes that no node has are created empty{silence}"));
        }
        Ok(())
    }

    fn record(&self, name: &str) -> Option<DataLocation> {
        let epoch = self.state.location(self.stack, name).map_or(1, |known| known.epoch + 1);
        let nodes = self.located.get(name)?.clone();
        Some(DataLocation {
            stack: self.stack.to_owned(),
            name: name.to_owned(),
            nodes,
            epoch,
            is_new: self.new_paths.contains(name),
            ..DataLocation::default()
        })
    }

    fn place(&self, name: &str) -> String {
        match self.record(name) {
            None => format!("{} is new, and stays on the node of its first task", title(name)),
            Some(volume) if volume.is_new => {
                format!("{} is new, and is created on {}", title(name), volume.place())
            }
            Some(volume) if volume.nodes.is_empty() => format!("each node keeps its own {}", title(name)),
            Some(volume) => whereabouts(self.state, &volume),
        }
    }

    fn finish(mut self, names: impl Iterator<Item = String>) -> Survey {
        let mut survey = Survey::default();
        for name in names {
            let owner = plan::other_owner(self.state, self.stack, &name)
                .map(|owner| format!("; it belongs to stack {owner}, which sets its options"));
            survey.places.push(self.place(&name) + &owner.unwrap_or_default());
            let known = self.state.location(self.stack, &name);
            survey
                .records
                .extend(self.record(&name).filter(|new| known.is_none_or(|known| known.nodes != new.nodes)));
        }
        let is_mounted = |(service, _): &(String, u32)| self.specs.iter().any(|spec| spec.name == *service);
        let anonymous = self
            .state
            .locations()
            .filter(|volume| volume.stack == self.stack && volume.slot.as_ref().is_some_and(is_mounted));
        survey.places.extend(anonymous.map(|volume| whereabouts(self.state, volume)));
        self.warnings.dedup();
        Survey { warnings: self.warnings, only_nodes: self.only_nodes, ..survey }
    }
}
