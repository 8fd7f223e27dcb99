//! Attestations, which come along with the variant that they are about.

use super::server::{Answer, Server, properly};
use super::*;
use crate::{ImageFilter, VariantKind};

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// What a builder says of an image: a manifest with one statement.
struct Attested {
    index: Vec<u8>,
    manifest: Vec<u8>,
    blobs: BTreeMap<Digest, Vec<u8>>,
}

impl Attested {
    fn new(image: &Pushed) -> Self {
        let config = b"{}".to_vec();
        let statement = br#"{"predicateType":"https://slsa.dev/provenance/v1"}"#.to_vec();
        let manifest = json!({
            "schemaVersion": 2, "mediaType": OCI_MANIFEST,
            "config": descriptor("application/vnd.oci.image.config.v1+json", &config),
            "layers": [descriptor("application/vnd.in-toto+json", &statement)],
        });
        let manifest = manifest.to_string().into_bytes();
        let mut own = descriptor(MANIFEST, &image.manifest);
        own["platform"] = json!({"os": "linux", "architecture": host_architecture()});
        let about = |digest: Digest, bytes: &[u8]| {
            let mut entry = descriptor(OCI_MANIFEST, bytes);
            entry["platform"] = json!({"os": "unknown", "architecture": "unknown"});
            entry["annotations"] = json!({
                "vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": digest,
            });
            entry
        };
        let others = about(Digest::of(b"another platform's"), b"nobody asks for this one");
        let index = json!({"schemaVersion": 2, "mediaType": INDEX,
            "manifests": [own, about(Digest::of(&image.manifest), &manifest), others]});
        let blobs = [config, statement].map(|blob| (Digest::of(&blob), blob)).into();
        Self { index: index.to_string().into_bytes(), manifest, blobs }
    }

    /// Serves index, image and, unless they are `lost`, the attestation's parts.
    async fn serve(self, image: Pushed, lost: bool) -> Server {
        Server::start(move |request| {
            let last = request.path.rsplit('/').next().unwrap_or_default();
            if last == "1" {
                return Answer::ok(&self.index).header("content-type", INDEX);
            }
            let digest: Option<Digest> = last.parse().ok();
            if digest == Some(Digest::of(&self.manifest)) {
                return Answer::ok(&self.manifest).header("content-type", OCI_MANIFEST);
            }
            match digest.and_then(|digest| self.blobs.get(&digest)) {
                Some(_) if lost => Answer::status(404),
                Some(blob) => Answer::ok(blob),
                None => properly(&image, request),
            }
        })
        .await
    }
}

async fn variants(host: &Host) -> Vec<(VariantKind, bool)> {
    let images = host.images.summaries(&ImageFilter::default(), true).await.unwrap();
    images[0].variants.iter().map(|variant| (variant.kind, variant.is_whole)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_said_of_the_variant_that_is_pulled_comes_along() {
    let host = Host::new().await;
    let image = Pushed::small();
    let attested = Attested::new(&image);
    let index = Digest::of(&attested.index);
    let server = attested.serve(image, false).await;
    let name = format!("{}/app:1", server.address);
    assert_eq!(host.pull(&name).await.unwrap().id, index);
    let expected =
        [(VariantKind::Image, true), (VariantKind::Attestation, true), (VariantKind::Attestation, false)];
    assert_eq!(variants(&host).await, expected);
    let asked = server.seen().len();
    host.pull(&name).await.unwrap();
    assert_eq!(server.seen().len(), asked + 1, "only what the tag stands for is asked again");
    // And into archives, where another host finds it.
    let mut archive = Vec::new();
    let mut pieces = host.images.save(&[name], None).await.unwrap();
    while let Some(piece) = pieces.recv().await {
        archive.extend_from_slice(&piece.unwrap());
    }
    let statement = b"https://slsa.dev/provenance/v1";
    assert!(archive.windows(statement.len()).any(|window| window == statement));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_attestation_that_is_lost_keeps_nobody_from_the_image() {
    let host = Host::new().await;
    let image = Pushed::small();
    let server = Attested::new(&image).serve(image, true).await;
    host.pull(&format!("{}/app:1", server.address)).await.unwrap();
    assert_eq!(variants(&host).await[..2], [(VariantKind::Image, true), (VariantKind::Attestation, false)]);
}
