//! Other places that hold blobs: a repository of a registry, or an OCI layout on the client's machine.

use agent_engine::content::Digest;
use agent_engine::image::{Draft, DraftLayer, Platform, Reference};
use buildkit::content::content_client::ContentClient;
use buildkit::content::{InfoRequest, ReadRequest, WriteAction, WriteRequest};
use buildkit::header::STORE;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde::Deserialize;
use serde_json::{Map, Value};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use crate::error::{Error, Result};
use crate::session::request;
use crate::solve::Build;

/// Bytes of a manifest or a configuration.
const MAX_DOCUMENT: u64 = 4 << 20;
/// Indexes within indexes.
const MAX_NESTING: usize = 4;

#[derive(Debug, Clone)]
pub(crate) enum Store {
    Registry(Reference),
    /// By the id that the client knows it by.
    Client(String),
}

/// A descriptor, as far as it is needed here.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Blob {
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    platform: Option<Platform>,
}

/// A manifest or an index.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Document {
    manifests: Vec<Blob>,
    config: Option<Blob>,
    layers: Vec<Value>,
}

impl Blob {
    pub(crate) fn of(descriptor: &Value) -> Result<Self> {
        Ok(Self::deserialize(descriptor)?)
    }
}

fn client(build: &Build) -> Result<ContentClient<Channel>> {
    Ok(ContentClient::new(build.session()?.channel.clone()))
}

impl Store {
    /// The configuration and the list of layers for a platform. A registry needs no `digest`: it has a tag.
    pub(crate) async fn image(
        &self,
        build: &Build,
        digest: Option<&Digest>,
        platform: &Platform,
    ) -> Result<Draft> {
        let mut digest = digest.cloned();
        for _ in 0..MAX_NESTING {
            let document: Document = serde_json::from_slice(&self.manifest(build, digest).await?)?;
            let Some(config) = document.config else {
                let fits = |one: &Blob| one.platform.as_ref().is_none_or(|offered| platform.admits(offered));
                let chosen = document.manifests.into_iter().find(fits);
                digest = Some(
                    chosen
                        .ok_or_else(|| Error::failed(format!("there is no manifest for {platform}")))?
                        .digest,
                );
                continue;
            };
            let mut config: Map<String, Value> = serde_json::from_slice(&self.read(build, &config).await?)?;
            let diff_ids =
                Vec::<Digest>::deserialize(&config.remove("rootfs").unwrap_or_default()["diff_ids"])
                    .unwrap_or_default();
            if diff_ids.len() != document.layers.len() {
                return Err(Error::failed("it is neither an image nor a cache that Roadstead wrote"));
            }
            let layers = diff_ids
                .into_iter()
                .zip(document.layers)
                .map(|(diff_id, descriptor)| DraftLayer { diff_id, descriptor });
            return Ok(Draft { config, layers: layers.collect() });
        }
        Err(Error::failed(format!("its indexes are nested more than {MAX_NESTING} deep")))
    }

    async fn manifest(&self, build: &Build, digest: Option<Digest>) -> Result<Vec<u8>> {
        match (self, digest) {
            (Self::Registry(name), digest) => {
                let name = digest.map_or_else(|| name.clone(), |digest| name.pinned(&digest));
                Ok(build.staging().fetch_manifest(&name, build.login(&name).await.as_ref()).await?)
            }
            (Self::Client(id), Some(digest)) => {
                let info = client(build)?
                    .info(request(InfoRequest { digest: digest.to_string() }, STORE, id))
                    .await?;
                self.read(
                    build,
                    &Blob { digest, size: info.into_inner().info.unwrap_or_default().size, platform: None },
                )
                .await
            }
            (Self::Client(_), None) => Err(Error::failed("the directory has no index.json with this tag")),
        }
    }

    async fn read(&self, build: &Build, blob: &Blob) -> Result<Vec<u8>> {
        if blob.size > MAX_DOCUMENT {
            return Err(Error::failed(format!("{} is larger than {MAX_DOCUMENT} bytes", blob.digest)));
        }
        self.fetch(build, blob).boxed().await?;
        Ok(build.staging().document(&blob.digest)?)
    }

    /// Downloads and unpacks a layer, unless it is here.
    pub(crate) async fn fetch_layer(&self, build: &Build, layer: &DraftLayer) -> Result<()> {
        if !build.staging().has_layer(layer)? {
            self.fetch(build, &Blob::of(&layer.descriptor)?).boxed().await?;
            build.staging().unpack(layer).await?;
        }
        Ok(())
    }

    async fn fetch(&self, build: &Build, Blob { digest, size, .. }: &Blob) -> Result<()> {
        let id = match self {
            _ if build.staging().has(digest)? => return Ok(()),
            Self::Registry(name) => {
                return Ok(build
                    .staging()
                    .fetch(name, build.login(name).await.as_ref(), digest, *size)
                    .await?);
            }
            Self::Client(id) => id,
        };
        let wanted = ReadRequest { digest: digest.to_string(), ..ReadRequest::default() };
        let mut replies = client(build)?.read(request(wanted, STORE, id)).await?.into_inner();
        let (sender, chunks) = mpsc::channel(8);
        let relay = async move {
            while let Some(reply) = replies.message().await?
                && sender.send(reply.data.into()).await.is_ok()
            {}
            Ok::<_, Error>(())
        };
        let (relayed, stored) = tokio::join!(relay, build.staging().receive(digest, *size, chunks));
        relayed?;
        Ok(stored?)
    }

    /// Uploads a manifest or an index that was written here, after all that it refers to.
    pub(crate) fn upload<'a>(&'a self, build: &'a Build, root: &'a Blob) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let id = match self {
                Self::Registry(name) => {
                    return Ok(build.staging().push(&root.digest, name, build.login(name).await).await?);
                }
                Self::Client(id) => id,
            };
            let document: Document = serde_json::from_slice(&build.staging().document(&root.digest)?)?;
            for child in &document.manifests {
                self.upload(build, child).await?;
            }
            let layers = document.layers.iter().map(Blob::of).collect::<Result<Vec<_>>>()?;
            for blob in layers.iter().chain(&document.config).chain([root]) {
                write(build, id, blob).await?;
            }
            Ok(())
        })
    }
}

async fn write(build: &Build, store: &str, blob: &Blob) -> Result<()> {
    let mut client = client(build)?;
    let digest = blob.digest.to_string();
    if client.info(request(InfoRequest { digest: digest.clone() }, STORE, store)).await.is_ok() {
        return Ok(());
    }
    let mut chunks = build.staging().chunks(&blob.digest)?;
    let (messages, stream) = mpsc::channel(4);
    let r#ref = format!("{}-{digest}", build.request.r#ref);
    let mut next = WriteRequest {
        action: WriteAction::Write.into(),
        r#ref,
        total: blob.size,
        expected: digest,
        ..WriteRequest::default()
    };
    // The client refuses to commit a blob that is not whole.
    let feed = async move {
        while let Some(Some(chunk)) = chunks.recv().await {
            messages.send(WriteRequest { data: chunk.to_vec(), ..next.clone() }).await.ok()?;
            next.offset += chunk.len() as u64;
        }
        messages.send(WriteRequest { action: WriteAction::Commit.into(), ..next }).await.ok()
    };
    let _feeding = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(feed));
    let call = async {
        let mut replies =
            client.write(request(ReceiverStream::new(stream), STORE, store)).await?.into_inner();
        while replies.message().await?.is_some() {}
        Ok::<_, tonic::Status>(())
    };
    match call.await {
        Err(status) if status.code() != tonic::Code::AlreadyExists => Err(status.into()),
        _ => Ok(()),
    }
}
