//! Docker's messages for the errors that clients recognise by their text. The engine's own message is appended to them.

use agent_engine::EngineError;
use agent_engine::image::PullError;
use agent_engine::network::NetworkError;
use agent_engine::volume::VolumeError;

/// Docker's message; `None` if no client is known to match on one.
pub(super) fn of(error: &EngineError) -> Option<String> {
    Some(match error {
        EngineError::NameTaken { name, id } => format!(
            "Conflict. The container name \"/{name}\" is already in use by container \"{id}\". You have to remove (or rename) \
             that container to be able to reuse that name."
        ),
        EngineError::Network(error) => return network(error),
        EngineError::Volume(VolumeError::InUse { name, containers }) => {
            format!("remove {name}: volume is in use - [{}]", containers.join(", "))
        }
        EngineError::Image(PullError::Denied { .. }) => {
            "pull access denied, repository does not exist or may require 'docker login'".to_owned()
        }
        _ => return None,
    })
}

fn network(error: &NetworkError) -> Option<String> {
    Some(match error {
        NetworkError::PortInUse { ports } => {
            format!("failed to bind host port for {ports}: address already in use")
        }
        NetworkError::PortOfService { ports } | NetworkError::PortOfContainer { ports, .. } => {
            format!("Bind for {ports} failed: port is already allocated")
        }
        NetworkError::Exists { name } => format!("network with name {name} already exists"),
        // Tools that choose a subnet try the next one when they see this.
        NetworkError::Overlap { .. } => "Pool overlaps with other one on this address space".to_owned(),
        NetworkError::InUse { name, .. } => {
            format!("error while removing network: network {name} has active endpoints")
        }
        NetworkError::Joined { container, network } => {
            format!("endpoint with name {container} already exists in network {network}")
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_find_what_they_look_for() {
        let taken = EngineError::NameTaken { name: "web".into(), id: "0123".into() };
        assert!(
            of(&taken).unwrap().contains("container name \"/web\" is already in use by container \"0123\"")
        );
        let exists = EngineError::Network(NetworkError::Exists { name: "app".into() });
        assert_eq!(of(&exists).unwrap(), "network with name app already exists");
        assert_eq!(of(&EngineError::Closed), None);
    }
}
