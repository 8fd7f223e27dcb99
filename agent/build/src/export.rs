//! What becomes of a build's result: an image here or in a registry, files or an archive for the client, a cache.

mod cache;
mod config;
mod image;
mod output;
pub(crate) mod provenance;
mod sbom;
mod sources;

use std::collections::HashMap;
use std::sync::Arc;

use agent_engine::files::archive;
use agent_engine::image::Reference;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use buildkit::gateway::{self, Ref, result};
use buildkit::pb::Definition;
use futures::future::try_join_all;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use serde_json::Value;
use tokio_stream::wrappers::ReceiverStream;

use self::image::Format;
use self::output::{Output, Target};
use self::provenance::Provenance;
use crate::error::{Error, Failure, Result};
use crate::frontend::{Bridge, CONFIG};
use crate::graph::{Llb, State};
use crate::options::{Options, parse};
use crate::plan::Config;
use crate::progress::Vertex;
use crate::snapshot::{Layer, Snapshot};
use crate::solve::Build;
use crate::store::{Blob, Store};

/// What clients write into `--metadata-file`.
pub(crate) type Response = HashMap<String, String>;

/// The result for one platform.
struct Variant {
    config: Config,
    definition: Definition,
    state: State,
    layers: Vec<Layer>,
    attestations: Vec<Attestation>,
    /// The configuration field with the cache records, for `--cache-to type=inline`.
    inline_cache: Option<(String, Value)>,
}

/// An SBOM or a provenance.
struct Attestation {
    /// Its name among exported files.
    file: String,
    /// An in-toto statement, without its subject.
    statement: Value,
    /// The provenance that buildx asks for by default. In a local image it would give every rebuild a new ID.
    only_if_pushed: bool,
}

/// The outputs of a build. They are checked before it begins.
pub(crate) struct Exports(Vec<Output>);

impl Exports {
    pub(crate) fn of(build: &Build) -> Result<Self> {
        cache::check(build)?;
        build.request.exporters.iter().map(Output::parse).collect::<Result<_>>().map(Self)
    }

    /// Solves a frontend's result and writes it to every output, then exports the caches.
    pub(crate) async fn run(
        &self,
        bridge: &Bridge,
        result: gateway::Result,
        started: jiff::Timestamp,
    ) -> Result<Response> {
        let build = &bridge.build;
        let metadata = &result.metadata;
        let passed_on =
            metadata.iter().filter(|(key, _)| key.starts_with("frontend.") || key.starts_with("result."));
        let mut response: Response =
            passed_on.map(|(key, value)| (key.clone(), String::from_utf8_lossy(value).into())).collect();
        let old = |id| Ref { id, def: None };
        let mut refs: Vec<(String, Ref)> = match result.result {
            None => Vec::new(),
            Some(result::Result::Ref(one)) => vec![(String::new(), one)],
            Some(result::Result::RefDeprecated(id)) => vec![(String::new(), old(id))],
            Some(result::Result::Refs(map)) => map.refs.into_iter().collect(),
            Some(result::Result::RefsDeprecated(map)) => {
                map.refs.into_iter().map(|(key, id)| (key, old(id))).collect()
            }
        };
        if refs.is_empty() || metadata.contains_key("result.json") {
            return Ok(response);
        }
        refs.sort_by(|one, other| one.0.cmp(&other.0));
        let is_map = !refs[0].0.is_empty();
        let mut variants = try_join_all(
            refs.into_iter().map(|(platform, one)| variant(bridge, metadata, platform, one, started).boxed()),
        )
        .await?;
        for variant in &mut variants {
            variant.inline_cache = cache::inline(build, variant);
        }
        for (number, output) in self.0.iter().enumerate() {
            let vertex = build.progress.task(output.title);
            let done = match output.target {
                Target::Directory | Target::Tar => {
                    output.files(build, number, &variants, is_map).boxed().await.map(|()| Response::new())
                }
                Target::Image | Target::ImageArchive => {
                    output.image(build, number, &variants, is_map, &vertex).boxed().await
                }
            };
            response.extend(vertex.end(done)?);
        }
        let sources = sources::digest(build, &variants).boxed().await?;
        response.extend(sources.map(|digest| (buildkit::SOURCES_DIGEST.to_owned(), digest)));
        response.extend(cache::export(build, &variants).boxed().await?);
        Ok(response)
    }
}

