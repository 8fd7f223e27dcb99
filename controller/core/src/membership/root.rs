//! The cluster's root certificate and those it had before.

use std::{sync::Arc, time::Duration};

use crate::{
    event::Event,
    object::{Cluster, FormerRoot, Sealed},
    refusal::Refusal,
    state::State,
    time::Timestamp,
};

/// How long certificates of a retired root may be about.
const REMEMBERED: Duration = Duration::from_secs(24 * 3600);

fn known(state: &State) -> Result<Cluster, Refusal> {
    let missing = || Refusal::NotFound { object: "cluster".to_owned() };
    state.cluster().cloned().ok_or_else(missing)
}

pub(crate) fn replace(
    state: &mut State,
    root_der: &[u8],
    root_key: &Sealed,
    link_der: &[u8],
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let mut cluster = known(state)?;
    if cluster.root_is_changing() {
        return Err(Refusal::RootChanging);
    }
    cluster.former.retain(|root| root.retired_at.is_none_or(|retired| at.since(retired) < REMEMBERED));
    let old = std::mem::replace(&mut cluster.root_der, root_der.to_vec());
    cluster.former.push(FormerRoot {
        root_der: old,
        link_der: link_der.to_vec(),
        replaced_at: at,
        retired_at: None,
    });
    cluster.root_key = Some(root_key.clone());
    state.begin();
    state.cluster = Some(Arc::new(cluster));
    Ok(vec![Event::RootChanged])
}

pub(crate) fn retire(state: &mut State, at: Timestamp) -> Result<Vec<Event>, Refusal> {
    let mut cluster = known(state)?;
    let mut any = false;
    for root in cluster.former.iter_mut().filter(|root| root.retired_at.is_none()) {
        (root.retired_at, any) = (Some(at), true);
    }
    if !any {
        return Err(Refusal::NotFound { object: "root that is being replaced".to_owned() });
    }
    state.begin();
    state.cluster = Some(Arc::new(cluster));
    Ok(vec![Event::RootChanged])
}
