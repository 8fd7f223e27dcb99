//! A controller of the cluster. The State says who belongs to it; the leader brings Raft's group to that, one change at a
//! time.

use serde::{Deserialize, Serialize};

use crate::{generation::Release, ids::NodeId, time::Timestamp};

/// What a controller is to be in Raft's group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Standing {
    /// It votes, once it has caught up.
    #[default]
    Voter,
    /// It has the whole State and no vote.
    Learner,
}

/// One controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Controller {
    /// Its id in Raft's group, from 1. Never given to another one.
    pub number: u64,
    /// As people call it; not unique.
    pub name: String,
    /// host:port at which others reach it.
    pub address: String,
    /// What it is to be.
    pub standing: Standing,
    /// When it was let in.
    pub joined_at: Timestamp,
    /// The root whose key it keeps, by the hex SHA-256 of its certificate; empty before it said so.
    #[serde(default)]
    pub root: String,
    /// What it runs.
    #[serde(default)]
    pub release: Release,
    /// The promoted node whose agent runs it; `None` for one that is a service of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
}
