//! Builds images, as a BuildKit client like `docker buildx build`. `solve` turns a [`Request`] into BuildKit's request
//! and into `offers`, which `session` serves to the builder while it runs.

pub(crate) mod compose;
mod content;
mod directory;
mod layout;
mod offers;
mod request;
mod session;
mod solve;
mod ssh;

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use buildkit::control::StatusRequest;
use buildkit::control::control_client::ControlClient;
use proto::v1::{ListNodesRequest, Node, node};
use serde_json::{Map, Value};

use self::offers::PendingTag;
pub use self::request::{Dockerfile, Query, Request, Secret};
pub use self::solve::read_secret;
use crate::client::Client;
use crate::error::{CommandError, Kind};
use crate::event::Event;

/// What a successful request led to.
#[derive(Debug)]
pub enum Outcome {
    /// The build has run.
    Built(Built),
    /// The request had a [`Query`].
    Answered(Answer),
}

/// The result of a build.
#[derive(Debug)]
pub struct Built {
    /// The image's ID; `None` if no output is an image.
    pub image_id: Option<String>,
    /// A digest of what went into the image, which is the same on every machine. `None` unless it was asked for, after
    /// a build without the cache, and from an older agent.
    pub sources_digest: Option<String>,
    /// What `docker buildx build --metadata-file` writes.
    pub metadata: Value,
    /// The node that built it, unless that was the local agent.
    pub node: Option<String>,
    /// An output was written to the process's standard output.
    pub used_stdout: bool,
}

/// The answer to a [`Query`].
#[derive(Debug)]
pub struct Answer {
    /// For people.
    pub text: String,
    /// For programs.
    pub json: String,
    /// A check found mistakes.
    pub has_findings: bool,
}

/// Runs a build on the client's host, or on a node if the request says so.
pub async fn run(client: &Client, request: &Request) -> Result<Outcome, CommandError> {
    let (solve, mut offers) = solve::prepare(request)?;
    // The session's tasks may drop the offers only after the process has begun to exit, which would leave this behind.
    let _temporary = offers.temporary.take();
    let offers = Arc::new(offers);
    let mut target = client.target.clone();
    if request.in_cluster {
        let nodes = target.control().await?.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
        let chosen = choose(&nodes, &offers.shared_key).ok_or_else(|| {
            CommandError::new(Kind::Unavailable, "no node is ready to build").hint("see why:  ctl node ls")
        })?;
        client.report(Event::BuildNodeChosen(&chosen.name));
        target.node = Some(chosen.id.clone());
    }
    let mut builder =
        ControlClient::new(target.host().await?).max_decoding_message_size(buildkit::MAX_MESSAGE);
    let _session = session::open(&mut builder, &solve.session, &offers, Arc::clone(&client.frontend)).await?;
    let mut follower = builder.clone();
    let r#ref = solve.r#ref.clone();
    let following = async {
        let mut events = follower.status(StatusRequest { r#ref }).await.ok()?.into_inner();
        while let Some(event) = events.message().await.ok()? {
            client.report(Event::BuildStatus(event));
        }
        Some(())
    };
    let (solved, _) = tokio::join!(builder.solve(solve), following);
    client.report(Event::BuildEnded { failed: solved.is_err() });
    let mut response = solved?.into_inner().exporter_response;
    if let Some(json) = response.remove("result.json") {
        return Ok(Outcome::Answered(Answer {
            text: response.remove("result.txt").unwrap_or_default(),
            json,
            has_findings: response.get("result.statuscode").is_some_and(|code| code != "0"),
        }));
    }
    let sources_digest = response.remove(buildkit::SOURCES_DIGEST);
    let metadata = metadata(response);
    for PendingTag { layout, tag, descriptor } in &offers.pending_tags {
        layout.tag(tag, &metadata[descriptor]).map_err(|error| CommandError::file(&layout.0, &error))?;
    }
    let image_id = metadata["containerimage.digest"].as_str().map(str::to_owned);
    Ok(Outcome::Built(Built {
        image_id,
        sources_digest,
        metadata,
        node: target.node,
        used_stdout: offers.uses_stdout(),
    }))
}

/// Some values are JSON objects, plain or in base64.
fn metadata(response: HashMap<String, String>) -> Value {
    let decode = |text: String| {
        let object = serde_json::from_slice::<Map<_, _>>(
            &BASE64_STANDARD.decode(&text).unwrap_or_else(|_| text.clone().into()),
        );
        object.map_or(Value::String(text), Value::Object)
    };
    response.into_iter().map(|(key, text)| (key, decode(text))).collect()
}

/// A node without warnings and with at least half the free memory of the best. A project keeps to the same one of those,
/// which has its cache.
fn choose<'n>(nodes: &'n [Node], project: &str) -> Option<&'n Node> {
    let usable = || {
        nodes.iter().filter(|node| {
            node.status() == node::Status::Ready && node.availability() == node::Availability::Active
        })
    };
    let free = |node: &Node| {
        node.capacity
            .unwrap_or_default()
            .memory_bytes
            .saturating_sub(node.reserved.unwrap_or_default().memory_bytes)
    };
    let most = usable().map(free).max()?;
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    usable().max_by_key(|node| {
        (node.status_message.is_empty(), free(node) >= most / 2, hasher.hash_one((&node.id, project)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_that_is_json_is_decoded() {
        let response = [("plain", r#"{"a":1}"#), ("encoded", "eyJhIjoxfQ=="), ("digest", "sha256:ab")];
        let decoded = metadata(response.map(|(key, text)| (key.to_owned(), text.to_owned())).into());
        assert_eq!(
            decoded,
            serde_json::json!({"plain": {"a": 1}, "encoded": {"a": 1}, "digest": "sha256:ab"})
        );
    }

    #[test]
    fn projects_spread_over_the_nodes_that_have_room() {
        let node = |id: &str, memory_bytes, status: node::Status, message: &str| Node {
            id: id.into(),
            status: status.into(),
            status_message: message.into(),
            capacity: Some(proto::v1::Resources { memory_bytes, ..Default::default() }),
            ..Node::default()
        };
        let ready = node::Status::Ready;
        let down = node::Status::Down;
        let nodes = [
            node("a", 8, ready, ""),
            node("b", 6, ready, ""),
            node("c", 1, ready, ""),
            node("d", 99, down, ""),
            node("e", 8, ready, "disk"),
        ];
        let chosen: std::collections::BTreeSet<_> =
            (0..50).map(|project| &*choose(&nodes, &project.to_string()).unwrap().id).collect();
        assert_eq!(chosen, ["a", "b"].into());
    }
}
