//! The one object that says which cluster this is.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::ClusterId;
use crate::object::{Sealed, Swarm};
use crate::time::Timestamp;

/// How long a node counts as up after its last heartbeat.
pub const LEASE: Duration = Duration::from_secs(6);

/// How long a node may be away, unless the operators say otherwise.
pub const ABSENCE: Duration = Duration::from_secs(90 * 24 * 3600);

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
fn is_default(hours: &u32) -> bool {
    *hours == 0
}

/// Made once, by the first controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Names the cluster in every certificate.
    pub id: ClusterId,
    /// The root certificate, DER. Public.
    pub root_der: Vec<u8>,
    /// When it was made.
    pub created_at: Timestamp,
    /// Whether its ingress network was ever removed. Controllers do not create another one then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ingress_removed: bool,
    /// Seconds without a sign of life after which the tasks of a node are replaced; 0 means 6.
    #[serde(default)]
    pub lost_after_seconds: u32,
    /// Hours after the end of its certificate in which a node can still renew it; 0 means 90 days.
    #[serde(default, skip_serializing_if = "is_default")]
    pub absence_hours: u32,
    /// The root's private key, encrypted; `None` for the first root, whose key the controllers have from the beginning.
    #[serde(default)]
    pub root_key: Option<Sealed>,
    /// The roots before it, the oldest first, while certificates of theirs may be about.
    #[serde(default)]
    pub former: Vec<FormerRoot>,
    /// The addresses that one router holds at a time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub floating_addresses: Vec<core::net::IpAddr>,
    /// What locks the cluster's keys on the controllers' disks, encrypted; `None` while they are not locked.
    #[serde(default)]
    pub unlock_key: Option<Sealed>,
    /// How often that has changed.
    #[serde(default)]
    pub lock_changes: u64,
    /// Tasks of stacks get the strict defaults of other containers, instead of Compose's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict_defaults: bool,
    /// What `docker swarm` has set.
    #[serde(default, skip_serializing_if = "Swarm::is_unset")]
    pub swarm: Swarm,
    /// How traffic between its nodes is encrypted.
    #[serde(default, skip_serializing_if = "super::underlay::Settings::is_default")]
    pub underlay: super::underlay::Settings,
}

impl Cluster {
    /// How long a node counts as up after its last sign of life.
    #[must_use]
    pub fn lease(&self) -> Duration {
        match self.lost_after_seconds {
            0 => LEASE,
            seconds => Duration::from_secs(seconds.into()),
        }
    }

    /// For how long after the end of its certificate a node that was away can renew it.
    #[must_use]
    pub fn absence(&self) -> Duration {
        match self.absence_hours {
            0 => ABSENCE,
            hours => Duration::from_secs(u64::from(hours) * 3600),
        }
    }

    /// If this is the hash of a join token that does not expire: whether that admits managers.
    #[must_use]
    pub fn swarm_token_promotes(&self, hash: &str) -> Option<bool> {
        let tokens = [(&self.swarm.worker_token, false), (&self.swarm.manager_token, true)];
        tokens.into_iter().find_map(|(token, promotes)| (token.as_ref()?.hash == hash).then_some(promotes))
    }

    /// Whether the root before this one still counts.
    #[must_use]
    pub fn root_is_changing(&self) -> bool {
        self.former.iter().any(|root| root.retired_at.is_none())
    }
}

/// A root that was replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerRoot {
    /// Its certificate, DER.
    pub root_der: Vec<u8>,
    /// A certificate of the next root's key, signed by this one, for those who know only this one.
    pub link_der: Vec<u8>,
    /// When the next one took its place.
    pub replaced_at: Timestamp,
    /// Since when its certificates count no more.
    pub retired_at: Option<Timestamp>,
}
