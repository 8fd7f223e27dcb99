//! Variants of an image for other platforms than the host's. A record describes one variant only, so the others are
//! looked up in the index and unpacked when somebody asks for them.

use std::sync::Arc;

use super::{Hold, Image, Images, Platform, PullError, variant};
use agent_base::caller::Caller;

impl Images {
    /// The variant of `image` for a platform, unpacked and kept by `hold`; `None` when it has not been pulled.
    pub async fn variant_for(
        &self,
        image: Image,
        platform: &Platform,
        hold: &Hold,
    ) -> Result<Option<Image>, PullError> {
        let inner = Arc::clone(&self.inner);
        let platform = platform.clone();
        let hold = hold.clone();
        let (caller, _waiting) = Caller::new();
        tokio::task::spawn_blocking(move || {
            let variants = variant::all(inner.content.as_ref(), &image.id)?;
            let Some(chosen) = variant::choose(&variants, &platform) else { return Ok(None) };
            let Some(run) = &chosen.run else { return Ok(None) };
            let layers = run.layers.iter().flat_map(|layer| [&layer.diff_id, &layer.blob.digest]);
            layers.chain([&chosen.link.digest, &run.config_digest]).for_each(|digest| hold.digest(digest));
            run.unpack(&inner, &caller, &|_| {})?;
            Ok(Some(Image {
                manifest_digest: chosen.link.digest.clone(),
                config_digest: run.config_digest.clone(),
                config: run.config.clone(),
                layers: run.diff_ids(),
                size: chosen.bytes,
                created_at_ms: run.config.created_at_ms(),
                unpacked: true,
                ..image
            }))
        })
        .await?
    }
}
