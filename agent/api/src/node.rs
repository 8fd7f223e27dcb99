//! The node itself: what it is doing, and ending it.

use agent_node::host;
use proto::v1;

use super::Api;

pub(crate) fn get(api: &Api) -> v1::GetNodeResponse {
    let containers = api.engine.list();
    let running = containers.iter().filter(|container| container.state.is_alive()).count();
    let link = api.link.borrow().clone();
    let attested = api.engine.attestations();
    v1::GetNodeResponse {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        containers_running: count(running),
        containers: count(containers.len()),
        cgroup_version: host::cgroup_version().unwrap_or_default().to_owned(),
        node_id: link.node_id,
        session: link.connected,
        keeper_pid: u32::try_from(api.engine.keeper_pid()).unwrap_or_default(),
        attested_starts: attested.checked,
        failed_attestations: attested.failed,
        attested_execs: attested.execs,
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

pub(crate) fn shutdown(api: &Api, request: v1::ShutdownRequest) -> v1::ShutdownResponse {
    api.shutdown.request("shutdown requested through the API", request.stop_containers);
    v1::ShutdownResponse {}
}
