//! What becomes of an image that was built: names, a registry, or files that are sent to the client.

use std::collections::HashMap;
use std::sync::Arc;

use agent_build::Client as _;
use agent_engine::content::Digest;
use agent_engine::files::archive;
use agent_engine::image::{PushOptions, Reference};
use bollard_buildkit_proto::moby::buildkit::v1::Exporter;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream;
use tonic::Status;
use tonic::transport::Channel;

use super::BuildKit;
use super::job::{Job, Step};
use super::send;
use super::session::Asked;

/// What a step says of its failure, the client hears too.
fn said(step: &mut Step, error: &(impl ToString + ?Sized)) -> Status {
    let error = error.to_string();
    step.fail(&error);
    Status::unknown(error)
}

fn names(exporter: &Exporter) -> Vec<&str> {
    let names = exporter.attrs.get("name").map(String::as_str).unwrap_or_default();
    names.split(',').filter(|name| !name.is_empty()).collect()
}

impl BuildKit {
    /// Brings an image to where the client wants it.
    pub(super) async fn export(
        &self,
        job: &Arc<Job>,
        image: &Digest,
    ) -> Result<HashMap<String, String>, Status> {
        let mut answers = HashMap::from([("containerimage.digest".to_owned(), image.to_string())]);
        let mut stays = false;
        for (number, exporter) in job.exporters.iter().enumerate() {
            match exporter.r#type.as_str() {
                "moby" | "image" => {
                    self.name(job, image, exporter).await?;
                    stays = true;
                }
                kind => self.send(job, image, (number, kind), exporter).await?,
            }
            let names = names(exporter);
            if !names.is_empty() {
                answers.insert("image.name".to_owned(), names.join(","));
            }
        }
        // What was built to be sent somewhere stays in the cache alone.
        let found = self.engine.images().find(&image.to_string()).await;
        if !stays && found.is_ok_and(|found| found.names().is_empty()) {
            let removed = self.engine.remove_image(&image.to_string(), false).await;
            removed.map_err(|error| Status::internal(error.to_string()))?;
        }
        Ok(answers)
    }

    async fn name(&self, job: &Arc<Job>, image: &Digest, exporter: &Exporter) -> Result<(), Status> {
        let mut step = job.step("exporting to image");
        for name in names(exporter) {
            let reference: Reference =
                name.parse().map_err(|error| said(&mut step, &format!("{name}: {error}")))?;
            let tagged = self.engine.images().tag(&image.to_string(), &reference).await;
            tagged.map_err(|error| said(&mut step, &error))?;
            if exporter.attrs.get("push").is_some_and(|value| value == "true") {
                let _pushing = job.step(&format!("pushing {name}"));
                let login = match self.sessions.find(&job.session).await {
                    Some(session) => Asked(session.channel).login(reference.domain().to_owned()).await,
                    None => None,
                };
                let options = PushOptions { login, ..PushOptions::default() };
                let pushed = self.engine.images().push(&reference, &options, |_| {}).await;
                pushed.map_err(|error| said(&mut step, &error))?;
            }
        }
        Ok(())
    }

    async fn send(
        &self,
        job: &Arc<Job>,
        image: &Digest,
        (number, kind): (usize, &str),
        exporter: &Exporter,
    ) -> Result<(), Status> {
        let mut step = job.step(match kind {
            "local" => "exporting to client directory",
            "tar" => "exporting to client tarball",
            "docker" => "exporting to docker image format",
            "oci" => "exporting to oci image format",
            other => {
                let there = "image, local, tar, oci and docker";
                return Err(Status::unimplemented(format!("--output type={other}: there are {there}")));
            }
        });
        let session = self.sessions.find(&job.session).await;
        let session: Channel = session.ok_or_else(|| said(&mut step, "the client has gone"))?.channel;
        let sent = match kind {
            "local" | "tar" => {
                let found = self.engine.images().get_found(&image.to_string()).await;
                let layers = found.map_err(|error| said(&mut step, &error))?.map(|image| image.layers);
                let tree = self.engine.building().tree(&layers.unwrap_or_default()).await;
                match tree.map_err(|error| said(&mut step, &error))? {
                    // An image without any layers.
                    None if kind == "local" => Ok(()),
                    None => {
                        send::archive(session, number, stream::iter([Ok(Bytes::from(vec![0; 1024]))])).await
                    }
                    Some(tree) if kind == "local" => send::directory(session, number, tree).await,
                    Some(tree) => {
                        let pieces = archive(tree, Vec::new(), Vec::new(), |_| true);
                        let pieces = tokio_stream::wrappers::ReceiverStream::new(pieces);
                        let pieces =
                            pieces.map(|piece| piece.ok_or_else(|| "a file cannot be read".to_owned()));
                        send::archive(session, number, pieces).await
                    }
                }
            }
            _ => {
                let images = self.engine.images();
                let mut wanted = Vec::new();
                for name in names(exporter) {
                    let reference: Reference =
                        name.parse().map_err(|error| said(&mut step, &format!("{name}: {error}")))?;
                    images
                        .tag(&image.to_string(), &reference)
                        .await
                        .map_err(|error| said(&mut step, &error))?;
                    wanted.push(name.to_owned());
                }
                if wanted.is_empty() {
                    wanted.push(image.to_string());
                }
                let pieces = images.save(&wanted, None).await.map_err(|error| said(&mut step, &error))?;
                let pieces = tokio_stream::wrappers::ReceiverStream::new(pieces);
                send::archive(session, number, pieces.map(|piece| piece.map_err(|error| error.to_string())))
                    .await
            }
        };
        sent.map_err(|status| said(&mut step, status.message()))
    }
}
