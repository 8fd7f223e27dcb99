//! The JSON that several of the image routes share: an image in a list, its names, and what a removal did.

use agent_engine::image::{ImageSummary, Reference, Removal};
use serde_json::{Value, json};

use crate::version::Version;

/// An image as lists show it.
pub(crate) fn row(image: &ImageSummary) -> Value {
    let (tags, digests) = names(image);
    json!({
        "Id": image.id.to_string(),
        "ParentId": "",
        "RepoTags": tags,
        "RepoDigests": digests,
        "Created": image.created_at_ms / 1000,
        "Size": image.size,
        "SharedSize": -1,
        "Labels": if image.labels.is_empty() { Value::Null } else { json!(image.labels) },
        "Containers": -1,
    })
}

/// Repeats an image's `Size` as `VirtualSize` for the API versions that have it.
pub(crate) fn with_virtual_size(mut image: Value, version: Version) -> Value {
    if version < Version::new(1, 44) {
        image["VirtualSize"] = image["Size"].clone();
    }
    image
}

/// `RepoTags` and `RepoDigests`. A name with a digest is known by that alone.
pub(super) fn names(image: &ImageSummary) -> (Vec<String>, Vec<String>) {
    let tag = |name: &Reference| {
        let tag = name.tag().filter(|_| name.digest().is_none())?;
        Some(format!("{}:{tag}", name.familiar_repository()))
    };
    let mut digests: Vec<String> = image
        .names
        .iter()
        .map(|name| format!("{}@{}", name.familiar_repository(), image.repo_digest))
        .collect();
    digests.dedup();
    (image.names.iter().filter_map(tag).collect(), digests)
}

/// One entry for each name that was untagged and each image that was deleted.
pub(super) fn removals(done: Vec<Removal>) -> Value {
    done.into_iter()
        .map(|removal| match removal {
            Removal::Untagged(name) => json!({ "Untagged": name.to_string() }),
            Removal::Deleted(id) => json!({ "Deleted": id.to_string() }),
        })
        .collect()
}
