//! The Roots service: replacing the cluster's root certificate, and how far that is.

use std::sync::Arc;
use std::time::SystemTime;

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::Node;
use proto::v1::roots_server::Roots;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::{Context, fingerprint, rotation_loop};

#[tonic::async_trait]
impl Roots for Context {
    async fn replace_root(&self, request: Request<v1::ReplaceRootRequest>) -> Reply<v1::ReplaceRootResponse> {
        let caller = Caller::of(request.extensions())?;
        self.ca.follow(|| self.store.state()).map_err(ApiError::from)?;
        let command = self.ca.next_root(SystemTime::now(), clock()).map_err(ApiError::from)?;
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        let state = self.store.state();
        let sha256 = state.cluster().map(|cluster| fingerprint(&cluster.root_der)).unwrap_or_default();
        Ok(Response::new(v1::ReplaceRootResponse { sha256 }))
    }

    async fn get_root(&self, _: Request<v1::GetRootRequest>) -> Reply<v1::GetRootResponse> {
        let state = self.store.state();
        let cluster = state.cluster().ok_or_else(|| ApiError::not_found("cluster", ""))?;
        let sha256 = fingerprint(&cluster.root_der);
        let lacks = |node: &&Arc<Node>| !node.description.roots.contains(&sha256);
        let away = state.nodes().filter(|node| !node.is_ready()).filter(lacks);
        Ok(Response::new(v1::GetRootResponse {
            replacing: cluster.root_is_changing(),
            waits_for: rotation_loop::awaited(&state),
            left_behind: away.map(|node| node.name.clone()).collect(),
            sha256: sha256.clone(),
        }))
    }
}
