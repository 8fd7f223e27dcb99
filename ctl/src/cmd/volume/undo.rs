//! Prints the command that undoes a restore, an import, a rename or an undelete.
//!
//! It names entries of the trash by their keys. A volume's name would mean another entry after the next restore.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::v1::trash_entry::Origin;
use proto::v1::{ListNodesRequest, ListTrashRequest, TrashEntry, node};

use super::cluster;
use crate::global::Global;
use crate::output;

/// A node that is slower is left out.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// The trash as it was before volumes were replaced.
pub(in crate::cmd) struct Undo {
    /// Lead to the nodes whose trash could be read.
    hosts: Vec<Global>,
    known_keys: BTreeSet<String>,
    is_of_cluster: bool,
}

impl Undo {
    /// To be called before anything is replaced. Unless `is_of_cluster`, only the host that `global` leads to is asked.
    pub(in crate::cmd) async fn prepare(global: &Global, is_of_cluster: bool) -> Self {
        let candidates = if is_of_cluster { ready_nodes(global).await } else { vec![global.clone()] };
        let answers = futures::future::join_all(candidates.iter().map(entries_of)).await;

        let mut undo = Self { hosts: Vec::new(), known_keys: BTreeSet::new(), is_of_cluster };
        for (host, entries) in candidates.into_iter().zip(answers) {
            if let Some(entries) = entries {
                undo.hosts.push(host);
                undo.known_keys.extend(entries.into_iter().map(|entry| entry.key));
            }
        }
        undo
    }

    /// Waits until the nodes have replaced these volumes, and prints the undo. It prints nothing if they had no data.
    pub(in crate::cmd) async fn print(&self, global: &Global, names: &[String]) {
        if self.is_of_cluster
            && let Ok(mut client) = cluster::client(global).await
        {
            for name in names {
                // The caller waits for the same, and reports the error.
                let _ = cluster::confirmed(&mut client, name).await;
            }
        }

        let answers = futures::future::join_all(self.hosts.iter().map(entries_of)).await;
        if answers.contains(&None) {
            return output::note("what was replaced stays in the trash for a day; see `ctl volume trash`");
        }

        let entries: Vec<TrashEntry> = answers.into_iter().flatten().flatten().collect();
        let keys: Vec<&str> =
            names.iter().filter_map(|name| replaced(&entries, &self.known_keys, name)).collect();
        for entry in entries.iter().filter(|entry| keys.contains(&entry.key.as_str())) {
            if let Some(copy) = entry.volume.as_ref().filter(|volume| !volume.is_live) {
                output::warnings(&[format!(
                    "of volume {}, the trash has only a copy, which may lack the last writes; if its node returns, \
                     `ctl status` names the data that it had",
                    copy.name
                )]);
            }
        }

        if !keys.is_empty() {
            let command = format!("ctl volume undelete {}", keys.join(" "));
            output::note(&format!("what was replaced stays in the trash for a day:  {command}"));
        }
    }
}

async fn ready_nodes(global: &Global) -> Vec<Global> {
    let Ok(mut control) = crate::cmd::control(global).await else { return Vec::new() };
    let Ok(listed) = control.list_nodes(ListNodesRequest::default()).await else { return Vec::new() };

    let ready = listed.into_inner().nodes.into_iter().filter(|node| node.status() == node::Status::Ready);
    ready.map(|node| global.on_node(&node.name)).collect()
}

async fn entries_of(host: &Global) -> Option<Vec<TrashEntry>> {
    let ask = async { super::volumes(host).await.ok()?.list_trash(ListTrashRequest {}).await.ok() };
    let answer = tokio::time::timeout(NODE_TIMEOUT, ask).await.ok()??;
    Some(answer.into_inner().entries)
}

/// The key of the new entry that has what the volume `name` had: its live data, or else a copy.
fn replaced<'a>(entries: &'a [TrashEntry], known_keys: &BTreeSet<String>, name: &str) -> Option<&'a str> {
    let mut candidates = Vec::new();
    for entry in entries {
        let Some(volume) = &entry.volume else { continue };
        if volume.name == name && entry.origin() != Origin::Unused && !known_keys.contains(&entry.key) {
            candidates.push((volume.is_live, volume.epoch, entry.key.as_str()));
        }
    }
    candidates.into_iter().max().map(|(.., key)| key)
}

#[cfg(test)]
mod tests {
    use proto::v1::DiskVolume;

    use super::*;

    fn entry(key: &str, is_live: bool) -> TrashEntry {
        let volume = DiskVolume { name: "db".to_owned(), is_live, ..DiskVolume::default() };
        TrashEntry { key: key.to_owned(), volume: Some(volume), ..TrashEntry::default() }
    }

    #[test]
    fn the_undo_names_the_live_data_that_has_just_arrived() {
        let known = ["yesterday".to_owned()].into();
        let entries = [entry("yesterday", true), entry("now", true), entry("the-copy", false)];

        assert_eq!(replaced(&entries, &known, "db"), Some("now"));
        assert_eq!(replaced(&entries, &known, "other"), None);
        assert_eq!(replaced(&entries[..1], &known, "db"), None, "a lost volume leaves nothing to go back to");
    }
}
