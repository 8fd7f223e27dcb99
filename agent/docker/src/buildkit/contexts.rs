//! Contexts that are kept from one build to the next. A client lists its files each time, and sends only those that have changed
//! since.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use agent_engine::content::Digest;
use agent_engine::{Building, Engine};
use bollard_buildkit_proto::fsutil::types::Stat;
use tonic::Status;
use tonic::transport::Channel;

use super::files::{Wanted, list};

/// How many are kept; those that were not needed for longest go first.
const MOST: usize = 8;

/// Those that no build is using, the last used last.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contexts(Arc<Mutex<VecDeque<(String, Kept)>>>);

#[derive(Debug)]
struct Kept {
    /// Keeps the tree.
    building: Building,
    tree: Digest,
    files: HashMap<String, Stat>,
}

/// A context that a build uses; afterwards it is there for the next one.
#[derive(Debug)]
pub(super) struct Context {
    contexts: Contexts,
    kept: Option<(String, Kept)>,
    pub(super) tree: Digest,
}

impl Drop for Context {
    fn drop(&mut self) {
        let mut all = self.contexts.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.extend(self.kept.take());
        if all.len() > MOST {
            all.pop_front();
        }
    }
}

impl Contexts {
    /// Has a client's directory as it is now. `key` is the client's own name for it.
    pub(super) async fn bring(
        &self,
        engine: &Engine,
        session: Channel,
        key: String,
        wanted: &Wanted<'_>,
    ) -> Result<Context, Status> {
        let failed =
            |error: agent_engine::EngineError| Status::unknown(format!("the files of the build: {error}"));
        let before = {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let place = all.iter().position(|(known, _)| *known == key && !key.is_empty());
            place.and_then(|place| all.remove(place))
        };
        let listing = list(session, wanted).await?;
        let files: HashMap<String, Stat> =
            listing.files.iter().map(|stat| (stat.path.clone(), stat.clone())).collect();
        let kept = match before {
            None => {
                let building = engine.building();
                let all = vec![true; listing.files.len()];
                let tree = building.take_in(listing.receive(all)).await.map_err(failed)?;
                Kept { building, tree, files }
            }
            Some((_, Kept { building, tree, files: known })) => {
                let changed = changed(&listing.files, &known);
                let gone = known.keys().filter(|path| !files.contains_key(*path));
                let gone: Vec<Vec<u8>> =
                    gone.map(|path| path.trim_matches('/').as_bytes().to_vec()).collect();
                let archive = changed.contains(&true).then(|| listing.receive(changed));
                building.amend(&tree, gone, archive).await.map_err(failed)?;
                Kept { building, tree, files }
            }
        };
        let tree = kept.tree.clone();
        Ok(Context { contexts: self.clone(), kept: Some((key, kept)), tree })
    }
}

/// Which files are not as they were. What is linked to a file that changed has changed with it.
fn changed(files: &[Stat], known: &HashMap<String, Stat>) -> Vec<bool> {
    let same = |stat: &Stat| {
        known.get(&stat.path).is_some_and(|before| {
            (before.mode, before.size, before.mod_time, &before.linkname)
                == (stat.mode, stat.size, stat.mod_time, &stat.linkname)
        })
    };
    let has_links = files.iter().any(|stat| !stat.linkname.is_empty() && stat.mode >> 20 == 0);
    files.iter().map(|stat| has_links || !same(stat)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_another_time_or_size_has_changed() {
        let stat = |path: &str, size, mod_time| Stat { path: path.into(), size, mod_time, ..Stat::default() };
        let known: HashMap<_, _> =
            [stat("a", 1, 1), stat("b", 1, 1), stat("c", 1, 1)].map(|stat| (stat.path.clone(), stat)).into();
        let now = [stat("a", 1, 1), stat("b", 2, 1), stat("c", 1, 2), stat("d", 1, 1)];
        assert_eq!(changed(&now, &known), [false, true, true, true]);
        let linked = Stat { linkname: "a".into(), ..stat("e", 1, 1) };
        assert_eq!(changed(&[stat("a", 1, 1), linked], &known), [true, true]);
    }
}
