//! Grants: passwords that controllers issue to nodes, for reading images. A grant is encrypted with the cluster's key, so
//! nothing about it is stored, and only controllers can make or read one.

use std::time::Duration;

use controller_base::clock::clock;
use controller_ca::Ca;
use controller_core::assign::AssignmentDiff;
use controller_core::{NodeId, State, Task, TaskId, TaskState, Timestamp};
use proto::v1;
use serde::{Deserialize, Serialize};

const PURPOSE: &str = "image grant";
const LIFETIME: Duration = Duration::from_secs(3600);

/// The images that a grant gives access to.
#[derive(Debug, Serialize, Deserialize)]
pub enum Grant {
    /// The image of a task, until that ends.
    Task(TaskId),
    /// An image at other nodes, until this time.
    Image(String, Timestamp),
    /// The pull-through cache, while this node is in the cluster.
    Cache(NodeId),
    /// A repository of the cluster's registry, until this time.
    Repository(String, Timestamp),
}

impl Grant {
    pub(crate) fn repository(name: &str) -> Self {
        Self::Repository(name.to_owned(), clock().plus(LIFETIME))
    }

    /// A grant to fetch this image from other nodes, for an hour.
    pub fn image(reference: &str) -> Self {
        Self::Image(reference.to_owned(), clock().plus(LIFETIME))
    }

    /// The image that it opens at other nodes.
    pub(crate) fn shared_image(&self, state: &State) -> Option<String> {
        match self {
            Self::Image(reference, until) => (clock() < *until).then(|| reference.clone()),
            _ => self.task(state).filter(|task| task.spec.digest.is_some()).map(|task| task.spec.image()),
        }
    }

    /// Empty, which opens nothing, if it cannot be encrypted.
    pub fn seal(&self, ca: &Ca) -> String {
        ca.seal(PURPOSE, serde_json::json!(self).to_string().as_bytes()).unwrap_or_default()
    }

    pub(crate) fn open(ca: &Ca, text: &str) -> Option<Self> {
        serde_json::from_slice(&ca.unseal(PURPOSE, text)?).ok()
    }

    /// Its task, unless that has ended.
    fn task<'a>(&self, state: &'a State) -> Option<&'a Task> {
        let Self::Task(id) = self else { return None };
        state.task(id).map(AsRef::as_ref).filter(|task| !task.state.is_finished())
    }

    /// Whether it allows pulls from a repository of the cluster's registry.
    pub(crate) fn opens(&self, state: &State, repository: &str) -> bool {
        let registry = state.registry();
        match self {
            Self::Task(_) => {
                let own =
                    self.task(state).and_then(|task| registry.repository_of(&task.spec.container.image));
                own.as_deref() == Some(repository)
            }
            Self::Image(..) => false,
            Self::Cache(node) => {
                state.node(node).is_some() && registry.settings.upstream(repository).is_some()
            }
            Self::Repository(name, until) => name == repository && clock() < *until,
        }
    }

    fn login(&self, ca: &Ca, state: &State) -> v1::RegistryAuth {
        let registry = state.registry().settings.host.clone();
        v1::RegistryAuth {
            registry,
            username: "node".to_owned(),
            password: self.seal(ca),
            identity_token: String::new(),
        }
    }
}

/// Credentials for an image, if it is in the cluster's registry.
pub fn login_for(ca: &Ca, state: &State, image: &str) -> Option<v1::RegistryAuth> {
    Some(Grant::repository(&state.registry().repository_of(image)?).login(ca, state))
}

/// Adds grants to a message for a node. A task has a digest only if a registry has given it to its service.
pub fn lend(ca: &Ca, state: &State, diff: &AssignmentDiff, message: &mut v1::Assignments) {
    let tasks = diff.update.iter().zip(&mut message.update);
    for (task, told) in tasks.filter(|(task, _)| task.state <= TaskState::Preparing) {
        let grant = Grant::Task(task.task);
        if task.spec.digest.is_some() {
            told.image_grant = grant.seal(ca);
        }
        if state.registry().repository_of(&task.spec.container.image).is_some() {
            told.auth = Some(grant.login(ca, state));
        }
    }
}

#[cfg(test)]
mod tests {
    use controller_core::Ids;

    use super::*;

    #[test]
    fn a_grant_opens_only_what_it_names_until_it_expires() {
        let state = State::new();
        assert!(Grant::repository("shop").opens(&state, "shop"));
        assert!(!Grant::repository("shop").opens(&state, "shop/db"));
        assert!(!Grant::Repository("shop".to_owned(), Timestamp(1)).opens(&state, "shop"));
        assert!(!Grant::image("shop").opens(&state, "shop"));
        assert_eq!(Grant::image("shop").shared_image(&state).as_deref(), Some("shop"));
        assert_eq!(Grant::Image("shop".to_owned(), Timestamp(1)).shared_image(&state), None);
    }

    #[test]
    fn the_grant_of_a_removed_task_or_node_opens_nothing() {
        let mut ids = Ids::new(1);
        for grant in [Grant::Task(ids.task()), Grant::Cache(ids.node())] {
            assert!(!grant.opens(&State::new(), "shop") && grant.shared_image(&State::new()).is_none());
        }
    }
}
