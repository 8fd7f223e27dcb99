//! `ctl image rm` and `ctl rmi`.

use std::process::ExitCode;
use std::time::Duration;

use proto::v1::RemoveImageRequest;
use proto::v1::images_client::ImagesClient;
use serde_json::Value;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format};

/// Remove or untag images; an image is removed along with its last tag
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Remove images that have several tags, untag images that containers use, and ignore missing images
    #[arg(long, short = 'f')]
    force: bool,
    /// Remove distributed images from all nodes: one version by its reference, or all versions by name
    #[arg(long)]
    cluster: bool,
    /// Remove an image only if it has these platforms and no others on the host, such as linux/amd64
    #[arg(long, value_name = "PLATFORM", value_delimiter = ',', conflicts_with = "cluster")]
    platform: Vec<String>,
    /// Accepted for Docker's sake: removing an image never removes its parent images
    #[arg(long, hide = true)]
    no_prune: bool,
    /// Image names or IDs
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

/// Removes each; what fails is told, and the others are removed all the same.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if args.cluster {
        return from_cluster(global, args).await;
    }
    let mut client = super::images(global).await?;
    let mut untagged = Vec::new();
    let mut deleted = Vec::new();
    let mut failure = None;
    for image in args.images {
        let removed = async {
            check_platforms(&mut client, &image, &args.platform).await?;
            let request = RemoveImageRequest { image, force: args.force };
            Ok::<_, CommandError>(client.remove_image(request).await?.into_inner())
        };
        match removed.await {
            Ok(done) => {
                if global.output == Format::Table {
                    show(&done.untagged, &done.deleted);
                }
                untagged.extend(done.untagged);
                deleted.extend(done.deleted);
            }
            Err(error) if args.force && error.kind == Kind::NotFound => {}
            Err(error) => {
                output::fail(&error);
                failure.get_or_insert(error.kind);
            }
        }
    }
    if global.output == Format::Json {
        output::json(&serde_json::json!({"untagged": untagged, "deleted": deleted}));
    }
    Ok(failure.map_or(ExitCode::SUCCESS, |kind| ExitCode::from(kind.exit_code())))
}

/// The image store removes only whole images, so `--platform` must name every variant that the host has.
async fn check_platforms(
    client: &mut ImagesClient,
    image: &str,
    platforms: &[String],
) -> Result<(), CommandError> {
    let mut named = Vec::new();
    for platform in platforms {
        named.push(super::inspect::one(client, image.to_owned(), platform.clone()).await?);
    }
    match other_platforms(&named).as_slice() {
        [] => Ok(()),
        others => {
            let others = others.join(", ");
            let text =
                format!("cannot remove single platforms of {image}, which also has {others} on this host");
            Err(CommandError::new(Kind::Usage, text)
                .hint("remove the whole image, then pull the platform to keep with `ctl pull --platform`"))
        }
    }
}

/// The platforms that an image has on the host besides the `named` variants, which are results of `image inspect`.
fn other_platforms(named: &[Value]) -> Vec<&str> {
    let variants = named.first().and_then(|image| image["variants"].as_array()).into_iter().flatten();
    variants
        .filter(|variant| variant["kind"] == "image" && variant["here"] == true)
        .filter(|variant| named.iter().all(|image| image["manifest"] != variant["digest"]))
        .map(|variant| variant["platform"].as_str().unwrap_or_default())
        .collect()
}

async fn from_cluster(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if global.node.is_some() {
        return Err(CommandError::new(Kind::Usage, "--cluster cannot be combined with --node"));
    }
    let mut removed = Vec::new();
    let mut failures = Vec::new();
    for image in &args.images {
        let done = ctl_client::ship::withdraw(&global.into(), image, args.force, Duration::ZERO).await?;
        if done.removed.is_empty() && done.failures.is_empty() && !args.force {
            failures.push(CommandError::new(
                Kind::NotFound,
                format!("no ready node has a distributed image {image}"),
            ));
        }
        removed.extend(done.removed);
        failures.extend(done.failures);
    }
    match global.output {
        Format::Table => {
            removed.iter().for_each(|(name, node)| output::line(&format!("Removed from {node}: {name}")));
        }
        Format::Json => {
            let all = removed.iter().map(|(name, node)| serde_json::json!({"reference": name, "node": node}));
            output::json(&all.collect::<Vec<_>>());
        }
    }
    failures.iter().for_each(output::fail);
    Ok(failures.first().map_or(ExitCode::SUCCESS, |failure| ExitCode::from(failure.kind.exit_code())))
}

/// Prints what was removed, in the words of `docker rmi`.
pub(super) fn show(untagged: &[String], deleted: &[String]) {
    untagged.iter().for_each(|name| output::line(&format!("Untagged: {name}")));
    deleted.iter().for_each(|id| output::line(&format!("Deleted: {id}")));
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_local_image_variants_that_are_not_named_count_as_other_platforms() {
        let variants = json!([
            {"digest": "a", "kind": "image", "here": true, "platform": "linux/amd64"},
            {"digest": "b", "kind": "image", "here": true, "platform": "linux/arm64"},
            {"digest": "c", "kind": "image", "here": false, "platform": "linux/s390x"},
            {"digest": "d", "kind": "attestation", "here": true, "platform": "unknown/unknown"},
        ]);
        let named = |digest: &str| json!({"manifest": digest, "variants": variants});
        assert_eq!(other_platforms(&[named("a")]), ["linux/arm64"]);
        assert!(other_platforms(&[named("a"), named("b")]).is_empty());
    }
}
