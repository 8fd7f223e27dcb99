//! Build contexts and other directories on the client's machine, as sources.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use buildkit::fsutil::Stat;
use buildkit::transfer::{CHANGE_STAMP, Filter};
use tokio::sync::mpsc;

use crate::client::Client;
use crate::error::{Error, Invalid, Result};
use crate::options::Options;
use crate::progress::Vertex;
use crate::session::receive::size;
use crate::snapshot::Files;
use crate::solve::Build;

const MAX_PATTERNS: usize = 5000;
/// The largest file that is transferred again because its time proves nothing.
const MAX_DOUBTED_BYTES: u64 = 16 << 20;

/// Brings the copy of a client directory up to date, transferring only what has changed.
pub(super) async fn sync(
    build: &Build,
    name: &str,
    options: &Options,
    vertex: &Vertex,
) -> Result<Arc<Files>> {
    if let Client::Classic { context: Some(files), .. } = &build.client {
        return Ok(Arc::clone(files));
    }
    // `bake` lets one build use the directories of another.
    let other = options.get("local.session").and_then(|id| build.worker.sessions.get(id));
    let session = other.as_ref().map_or_else(|| build.client.session(), Ok)?;
    let list = |key| serde_json::from_str(options.get(key).unwrap_or("[]"));
    let follow = list("local.followpaths")?;
    let include = list("local.includepattern")?;
    let exclude = list("local.excludepatterns")?;
    let filter = Filter { directory: name.to_owned(), follow, include, exclude };
    if filter.follow.len() + filter.include.len() + filter.exclude.len() > MAX_PATTERNS {
        return Err(Invalid::TooManyPatterns(MAX_PATTERNS).into());
    }
    let (listing, transfer) = session.list(&filter).await?;

    let copies = &build.worker.contexts;
    let hint = options.get("local.sharedkeyhint").unwrap_or_default();
    let is_kept = !session.shared_key.is_empty() && options.get("local.differ") != Some("none");
    let key = is_kept.then(|| format!("{}\n{name}\n{hint}", session.shared_key));
    let (copy, before) = key.as_deref().and_then(|key| copies.take(key)).unzip();
    let (changed, gone) = compare(&before.unwrap_or_default(), &listing);
    let (sender, archive) = mpsc::channel(8);
    let update = async {
        match copy {
            None => Files::unpack(build.engine(), archive).await,
            Some(same) if changed.is_empty() && gone.is_empty() => Ok(same),
            Some(Files { id, owner, digests, copies, .. }) => {
                if !gone.is_empty() || changed.len() > listing.len() / 4 {
                    // The next layers are unlikely to be deltas, and whole ones are quicker to write without a base.
                    copies.lock().clear();
                }
                owner
                    .amend(&id, gone.iter().cloned().map(String::into_bytes).collect(), Some(archive))
                    .await?;
                let modified: Vec<String> =
                    changed.iter().map(|(_, stat)| stat.path.clone()).chain(gone).collect();
                let tree = build.mount(std::slice::from_ref(&id)).await?;
                let digests = tokio::task::spawn_blocking(move || digests.update(&tree, &modified)).await?;
                Ok::<_, Error>(Files { digests, copies, ..Files::new(id, owner) })
            }
        }
    };
    // Both run to their end, so that a half-made copy has an owner who removes it.
    let (received, files) = tokio::join!(transfer.receive(&changed, sender), update);
    let files = Arc::new(received.and(files)?);
    vertex.done(
        format!("transferring {name}:"),
        changed.iter().fold(0, |sum, (_, stat)| size(stat).saturating_add(sum)),
    );
    if let Some(key) = key {
        copies.keep(key, &files, listing);
    }
    Ok(files)
}

/// The entries to transfer, with their positions, and the paths to remove. A hard link changes with its target.
fn compare<'a>(before: &[Stat], now: &'a [Stat]) -> (Vec<(u32, &'a Stat)>, Vec<String>) {
    let mut known: HashMap<&str, &Stat> = before.iter().map(|stat| (stat.path.as_str(), stat)).collect();
    let mut paths = HashSet::new();
    for stat in now.iter().filter(|stat| known.remove(stat.path.as_str()) != Some(stat) || is_doubted(stat)) {
        paths.extend([&stat.path, &stat.linkname].into_iter().filter(|path| !path.is_empty()));
    }
    let changed =
        (0..).zip(now).filter(|(_, stat)| paths.contains(&stat.path) || paths.contains(&stat.linkname));
    (changed.collect(), known.into_keys().map(|path| path.trim_matches('/').into()).collect())
}

/// Whether a file may have changed although its size and time have not. A time in whole seconds was set by `touch`, by
/// unpacking or by a reproducible build. Docker's clients send nothing else to go by; `ctl` adds a change stamp.
fn is_doubted(stat: &Stat) -> bool {
    stat.mod_time % 1_000_000_000 == 0
        && (1..=MAX_DOUBTED_BYTES).contains(&size(stat))
        && !stat.xattrs.contains_key(CHANGE_STAMP)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_differs_travels_with_its_hard_links() {
        let stat = |path: &str, mod_time, link: &str| Stat {
            path: path.into(),
            mod_time,
            linkname: link.into(),
            ..Stat::default()
        };
        let before =
            [stat("a", 1, ""), stat("b", 1, ""), stat("c", 1, "a"), stat("d", 1, "b"), stat("e", 1, "")];
        let now =
            [stat("a", 1, ""), stat("b", 2, ""), stat("c", 1, "a"), stat("d", 1, "b"), stat("f", 1, "")];
        let (changed, gone) = compare(&before, &now);
        assert_eq!(
            (changed.iter().map(|(id, _)| *id).collect(), gone),
            (vec![1, 3, 4], vec!["e".to_owned()])
        );
    }

    #[test]
    fn a_file_with_a_time_that_was_set_travels_again_unless_its_stamp_is_the_same() {
        let travels = |before: &Stat, now: &Stat| {
            !compare(std::slice::from_ref(before), std::slice::from_ref(now)).0.is_empty()
        };
        let set = Stat { path: "a".into(), size: 5, mod_time: 7_000_000_000, ..Stat::default() };
        let written = Stat { mod_time: 7_000_000_123, ..set.clone() };
        let stamped =
            |stamp: u8| Stat { xattrs: [(CHANGE_STAMP.to_owned(), vec![stamp])].into(), ..set.clone() };
        assert!(travels(&set, &set) && !travels(&written, &written));
        assert!(travels(&stamped(1), &stamped(2)) && !travels(&stamped(1), &stamped(1)));
    }
}
