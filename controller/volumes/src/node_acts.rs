//! Records what a node reports to have done to the data of volumes.

use container_spec::mount::is_volume_name;
use controller_api::error::ApiError;
use controller_core::command::protection::ProtectionChange;
use controller_core::object::node_acts::{ActKind, DataAct};
use controller_core::{NodeId, generation};
use proto::v1;
use proto::v1::data_act::Kind;

use crate::{Context, protection};

const MAX_ACTS: usize = 200;
const MAX_TEXT_CHARS: usize = 300;

/// Answers whether they were recorded. They are not while an older controller could not read them.
pub(crate) async fn record(
    context: &Context,
    node: NodeId,
    acts: Vec<v1::DataAct>,
) -> Result<bool, ApiError> {
    if !context.store.state().records(generation::LASTING_RECORDS) {
        return Ok(false);
    }

    let mut acts: Vec<DataAct> = acts.iter().filter_map(parse).take(MAX_ACTS).collect();
    if !context.store.state().records(generation::REFLINKS) {
        acts.retain(|act| act.kind != ActKind::Frozen);
    }
    if !acts.is_empty() {
        protection::record(context, ProtectionChange::Acts { node, acts }).await?;
    }
    Ok(true)
}

fn parse(act: &v1::DataAct) -> Option<DataAct> {
    if !is_volume_name(&act.volume) {
        return None;
    }

    let kind = match act.kind() {
        Kind::Deleted => ActKind::Deleted,
        Kind::Trashed => ActKind::Trashed,
        Kind::Evicted => ActKind::Evicted,
        Kind::Frozen => ActKind::Frozen,
    };
    let bounded = |text: &str| text.chars().take(MAX_TEXT_CHARS).collect();
    Some(DataAct {
        id: act.id,
        kind,
        volume: act.volume.clone(),
        stack: bounded(&act.stack),
        what: bounded(&act.what),
        cause: bounded(&act.cause),
        undo: bounded(&act.undo),
    })
}