/// Solves the result for one platform and makes its attestations.
async fn variant(
    bridge: &Bridge,
    metadata: &HashMap<String, Vec<u8>>,
    platform: String,
    one: Ref,
    started: jiff::Timestamp,
) -> Result<Variant> {
    let build = &bridge.build;
    let state = bridge.state(&one.id)?;
    let config = metadata.get(&format!("{CONFIG}/{platform}")).or(metadata.get(CONFIG));
    let mut config = Config(serde_json::from_slice(config.map_or(b"{}", Vec::as_slice))?);
    if !config.platform().is_known() {
        config.set_platform(&platform.parse().unwrap_or_else(|_| agent_engine::image::Platform::host()));
    }
    let layers = build.layers(&state).await?;
    let mut variant = Variant {
        config,
        definition: one.def.unwrap_or_default(),
        state,
        layers,
        attestations: Vec::new(),
        inline_cache: None,
    };
    let asked = |kind: &str| {
        let options = build.options.0.get(&format!("attest:{kind}")).map(|text| Options::from_list(text));
        options.filter(|options| !options.is_on("disabled"))
    };
    if let Some(options) = asked("sbom") {
        variant.attestations = sbom::scan(build, &options, &variant.definition).await?;
    }
    if let Some(options) = asked("provenance") {
        let statement = Provenance::of(build, started).statement(&options, &variant.definition);
        variant.attestations.push(Attestation {
            file: "provenance.json".to_owned(),
            statement,
            only_if_pushed: options.is_on("inline-only"),
        });
    }
    Ok(variant)
}

impl Output {
    /// Writes the image, then stores, sends or pushes it. `number` tells the client which of its outputs this is.
    async fn image(
        &self,
        build: &Build,
        number: usize,
        variants: &[Variant],
        is_map: bool,
        vertex: &Vertex,
    ) -> Result<Response> {
        let options = &self.options;
        let names = &self.names;
        let staging = build.staging();
        let is_pushed = options.is_on("push");
        let format = Format {
            build,
            options,
            names,
            is_pushed,
            leaves_host: is_pushed || self.target == Target::ImageArchive,
        };
        let descriptor = format.write(variants, is_map).await?;
        let root = Blob::of(&descriptor)?;
        vertex.done(format!("writing image {}", root.digest), 0);
        let by_digest = options.is_on("push-by-digest");
        match self.target {
            Target::Image if by_digest || options.flag("store") == Some(false) => {}
            Target::Image => {
                staging.register(&root.digest, names).await?;
                names.iter().for_each(|name| vertex.done(format!("naming to {}", name.full()), 0));
            }
            _ if options.flag("tar") == Some(false) => {
                Store::Client("export".to_owned()).upload(build.access(), &root).await?;
            }
            _ => {
                let chunks = ReceiverStream::new(staging.save(&root.digest, names.clone()).await?);
                build.client.session()?.send_archive(number, chunks.err_into().boxed()).await?;
            }
        }
        for name in names.iter().filter(|_| is_pushed) {
            let name = if by_digest {
                parse("tag", &format!("{}@{}", name.repository(), root.digest))?
            } else {
                name.clone()
            };
            Store::Registry(name.clone())
                .upload(build.access(), &root)
                .await
                .map_err(|error| error.context(format!("failed to push {name}")))?;
            vertex.done(format!("pushing {name}"), 0);
        }
        let response = [
            ("containerimage.digest", root.digest.to_string()),
            ("containerimage.descriptor", BASE64_STANDARD.encode(descriptor.to_string())),
            ("image.name", names.iter().map(Reference::full).collect::<Vec<_>>().join(",")),
        ];
        Ok(response
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(key, value)| (key.to_owned(), value))
            .collect())
    }

    /// Sends the files of the result. Several platforms get a directory each.
    async fn files(
        &self,
        build: &Arc<Build>,
        number: usize,
        variants: &[Variant],
        is_map: bool,
    ) -> Result<()> {
        let mut trees = Vec::new();
        let is_split = self.options.flag("platform-split").unwrap_or(is_map);
        for variant in variants {
            let directory = if is_split {
                variant.config.platform().to_string().replace('/', "_")
            } else {
                String::new()
            };
            trees.push((directory.clone(), build.tree(&Snapshot::Layers(variant.layers.clone())).await?));
            for one in variant.attestations.iter().filter(|one| !one.only_if_pushed) {
                let mut llb = Llb::default();
                let edge = llb.inline_file(&one.file, one.statement.to_string(), 0o644);
                trees.push((directory.clone(), build.open(&llb.finish(edge)).await?));
            }
        }
        let tree = match trees.as_slice() {
            [(_, only)] if !is_split => only.clone(),
            _ => build.mount(&[build.pack(trees).await?.diff_id]).await?,
        };
        if self.target == Target::Directory {
            return build.client.session()?.send_directory(number, tree).await;
        }
        let chunks = ReceiverStream::new(archive(tree, Vec::new(), Vec::new(), |_| true));
        let chunks = chunks.map(|chunk| chunk.ok_or_else(|| Error::from(Failure::ResultUnreadable)));
        build.client.session()?.send_archive(number, chunks.boxed()).await
    }
}
