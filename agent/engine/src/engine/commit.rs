//! What a container changed, as a list and as an image.

use std::io::Write;
use std::sync::Arc;

use agent_base::caller::Caller;
use agent_base::space::Work;

use super::Engine;
use crate::EngineError;
use crate::blocking::blocking;
use crate::container::commit::{Instruction, configure};
use crate::container::life::Event;
use crate::container::record::Entry;
use crate::content::Digest;
use crate::files::changes::{self, Layers};
use crate::files::{Change, FilesError, Rewrite, layer};
use crate::image::{NewImage, Platform, PullError, Reference};
use crate::state::ContainerState;

/// How an image is made of a container.
#[derive(Debug, Clone)]
pub struct CommitOptions {
    /// The name it gets, if any.
    pub image: Option<Reference>,
    /// Who made it; may be empty.
    pub author: String,
    /// What for; may be empty.
    pub comment: String,
    /// Instructions of a Dockerfile that change its configuration: CMD, ENTRYPOINT, ENV, EXPOSE, LABEL, ONBUILD,
    /// USER, VOLUME and WORKDIR.
    pub changes: Vec<String>,
    /// Hold the container still while it is copied.
    pub pause: bool,
}

/// A name for people, of an image that may have none.
fn name_of(image: Option<&Reference>) -> String {
    image.map_or_else(|| "<none>".to_owned(), ToString::to_string)
}

impl Engine {
    /// What is not as in the image, in the order of the paths. What lies in volumes is not part of it.
    pub async fn changes(&self, container: &str) -> Result<Vec<Change>, EngineError> {
        let entry = self.context.registry.resolve(container)?;
        let (mounts, _) = self.layers_of(&entry).await?;
        blocking(move || Ok(changes::list(&mounts.upper, &Layers::open(&mounts.lower)?)?)).await
    }

    /// Makes an image of a container's image and its changes; answers its id.
    ///
    /// # Errors
    /// When an instruction makes no sense, or the changes cannot be read or kept; then no image is made.
    pub async fn commit(&self, container: &str, options: CommitOptions) -> Result<Digest, EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        let id = entry.id.clone();
        let comment = options.comment.clone();
        let name = name_of(options.image.as_ref());

        let commit = super::while_wanted(|caller| async move {
            let made = engine.commit_entry(&entry, options, caller).await;
            if made.is_err() {
                engine.context.collect_quietly().await;
            }
            made
        });
        let work = Work::new("the commit", &self.context.config.data_dir);
        let image = self.space().run(work, Box::pin(commit)).await.map_err(PullError::NoRoom)??;

        let made = [("comment", comment), ("imageID", image.to_string()), ("imageRef", name)];
        // It may have been removed meanwhile; the image is there all the same.
        let _ = self.used(&id, "commit", made.into());
        Ok(image)
    }
}

impl Engine {
    /// Where a container's layers are, and which ids are its own.
    pub(super) async fn layers_of(
        &self,
        entry: &Entry,
    ) -> Result<(crate::snapshot::Mounts, crate::snapshot::IdRange), EngineError> {
        let record = entry.live().record.clone();
        if entry.live().record.life.removed {
            return Err(EngineError::NoSuchContainer(record.short_id()));
        }
        let ids = record.ids();
        Ok((self.context.snapshots.prepare(&record.id, &record.layers, ids).await?, ids))
    }

    async fn commit_entry(
        &self,
        entry: &Arc<Entry>,
        options: CommitOptions,
        caller: Caller,
    ) -> Result<Digest, EngineError> {
        let instructions: Vec<Instruction> = options
            .changes
            .iter()
            .map(|text| text.parse().map_err(String::from))
            .collect::<Result<_, String>>()
            .map_err(|rule| EngineError::invalid("change", rule))?;
        let (mounts, ids) = self.layers_of(entry).await?;
        let record = entry.live().record.clone();
        let base =
            record.image_digest.parse().map_err(|_| EngineError::NoSuchImage(record.config.image.clone()))?;
        let new = NewImage {
            name: options.image.clone(),
            base: Some(base),
            platform: Platform::host(),
            created: jiff::Timestamp::now(),
            author: options.author.clone(),
            comment: options.comment.clone(),
            created_by: record.command.join(" "),
        };
        let edit = move |config: &mut serde_json::Map<String, serde_json::Value>| {
            configure(config, &record, &instructions);
        };
        let image = name_of(options.image.as_ref());
        let write = move |sink: &mut dyn Write| {
            let refuse = |reason: String| PullError::Import { image: image.clone(), reason };
            let layers =
                Layers::open(&mounts.lower).map_err(|fault: FilesError| refuse(fault.to_string()))?;
            layer::write(&mounts.upper, &layers, ids, Rewrite::default(), sink)
                .map_err(|fault| refuse(fault.to_string()))?;
            Ok(())
        };
        let paused = options.pause && entry.state() == ContainerState::Running;
        if paused {
            self.duties.lifecycle.handle_locked(entry, Event::Pause).await?;
        }
        let made = self.context.images.commit(new, edit, write, caller).await;
        if paused && let Err(error) = self.duties.lifecycle.handle_locked(entry, Event::Unpause).await {
            // It was unpaused or ended by somebody else meanwhile.
            tracing::debug!(container = entry.id, %error, "cannot unpause a container after a commit");
        }
        Ok(made?)
    }
}
