//! What a person should know about a container that was just made, and only its image or its host tells.

use super::Engine;
use crate::blocking::blocking;
use crate::container::user;

impl Engine {
    /// Sentences for whoever made the container; none for most.
    pub async fn advice(&self, container: &str) -> Vec<String> {
        let Ok(entry) = self.context.registry.resolve(container) else { return Vec::new() };
        let mut advice = Vec::from_iter(self.context.host.warning(&entry.live().record.config));
        let (is_plain_user, layers) = {
            let live = entry.live();
            let record = &live.record;
            let stays = record.config.isolation.confinement.no_new_privileges();
            (record.identity.uid != 0 && stays, record.layers.clone())
        };
        if !is_plain_user {
            return advice;
        }
        let layers = self.context.snapshots.lower_dirs(&layers);
        if let Ok(true) = blocking(move || Ok(user::has_sudo(&layers))).await {
            advice.push(
                "sudo will not work for this container's user; add --security-opt no-new-privileges=false if that is needed"
                    .to_owned(),
            );
        }
        advice
    }
}
