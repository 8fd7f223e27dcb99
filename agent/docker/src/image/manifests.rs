//! What an image consists of, as `docker images --tree` asks for it: each manifest with what of it is here and who uses it.

use std::sync::Arc;

use agent_engine::Container;
use agent_engine::image::{ImageSummary, VariantKind, VariantSummary};
use serde_json::{Value, json};

/// The member `Manifests`. `image` has its variants.
pub(super) fn of(image: &ImageSummary, containers: &[Arc<Container>]) -> Value {
    image.variants.iter().map(|variant| manifest(variant, containers)).collect()
}

/// The disk usage of all variants of an image.
pub(super) fn size(image: &ImageSummary) -> u64 {
    image.variants.iter().map(total).sum()
}

/// A variant's compressed size plus its unpacked size.
fn total(variant: &VariantSummary) -> u64 {
    variant.bytes.saturating_add(variant.unpacked_bytes)
}

fn manifest(variant: &VariantSummary, containers: &[Arc<Container>]) -> Value {
    let digest = variant.digest.to_string();
    let mut shown = json!({
        "ID": digest,
        "Descriptor": variant.descriptor,
        "Available": variant.is_whole,
        "Size": { "Content": variant.bytes, "Total": total(variant) },
        "Kind": match variant.kind {
            VariantKind::Image => "image",
            VariantKind::Attestation => "attestation",
            VariantKind::Artifact => "unknown",
        },
    });
    match variant.kind {
        VariantKind::Image => {
            let users = containers.iter().filter(|container| container.image_digest == digest);
            shown["ImageData"] = json!({
                "Platform": variant.platform.clone().unwrap_or_default(),
                "Containers": users.map(|container| container.id.clone()).collect::<Vec<_>>(),
                "Size": { "Unpacked": variant.unpacked_bytes },
            });
        }
        VariantKind::Attestation => {
            let about = variant.about.as_ref().map(ToString::to_string);
            shown["AttestationData"] = json!({ "For": about });
        }
        VariantKind::Artifact => {}
    }
    shown
}
