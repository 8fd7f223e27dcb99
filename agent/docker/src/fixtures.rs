//! Values that the tests of several modules need.

use agent_engine::{Container, ContainerConfig, ContainerState};
use axum::extract::Query;

use crate::query::Params;

/// The parameters of a query string, which may leave JSON unescaped but for `&`.
pub(crate) fn params(query: &str) -> Params {
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    Query(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

/// A running container named `web`.
pub(crate) fn container(config: ContainerConfig) -> Container {
    Container {
        id: "c0".repeat(32),
        name: "web".to_owned(),
        was_signalled: false,
        config,
        image_digest: format!("sha256:{}", "ab".repeat(32)),
        command: Vec::new(),
        env: Vec::new(),
        working_dir: String::new(),
        hostname: String::new(),
        state: ContainerState::Running,
        pid: None,
        exit: None,
        restart_count: 0,
        restart_at_ms: None,
        error: None,
        failed_start_code: None,
        taken_down: false,
        address: None,
        endpoints: Vec::new(),
        created_at_ms: 0,
        started_at_ms: None,
        health: None,
    }
}
