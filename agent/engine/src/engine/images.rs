//! Images by the engine's handle: the verbs that must know what containers use.

use std::collections::BTreeSet;
use std::io::{BufRead, Write};

use agent_base::space::Work;
use bytes::Bytes;
use tokio::sync::mpsc;

use super::{Engine, to_its_end, while_wanted};
use crate::EngineError;
use crate::container::commit::{Instruction, change};
use crate::content::Digest;
use crate::image::{
    ImageFilter, Loaded, NewImage, Platform, PullError, PullProgress, Reclaimed, Reference, Removal,
};

/// How an image is made of a file system.
#[derive(Debug, Clone)]
pub struct ImportOptions {
    /// The name it gets, if any.
    pub image: Option<Reference>,
    /// What it is for; may be empty.
    pub message: String,
    /// Instructions of a Dockerfile that change its configuration, as of a commit.
    pub changes: Vec<String>,
    /// What it is made for.
    pub platform: Platform,
}

impl Engine {
    /// Takes a name of an image away, and the image with its last one; see [`Images::find`](crate::image::Images::find)
    /// for what can be said.
    pub async fn remove_image(&self, image: &str, force: bool) -> Result<Vec<Removal>, EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        let image = image.to_owned();
        to_its_end(async move {
            let users =
                |all: &BTreeSet<Digest>, names: &[Reference]| engine.context.registry.image_users(all, names);
            Ok(engine
                .context
                .images
                .remove(&image, force, &users, &|| engine.context.registry.images_in_use())
                .await?)
        })
        .await
    }

    /// Removes images that no container uses: those without a name, with `all` the others too. Then everything that
    /// no image and no container refers to.
    ///
    /// # Errors
    /// When the filter names an image that is not here, or the host refuses; what was removed before is gone.
    pub async fn prune_images(
        &self,
        all: bool,
        filter: ImageFilter,
    ) -> Result<(Vec<Removal>, Reclaimed), EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        to_its_end(async move {
            let users =
                |all: &BTreeSet<Digest>, names: &[Reference]| engine.context.registry.image_users(all, names);
            Ok(engine
                .context
                .images
                .prune(all, &filter, &users, &|| engine.context.registry.images_in_use())
                .await?)
        })
        .await
    }

    /// Loads images from an archive that arrives piece by piece, plain or compressed with gzip; `None` in it is an
    /// archive that broke off. With a platform only the variants for that are taken.
    ///
    /// # Errors
    /// When the archive makes no sense or a layer cannot be unpacked; nothing of it is kept then, nor when the caller goes.
    pub async fn load_images(
        &self,
        archive: mpsc::Receiver<Option<Bytes>>,
        platform: Option<Platform>,
        progress: impl Fn(PullProgress) + Send + Sync + 'static,
    ) -> Result<Vec<Loaded>, EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        let load = while_wanted(|caller| async move {
            let in_use = || engine.context.registry.images_in_use();
            Ok(engine.context.images.load(archive, platform, progress, &in_use, caller).await?)
        });

        let work = Work::new("the loading of images", &self.context.config.data_dir);
        self.space().run(work, load).await.map_err(PullError::NoRoom)?
    }

    /// Makes an image of an archive of a file system, plain or compressed with gzip, that arrives piece by piece;
    /// answers its id.
    ///
    /// # Errors
    /// When an instruction makes no sense or the archive cannot be unpacked; no image is made then.
    pub async fn import_image(
        &self,
        archive: mpsc::Receiver<Option<Bytes>>,
        options: ImportOptions,
    ) -> Result<Digest, EngineError> {
        self.context.registry.check_open()?;
        let instructions: Vec<Instruction> = options
            .changes
            .iter()
            .map(|text| text.parse().map_err(String::from))
            .collect::<Result<_, String>>()
            .map_err(|rule| EngineError::invalid("change", rule))?;
        let new = NewImage {
            name: options.image,
            base: None,
            platform: options.platform,
            created: jiff::Timestamp::now(),
            author: String::new(),
            comment: options.message,
            created_by: String::new(),
        };
        let name = new.name.as_ref().map_or_else(|| "the archive".to_owned(), ToString::to_string);
        let write = move |sink: &mut dyn Write| {
            let refuse = |reason: String| PullError::Import { image: name.clone(), reason };
            let mut source = crate::image::plain_archive(archive).map_err(|error| refuse(error.into()))?;
            copy(&mut source, sink).map_err(|fault| refuse(fault.to_string()))
        };
        let engine = self.clone();
        let edit =
            move |config: &mut serde_json::Map<String, serde_json::Value>| change(config, &instructions);
        let import = while_wanted(|caller| async move {
            let made = engine.context.images.commit(new, edit, write, caller).await;
            if made.is_err() {
                engine.context.collect_quietly().await;
            }
            Ok(made?)
        });

        let work = Work::new("the import of the image", &self.context.config.data_dir);
        self.space().run(work, import).await.map_err(PullError::NoRoom)?
    }
}

/// Hands on what can be read, without a copy between.
fn copy(source: &mut dyn BufRead, sink: &mut dyn Write) -> std::io::Result<()> {
    loop {
        let piece = source.fill_buf()?;
        if piece.is_empty() {
            return Ok(());
        }
        let length = piece.len();
        sink.write_all(piece)?;
        source.consume(length);
    }
}
