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
use crate::operator::needs_admin;
use crate::options::Options;
use crate::plan::source::is_web;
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
    if let Some(operator) = &build.operator {
        match source.identifier.split_once("://").unwrap_or_default() {
            // The host's git would read the host's repositories, and use its SSH keys.
            ("git", _) if !options.get("git.fullurl").is_none_or(is_web) => {
                return Err(needs_admin("a Git repository that is not reached by HTTP").into());
            }
            ("git" | "http" | "https", _)
                if !source.identifier.starts_with(&format!("{}/", buildkit::UPLOADS)) =>
            {
                operator.check_host_network("a URL in ADD or as a build context")?;
            }
            _ => {}
        }
    }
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
