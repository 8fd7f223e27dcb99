//! The networks, secrets and configs that service specifications refer to, by name and by id.

use agent_engine::network::spec::NetworkInfo;
use proto::v1::{self, FileKind};

use crate::error::ApiError;
use crate::state::Shared;
use crate::swarm::network;

/// The objects that specifications refer to: the cluster stores names, and Docker's clients expect ids.
#[derive(Debug, Default)]
pub(in crate::swarm) struct Names {
    pub(in crate::swarm) networks: Vec<NetworkInfo>,
    pub(super) files: Vec<v1::KeptFile>,
    pub(super) host_network: String,
}

impl Names {
    /// What is needed to show these services.
    pub(in crate::swarm) async fn of(shared: &Shared, services: &[v1::Service]) -> Result<Self, ApiError> {
        let networks = shared.cluster().networks().await?.iter().map(network::info).collect();
        let specs = services.iter().flat_map(|one| one.spec.iter().chain(one.previous_spec.as_deref()));
        let containers = specs.filter_map(|spec| spec.container.as_ref());
        let used: Vec<FileKind> = containers.flat_map(|one| &one.files).map(v1::ServiceFile::kind).collect();
        let mut files = Vec::new();
        for kind in [FileKind::Secret, FileKind::Config] {
            if used.contains(&kind) {
                files.extend(shared.cluster().files(kind).await?);
            }
        }
        Ok(Self { networks, files, host_network: shared.host_network.clone() })
    }

    pub(super) fn network(&self, name_or_id: &str) -> Option<&NetworkInfo> {
        let by_id = self.networks.iter().find(|network| network.id == name_or_id);
        by_id.or_else(|| self.networks.iter().find(|network| network.spec.name == name_or_id))
    }

    /// `10.0.1.5/24`.
    pub(in crate::swarm) fn with_prefix(&self, held: &v1::NetworkAddress) -> String {
        let pools = self.network(&held.network_id).into_iter().flat_map(|network| &network.spec.pools);
        let address = held.address.parse::<std::net::IpAddr>();
        let mut subnets = pools.map(|pool| pool.subnet);
        match subnets.find(|subnet| address.as_ref().is_ok_and(|address| subnet.contains(address))) {
            Some(subnet) => format!("{}/{}", held.address, subnet.prefix_len()),
            None => held.address.clone(),
        }
    }
}
