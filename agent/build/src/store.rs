//! Other places that hold blobs: a repository of a registry, or an OCI layout on the client's machine.

use agent_engine::content::Digest;
use agent_engine::image::{Draft, DraftLayer, Platform, Reference, Staging};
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

use crate::client::Client;
use crate::error::{Error, Failure, Result};
use crate::session::request;

/// Bytes of a manifest or a configuration.
const MAX_DOCUMENT: u64 = 4 << 20;
/// Indexes within indexes.
const MAX_NESTING: usize = 4;

/// The parts of a build that a store works with.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
    /// Where blobs are kept on this host.
    pub(crate) staging: &'a Staging,
    pub(crate) client: &'a Client,
    pub(crate) build_id: &'a str,
}

/// A remote content store.
#[derive(Debug, Clone)]
pub(crate) enum Store {
    Registry(Reference),
    /// An OCI layout on the client's machine, by the client's ID for it.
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

fn client(access: Access<'_>) -> Result<ContentClient<Channel>> {
    Ok(ContentClient::new(access.client.session()?.channel.clone()))
}

impl Store {
    /// The configuration and the list of layers for a platform. A registry needs no `digest`: it has a tag.
    pub(crate) async fn image(
        &self,
        access: Access<'_>,
        digest: Option<&Digest>,
        platform: &Platform,
    ) -> Result<Draft> {
        let mut digest = digest.cloned();
        for _ in 0..MAX_NESTING {
            let document: Document = serde_json::from_slice(&self.manifest(access, digest).await?)?;
            let Some(config) = document.config else {
                let fits = |one: &Blob| one.platform.as_ref().is_none_or(|offered| platform.admits(offered));
                let chosen = document.manifests.into_iter().find(fits);
                digest = Some(chosen.ok_or_else(|| Failure::NoManifest(platform.clone()))?.digest);
                continue;
            };
            let mut config: Map<String, Value> = serde_json::from_slice(&self.read(access, &config).await?)?;
            let diff_ids =
                Vec::<Digest>::deserialize(&config.remove("rootfs").unwrap_or_default()["diff_ids"])
                    .unwrap_or_default();
            if diff_ids.len() != document.layers.len() {
                return Err(Failure::ForeignManifest.into());
            }
            let layers = diff_ids
                .into_iter()
                .zip(document.layers)
                .map(|(diff_id, descriptor)| DraftLayer { diff_id, descriptor });
            return Ok(Draft { config, layers: layers.collect() });
        }
        Err(Failure::IndexTooDeep(MAX_NESTING).into())
    }

    async fn manifest(&self, access: Access<'_>, digest: Option<Digest>) -> Result<Vec<u8>> {
        match (self, digest) {
            (Self::Registry(name), digest) => {
                let name = digest.map_or_else(|| name.clone(), |digest| name.pinned(&digest));
                Ok(access.staging.fetch_manifest(&name, access.client.login(&name).await.as_ref()).await?)
            }
            (Self::Client(id), Some(digest)) => {
                let info = client(access)?
                    .info(request(InfoRequest { digest: digest.to_string() }, STORE, id))
                    .await?;
                self.read(
                    access,
                    &Blob { digest, size: info.into_inner().info.unwrap_or_default().size, platform: None },
                )
                .await
            }
            (Self::Client(_), None) => Err(Failure::TagNotInLayout.into()),
        }
    }

    async fn read(&self, access: Access<'_>, blob: &Blob) -> Result<Vec<u8>> {
        if blob.size > MAX_DOCUMENT {
            return Err(Failure::DocumentTooLarge { digest: blob.digest.clone(), limit: MAX_DOCUMENT }.into());
        }
        self.fetch(access, blob).boxed().await?;
        Ok(access.staging.document(&blob.digest)?)
    }

    /// Downloads and unpacks a layer, unless it is here.
    pub(crate) async fn fetch_layer(&self, access: Access<'_>, layer: &DraftLayer) -> Result<()> {
        if !access.staging.has_layer(layer)? {
            self.fetch(access, &Blob::of(&layer.descriptor)?).boxed().await?;
            access.staging.unpack(layer).await?;
        }
        Ok(())
    }

    async fn fetch(&self, access: Access<'_>, Blob { digest, size, .. }: &Blob) -> Result<()> {
        let id = match self {
            _ if access.staging.has(digest)? => return Ok(()),
            Self::Registry(name) => {
                return Ok(access
                    .staging
                    .fetch(name, access.client.login(name).await.as_ref(), digest, *size)
                    .await?);
            }
            Self::Client(id) => id,
        };
        let wanted = ReadRequest { digest: digest.to_string(), ..ReadRequest::default() };
        let mut replies = client(access)?.read(request(wanted, STORE, id)).await?.into_inner();
        let (sender, chunks) = mpsc::channel(8);
        let relay = async move {
            while let Some(reply) = replies.message().await?
                && sender.send(reply.data.into()).await.is_ok()
            {}
            Ok::<_, Error>(())
        };
        let (relayed, stored) = tokio::join!(relay, access.staging.receive(digest, *size, chunks));
        relayed?;
        Ok(stored?)
    }

    /// Uploads a manifest or an index that was written here, after all that it refers to.
    pub(crate) fn upload<'a>(&'a self, access: Access<'a>, root: &'a Blob) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let id = match self {
                Self::Registry(name) => {
                    return Ok(access
                        .staging
                        .push(&root.digest, name, access.client.login(name).await)
                        .await?);
                }
                Self::Client(id) => id,
            };
            let document: Document = serde_json::from_slice(&access.staging.document(&root.digest)?)?;
            for child in &document.manifests {
                self.upload(access, child).await?;
            }
            let layers = document.layers.iter().map(Blob::of).collect::<Result<Vec<_>>>()?;
            for blob in layers.iter().chain(&document.config).chain([root]) {
                write(access, id, blob).await?;
            }
            Ok(())
        })
    }
}

async fn write(access: Access<'_>, store: &str, blob: &Blob) -> Result<()> {
    let mut client = client(access)?;
    let digest = blob.digest.to_string();
    if client.info(request(InfoRequest { digest: digest.clone() }, STORE, store)).await.is_ok() {
        return Ok(());
    }
    let mut chunks = access.staging.chunks(&blob.digest)?;
    let (messages, stream) = mpsc::channel(4);
    let r#ref = format!("{}-{digest}", access.build_id);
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
