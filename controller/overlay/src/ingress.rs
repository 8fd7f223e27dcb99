//! The cluster's default network, which the controller creates by itself when the cluster starts.

use controller_base::clock::clock;
use controller_base::ids::SharedIds;
use controller_consensus::store::{ProposeError, Store};
use controller_core::{Command, INGRESS, NetworkPools, NetworkSpec};

/// Makes the network that everything is on that names none, in a cluster that never had it.
pub async fn ensure_ingress(
    store: &Store,
    ids: &SharedIds,
    pools: &NetworkPools,
) -> Result<(), ProposeError> {
    let state = store.state();
    let was_removed = state.cluster().is_some_and(|cluster| cluster.ingress_removed);
    if was_removed || state.network_by_name(INGRESS).is_some() {
        return Ok(());
    }
    let mut spec = NetworkSpec { name: INGRESS.to_owned(), ..NetworkSpec::default() };
    pools.complete(&state, &mut spec, true, true).map_err(ProposeError::Refused)?;
    store.propose_checked(Command::CreateNetwork { id: ids.network(), spec, at: clock() }).await.map(drop)
}
