//! Images as sources: of this host, of a registry, or of an OCI layout that the client has.

use agent_engine::content::Digest;
use agent_engine::image::{Draft, LayerStep, Platform, PullOptions, PullProgress, Reference};
use buildkit::gateway::ResolveSourceImageResponse;
use buildkit::pb::SourceOp;
use futures::future::try_join_all;

use crate::error::{Failure, Result};
use crate::options::{Options, parse};
use crate::plan::Config;
use crate::progress::Vertex;
use crate::snapshot::Layer;
use crate::solve::Build;
use crate::store::Store;

/// An image whose layers are on this host.
#[derive(Debug)]
pub(crate) struct Resolved {
    /// The source with the digest in its name: it means this image for the rest of the build.
    pub(crate) pinned: SourceOp,
    pub(crate) digest: Digest,
    pub(crate) config: Config,
    pub(crate) layers: Vec<Layer>,
}

impl Resolved {
    pub(crate) fn metadata(&self) -> Result<ResolveSourceImageResponse> {
        let digest = self.digest.to_string();
        let config = serde_json::to_vec(&self.config.0)?;
        Ok(ResolveSourceImageResponse { digest, config, attestation_chain: None })
    }
}

/// Makes sure that an image is on this host. A local image wins over the registry unless the build has `--pull`.
pub(super) async fn load(
    build: &Build,
    source: &SourceOp,
    platform: &Platform,
    vertex: &Vertex,
) -> Result<Resolved> {
    let (scheme, name) = source.identifier.split_once("://").unwrap_or_default();
    let options = Options::new(&source.attrs);
    let (repository, pin) = name.split_once('@').unwrap_or((name, ""));
    let (digest, draft) = match scheme {
        "oci-layout" => {
            let store = Store::Client(format!("oci:{}", options.get("oci.store").unwrap_or_default()));
            let digest = parse("digest", pin)?;
            let draft = store.image(build.access(), Some(&digest), platform).await?;
            try_join_all(draft.layers.iter().map(|layer| store.fetch_layer(build.access(), layer))).await?;
            (digest, draft)
        }
        _ => {
            let wants_newest = pin.is_empty() && options.get("image.resolvemode") == Some("pull");
            let is_withheld = build.operator.as_ref().is_some_and(|operator| !operator.may_use_local(name));
            let here = if wants_newest || is_withheld {
                None
            } else {
                find(build, if pin.is_empty() { name } else { pin }, platform).await?
            };
            match here {
                Some(found) => found,
                None => pull(build, &parse("image name", name)?, platform, vertex).await?,
            }
        }
    };
    if let Ok(name) = repository.parse::<Reference>() {
        let platform = platform.to_string().replace('/', "%2F");
        let uri = format!(
            "pkg:docker/{}@{}?platform={platform}",
            name.familiar_repository(),
            name.tag().unwrap_or("latest")
        );
        build.materials.lock().insert(uri, digest.to_string());
    }
    Ok(Resolved {
        pinned: SourceOp {
            identifier: format!("{scheme}://{repository}@{digest}"),
            attrs: source.attrs.clone(),
        },
        digest,
        config: Config(serde_json::from_value(draft.document())?),
        layers: draft.layers.into_iter().map(|layer| Layer::new(layer, 0)).collect(),
    })
}

/// An image of this host.
pub(crate) async fn find(build: &Build, name: &str, platform: &Platform) -> Result<Option<(Digest, Draft)>> {
    let Some(image) = build.engine().images().get_found(name).await? else { return Ok(None) };
    build.engine().images().admit(name, false).await?.check(&image)?;
    let Some(image) = build.building.variant(image, platform).await? else { return Ok(None) };
    Ok(Some((image.id.clone(), build.building.base(&image).await?)))
}

async fn pull(
    build: &Build,
    name: &Reference,
    platform: &Platform,
    vertex: &Vertex,
) -> Result<(Digest, Draft)> {
    vertex.say(&format!("pulling {name}"));
    let report = |event| {
        if let PullProgress::Layer { digest, step: LayerStep::Done } = event {
            vertex.done(digest.to_string(), 0);
        }
    };
    let options = PullOptions {
        login: build.client.login(name).await,
        platform: Some(platform.clone()),
        ..PullOptions::default()
    };
    let image = build.engine().images().pull(name, &options, report).await?;
    find(build, &image.id.to_string(), platform)
        .await?
        .ok_or_else(|| Failure::NoVariant { image: name.to_string(), platform: platform.clone() }.into())
}
