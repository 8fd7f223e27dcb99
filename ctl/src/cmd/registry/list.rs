//! `ctl registry ls` and `tags`.

use ctl_client::view::bytes;
use proto::v1;
use serde::Serialize;

use super::Client;
use crate::error::CommandError;
use crate::output::{self, Format, Row, time};

#[derive(Debug, Serialize)]
struct RepositoryRow {
    name: String,
    tags: u64,
    size_bytes: u64,
    copies: u64,
    pushed_at: String,
    #[serde(skip)]
    age: String,
}

impl Row for RepositoryRow {
    fn headings() -> Vec<&'static str> {
        vec!["REPOSITORY", "TAGS", "SIZE", "COPIES", "PUSHED"]
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.name.clone(),
            self.tags.to_string(),
            bytes(self.size_bytes),
            output::rows::node_count(self.copies),
            self.age.clone(),
        ]
    }
}

#[derive(Debug, Serialize)]
struct TagRow {
    tag: String,
    digest: String,
    size_bytes: u64,
    nodes: Vec<String>,
    in_use: bool,
    pushed_at: String,
    #[serde(skip)]
    age: String,
}

impl Row for TagRow {
    fn headings() -> Vec<&'static str> {
        vec!["TAG", "DIGEST", "SIZE", "NODES", "IN USE", "PUSHED"]
    }

    fn cells(&self) -> Vec<String> {
        let (tag, digest) = match self.tag.as_str() {
            // Only its whole digest names it.
            "" => ("<none>".to_owned(), self.digest.clone()),
            tag => (tag.to_owned(), format!("{:.19}", self.digest)),
        };
        let in_use = if self.in_use { "yes" } else { "" };
        vec![tag, digest, bytes(self.size_bytes), self.nodes.join(","), in_use.to_owned(), self.age.clone()]
    }
}

pub(super) async fn repositories(client: &mut Client, format: Format) -> Result<(), CommandError> {
    let listed = client.list_repositories(v1::ListRepositoriesRequest {}).await?.into_inner().repositories;
    let row = |v1::RegistryRepository { name, tags, size_bytes, copies, pushed_at_ms }| {
        let age = time::age(pushed_at_ms, time::now_ms());
        RepositoryRow { name, tags, size_bytes, copies, pushed_at: time::rfc3339(pushed_at_ms), age }
    };
    output::list(format, &listed.into_iter().map(row).collect::<Vec<_>>());
    Ok(())
}

pub(super) async fn tags(
    client: &mut Client,
    format: Format,
    repository: String,
    untagged: bool,
) -> Result<(), CommandError> {
    let listed = client.list_registry_images(v1::ListRegistryImagesRequest { repository, untagged }).await?;
    let row = |v1::RegistryImage { tag, digest, size_bytes, nodes, pushed_at_ms, in_use }| {
        let age = time::age(pushed_at_ms, time::now_ms());
        TagRow { tag, digest, size_bytes, nodes, in_use, pushed_at: time::rfc3339(pushed_at_ms), age }
    };
    output::list(format, &listed.into_inner().images.into_iter().map(row).collect::<Vec<_>>());
    Ok(())
}
