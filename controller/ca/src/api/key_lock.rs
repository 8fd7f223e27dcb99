//! The KeyLock service: whether controllers keep the cluster's keys locked on their disks, and with what.

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use proto::v1::key_lock_server::KeyLock;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::{Context, UnlockKey};

impl Context {
    /// The key in use; empty when the keys are not locked.
    fn current(&self) -> String {
        let state = self.store.state();
        let key = state.cluster().and_then(|cluster| self.ca.unlock_key(cluster));
        key.map(|key| key.to_text()).unwrap_or_default()
    }
}

#[tonic::async_trait]
impl KeyLock for Context {
    async fn lock_keys(&self, request: Request<v1::LockKeysRequest>) -> Reply<v1::LockKeysResponse> {
        let caller = Caller::of(request.extensions())?;
        let v1::LockKeysRequest { locked, another_key } = request.into_inner();
        let unlock_key = self.current();
        if locked != unlock_key.is_empty() && !another_key {
            return Ok(Response::new(v1::LockKeysResponse { unlock_key }));
        }
        let key = locked.then(UnlockKey::make).transpose().map_err(ApiError::from)?;
        let command = self.ca.lock_keys(key.as_ref()).map_err(ApiError::from)?;
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        let unlock_key = key.map(|key| key.to_text()).unwrap_or_default();
        Ok(Response::new(v1::LockKeysResponse { unlock_key }))
    }

    async fn show_unlock_key(
        &self,
        _: Request<v1::ShowUnlockKeyRequest>,
    ) -> Reply<v1::ShowUnlockKeyResponse> {
        Ok(Response::new(v1::ShowUnlockKeyResponse { unlock_key: self.current() }))
    }
}
