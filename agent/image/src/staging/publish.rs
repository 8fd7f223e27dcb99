//! Pushes a named image, after compressing the layers that were built here.

use agent_base::caller::Caller;

use crate::push::{PushOptions, PushProgress, Pushed, upload};
use crate::store::ImageRecord;
use crate::{Images, PullError, Reference, Staging};

pub(crate) async fn push(
    images: &Images,
    name: &Reference,
    options: &PushOptions,
    listener: &(dyn Fn(PushProgress) + Send + Sync),
) -> Result<Pushed, PullError> {
    let store = &images.inner.store;
    let (caller, _waiting) = Caller::new();
    let record = store.record(name).await?;
    let record = record.ok_or_else(|| PullError::Absent { image: name.to_string() })?;
    let staging = Staging { images: images.clone(), hold: images.hold(), caller };
    let root = staging.compress_image(record.id()).await?;
    let pushed =
        upload(&images.inner, name, root.clone(), record.manifest.clone(), options, listener).await?;
    if root != *record.id() {
        let _writing = store.exclusively().await;
        if let Some(now) = store.record(name).await?.filter(|now| now.id() == record.id()) {
            store.put_locked(ImageRecord { pushed: Some(root), ..now }, true).await?;
        }
    }
    Ok(pushed)
}
