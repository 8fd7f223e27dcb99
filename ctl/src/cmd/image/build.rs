//! `ctl build`: a BuildKit client, as `docker buildx build` is one. `request` turns the flags into a request, and into what
//! this machine offers; `session` serves that to the builder while `show` displays the progress.

mod args;
pub(super) mod compose;
mod directory;
mod layout;
mod request;
mod session;
mod show;
mod ssh;

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use buildkit::control::StatusRequest;
use buildkit::control::control_client::ControlClient;
use proto::v1::{ListNodesRequest, Node, node};
use serde_json::{Map, Value, json};

pub(super) use self::args::Args;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format};

fn file_error(path: &Path, error: &std::io::Error) -> CommandError {
    let kind = if error.kind() == std::io::ErrorKind::NotFound { Kind::NotFound } else { Kind::Environment };
    CommandError::new(kind, format!("{}: {error}", path.display()))
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let (request, mut offers) = request::prepare(&args)?;
    // The session outlives this function, and would leave the directory behind.
    let _temporary = offers.temporary.take();
    let offers = Arc::new(offers);
    let mut global = global.clone();
    if args.cluster {
        let nodes =
            crate::cmd::control(&global).await?.list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
        let none = || {
            CommandError::new(Kind::Unavailable, "no node is ready to build").hint("see why:  ctl node ls")
        };
        let chosen = choose(&nodes, &offers.shared_key).ok_or_else(none)?;
        output::note(&format!("building on node {}", chosen.name));
        global.node = Some(chosen.id.clone());
    }
    let mut client =
        ControlClient::new(crate::cmd::host(&global).await?).max_decoding_message_size(buildkit::MAX_MESSAGE);
    session::open(&mut client, &request.session, &offers).await?;
    let mut follower = client.clone();
    let r#ref = request.r#ref.clone();
    let mut display = show::Display::new(&args);
    let following = async {
        let mut events = follower.status(StatusRequest { r#ref }).await.ok()?.into_inner();
        while let Some(event) = events.message().await.ok()? {
            display.update(event);
        }
        Some(())
    };
    let (solved, _) = tokio::join!(client.solve(request), following);
    display.finish(solved.is_err());
    let response = solved?.into_inner().exporter_response;
    if let Some(answer) =
        response.get(if global.output == Format::Json { "result.json" } else { "result.txt" })
    {
        output::line(answer.trim_end());
        return Ok(ExitCode::from(u8::from(
            response.get("result.statuscode").is_some_and(|code| code != "0"),
        )));
    }
    let metadata = metadata(response);
    for (layout, tag, key) in &offers.written {
        layout.tag(tag, &metadata[key]).map_err(|error| file_error(&layout.0, &error))?;
    }
    let id = metadata["containerimage.digest"].as_str();
    for (path, text) in
        [(&args.iidfile, id.unwrap_or_default()), (&args.metadata_file, &format!("{metadata:#}\n"))]
    {
        path.iter()
            .try_for_each(|path| std::fs::write(path, text).map_err(|error| file_error(path, &error)))?;
    }
    match global.output {
        _ if offers.uses_stdout() || args.is_step => {}
        Format::Json => output::json(&json!({"id": id, "names": args.tag, "node": global.node})),
        Format::Table => id.into_iter().for_each(output::line),
    }
    Ok(ExitCode::SUCCESS)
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
