//! The graph of a build, pure. On the wire it is LLB: operations that name their inputs by digest. [`Llb`] writes that,
//! and [`Graph::load`] checks it and turns it into the nodes that the solver runs.

mod llb;
mod load;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_engine::image::Platform;
use buildkit::pb;

pub(crate) use self::llb::{Edge, Inputs, Llb, platform_from, platform_to};
pub(crate) use self::load::{Graph, owner};
use crate::location::Location;

/// A file system that can be solved; `None` is the empty one.
pub(crate) type State = Option<Output>;

/// One of the file systems that a node produces.
#[derive(Debug, Clone)]
pub(crate) struct Output {
    pub(crate) node: Arc<Node>,
    /// 0, but for the writable mounts of a command.
    pub(crate) index: usize,
}

impl Output {
    pub(crate) fn id(&self) -> String {
        format!("{}/{}", self.node.id, self.index)
    }
}

/// A vertex of the build graph: a source, a step, a merge or a diff.
#[derive(Debug)]
pub(crate) struct Node {
    /// A digest that is the same for the same work within one build.
    pub(crate) id: String,
    /// For the progress display.
    pub(crate) name: String,
    pub(crate) location: Option<Location>,
    pub(crate) platform: Platform,
    pub(crate) ignores_cache: bool,
    /// This node or one that it depends on ignores the cache.
    pub(crate) is_volatile: bool,
    /// The length of the longest chain of nodes below this one.
    depth: usize,
    pub(crate) kind: Kind,
}

#[derive(Debug)]
pub(crate) enum Kind {
    /// An image, a client's directory, a repository or a download.
    Source(pb::SourceOp),
    Step(Step),
    /// The layers of each, stacked.
    Merge(Vec<State>),
    /// What the second has changed of the first.
    Diff(State, State),
}

/// Adds one layer to `base`.
#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) base: State,
    /// `COPY --link`: the layer is made as if on nothing. Of `base` it takes only the mode and owner of the directories
    /// that lead to its destination.
    pub(crate) is_linked: bool,
    /// One for each mount or file action. File actions may have one more: where names of users are looked up.
    pub(crate) reads: Vec<Read>,
    pub(crate) work: Work,
}

#[derive(Debug, Clone)]
pub(crate) enum Work {
    Exec(Box<pb::ExecOp>),
    /// One action, or several copies to one destination.
    Files(Vec<pb::file_action::Action>),
}

/// The part of another file system that a step depends on.
#[derive(Debug, Clone, Default)]
pub(crate) struct Read {
    pub(crate) from: State,
    pub(crate) selection: Selection,
}

/// Files that a `COPY` or a mount names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Selection {
    pub(crate) path: String,
    pub(crate) has_wildcards: bool,
    /// A symbolic link at the end of the path is meant itself.
    pub(crate) keeps_link: bool,
    /// Patterns, relative to the path.
    pub(crate) include: Vec<String>,
    pub(crate) exclude: Vec<String>,
}

impl Selection {
    pub(crate) fn of(path: &str) -> Self {
        Self { path: path.to_owned(), ..Self::default() }
    }
}

impl Kind {
    /// The states that a node depends on. For a step: its base, then its reads in order.
    pub(crate) fn inputs(&self) -> Vec<&State> {
        match self {
            Self::Source(_) => Vec::new(),
            Self::Step(step) => {
                [&step.base].into_iter().chain(step.reads.iter().map(|read| &read.from)).collect()
            }
            Self::Merge(all) => all.iter().collect(),
            Self::Diff(lower, upper) => vec![lower, upper],
        }
    }
}

/// Every node that these states depend on, their own included, each once.
pub(crate) fn reachable<'a>(roots: impl IntoIterator<Item = &'a State>) -> Vec<&'a Arc<Node>> {
    let mut pending: Vec<&Output> = roots.into_iter().flatten().collect();
    let mut nodes = BTreeMap::new();
    while let Some(Output { node, .. }) = pending.pop() {
        if nodes.insert(&node.id, node).is_none() {
            pending.extend(node.kind.inputs().into_iter().flatten());
        }
    }
    nodes.into_values().collect()
}

/// Whether what a command leaves in this mount is a result of its own, beside the root file system.
pub(crate) fn is_output(mount: &pb::Mount) -> bool {
    mount.mount_type() == pb::MountType::Bind && mount.output >= 0 && !mount.readonly && mount.dest != "/"
}

/// A path without dots and needless slashes, relative to the root.
pub(crate) fn clean(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop(),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

pub(crate) fn has_wildcards(path: &str) -> bool {
    path.contains(['*', '?', '['])
}
