//! Giving a container another name. Names are unique, and taking one is one
//! step with the check that nobody has it.

use std::sync::Arc;

use super::event::Announcer;
use super::plug::Networking;
use super::record::Entry;
use super::registry::Registry;
use super::{ContainerEventKind, identity};
use crate::EngineError;
use crate::records::Durability;

pub(crate) async fn rename(
    registry: &Registry,
    announcer: &Announcer,
    networking: &Networking,
    entry: &Arc<Entry>,
    name: &str,
) -> Result<(), EngineError> {
    identity::check_name(name)?;
    let _work = entry.work.lock().await;
    let (record, from) = take_name(registry, entry, name)?;
    if let Err(error) = registry.put(&record, Durability::Synced).await {
        entry.change(|live| live.record.name = from);
        return Err(error);
    }
    if entry.state().is_alive() {
        networking.join_names(entry);
    }
    announcer.tell(entry, ContainerEventKind::Renamed { from });
    Ok(())
}

fn take_name(
    registry: &Registry,
    entry: &Arc<Entry>,
    name: &str,
) -> Result<(super::record::Record, String), EngineError> {
    let entries = registry.entries();
    if entry.live().record.life.removed {
        return Err(EngineError::NoSuchContainer(entry.id.clone()));
    }
    for other in entries.values() {
        let live = other.live();
        if live.record.name != name || live.is_leaving() {
            continue;
        }
        if other.id == entry.id {
            return Err(EngineError::invalid("name", format!("the container is already named {name:?}")));
        }
        return Err(EngineError::NameTaken { name: name.to_owned(), id: live.record.short_id() });
    }
    let mut from = String::new();
    let record = entry.change(|live| from = std::mem::replace(&mut live.record.name, name.to_owned()));
    Ok((record, from))
}
