//! Sources, the leaves of a graph: images, client directories, Git repositories and downloads.

mod git;
mod http;
pub(crate) mod image;
mod local;
mod policy;
mod resolve;

use std::sync::Arc;

use buildkit::pb::SourceOp;
use futures::FutureExt as _;

use super::Build;
use crate::error::{Invalid, Result};
use crate::graph::Node;
use crate::options::Options;
use crate::progress::Vertex;
use crate::snapshot::Snapshot;

pub(super) async fn fetch(build: &Arc<Build>, node: &Node, source: &SourceOp) -> Result<Snapshot> {
    let vertex = build.progress.vertex(&node.id, &node.name);
    let fetched = by_scheme(build, node, source, &vertex).await;
    vertex.end(fetched)
}

async fn by_scheme(build: &Build, node: &Node, source: &SourceOp, vertex: &Vertex) -> Result<Snapshot> {
    let source = policy::admit(build, source, &node.platform, vertex).boxed().await?;
    let options = Options::new(&source.attrs);
    Ok(match source.identifier.split_once("://").unwrap_or_default() {
        ("docker-image" | "oci-layout", _) => {
            Snapshot::Layers(image::load(build, &source, &node.platform, vertex).boxed().await?.layers)
        }
        ("local", name) => Snapshot::Files(local::sync(build, name, &options, vertex).boxed().await?),
        ("git", address) => Snapshot::Files(git::check_out(build, address, &options).boxed().await?.into()),
        ("http" | "https", _) => {
            Snapshot::Files(http::download(build, &source.identifier, &options).boxed().await?.into())
        }
        _ => return Err(Invalid::UnsupportedSource(source.identifier).into()),
    })
}
