//! Host folders that no node has and that Compose would create. They are new data, as a new volume is.

use std::collections::BTreeMap;
use std::path::Path;

use container_spec::mount::looks_like_file;

use super::Surveyor;
use crate::volume::{Source, locate};
use crate::{Node, ServiceSpec};

/// How many folders above a path are looked for.
const MAX_PARENTS: usize = 16;

/// The folders above a path, the innermost first, without `/`.
pub(super) fn parents(path: &str) -> impl Iterator<Item = &str> {
    Path::new(path)
        .ancestors()
        .skip(1)
        .take(MAX_PARENTS)
        .filter_map(Path::to_str)
        .filter(|parent| parent.len() > 1)
}

impl<'a> Surveyor<'a> {
    /// Refuses if there may be data that the empty folder would stand in for.
    pub(super) fn create_path(&mut self, path: &str) -> Result<(), String> {
        let silence = self.silence();
        let known = locate(self.state, self.stack, path);
        if let Some(known) = known.as_ref().filter(|known| !known.is_new) {
            return Err(format!(
                "no node has the path {path}{silence}, which the stack had on {}; if its disk is not mounted, mount it, \
                 or create the folder to start empty",
                known.place()
            ));
        }
        if !silence.is_empty() {
            return Err(format!(
                "no node has the path {path}{silence}; wait for all nodes, or create it on the one that is to hold its data"
            ));
        }
        if looks_like_file(Path::new(path)) {
            self.warnings.push(format!("{path}: no node has this file, so it becomes an empty folder, as under Compose; put the file on a node first"));
        }
        self.located.extend(known.map(|known| (path.to_owned(), known.nodes.clone())));
        self.new_paths.insert(path.to_owned());
        Ok(())
    }

    /// Puts each on the node that has most of the folders above it. Among equal nodes the scheduler chooses.
    pub(super) fn place_new_paths(&mut self, users: &BTreeMap<String, Vec<(&'a ServiceSpec, Source<'a>)>>) {
        for (path, users) in users {
            if !self.new_paths.contains(path) || self.located.contains_key(path) {
                continue;
            }
            let depth = |node: &Node| {
                parents(path)
                    .filter(|parent| {
                        self.answers.get(&node.id).is_some_and(|found| found.contains_key(*parent))
                    })
                    .count()
            };
            let rooms: Vec<Vec<&Node>> = users.iter().map(|(spec, _)| self.room(spec, 1).0).collect();
            let suits_all =
                |node: &&Node| rooms.iter().all(|room| room.iter().any(|other| other.id == node.id));
            let nodes =
                || self.state.nodes().map(AsRef::as_ref).filter(suits_all).filter(|node| node.takes_tasks());
            let best =
                nodes().min_by_key(|node| (std::cmp::Reverse(depth(node)), self.state.usage(&node.id).tasks));
            if let Some(best) = best.filter(|best| nodes().any(|other| depth(other) < depth(best))) {
                self.located.insert(path.clone(), [(best.id, best.name.clone())].into());
            }
        }
    }
}
