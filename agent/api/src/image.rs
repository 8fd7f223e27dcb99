//! Images: pulling one with its progress, and listing those that are here. What else can be done with them is the
//! service in [`service`](self::service).

use agent_distribution::hello;
use agent_engine::image::{
    Credentials, ImageFilter, ImageSummary, Images, LayerStep, Platform, PullError, PullOptions,
    PullProgress, Reference, VariantKind, VariantSummary,
};
use agent_node::convert::credentials;
use agent_node::error;
use proto::{Responses, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::Instrument;

use super::filter::Filters;
use super::{Api, STREAM_QUEUE};

mod archive;
mod build;
mod distribute;
mod service;
mod trust;
mod usage;

const KEYS: [&str; 7] = ["before", "dangling", "label", "label!", "reference", "since", "until"];

/// A reference to one tag, or with `all` to a repository, whose every tag is meant.
pub(crate) fn reference_or_repository(text: &str, all: bool) -> Result<Reference, Status> {
    if all && !Reference::is_repository(text) {
        return Err(error::invalid_field("image", "a tag or digest cannot be combined with --all-tags"));
    }
    reference(text)
}

pub(crate) fn reference(text: &str) -> Result<Reference, Status> {
    text.parse().map_err(|fault| error::invalid_field("image", fault))
}

/// A platform; `None` when none is asked for.
pub(crate) fn platform(text: &str) -> Result<Option<Platform>, Status> {
    let parsed = (!text.is_empty()).then(|| text.parse::<Platform>()).transpose();
    parsed.map_err(|fault| error::invalid_field("platform", fault))
}

pub(crate) fn pull(
    api: &Api,
    request: &v1::PullImageRequest,
) -> Result<Responses<v1::PullImageResponse>, Status> {
    let all_tags = request.all_tags;
    let image = reference_or_repository(&request.image, all_tags)?;
    let options = PullOptions {
        platform: platform(&request.platform)?,
        login: login(request.auth.as_ref(), &image)?,
        ..PullOptions::default()
    };
    let images = api.engine.images().clone();
    let (answers, stream) = mpsc::channel(STREAM_QUEUE);
    let work = async move {
        let pulling = async {
            let tags = match all_tags {
                true => images.tags_in_registry(&image, options.login.as_ref()).await?,
                false => vec![image],
            };
            pull_each(&images, &tags, &options, &answers).await
        };
        let pulled = tokio::select! {
            pulled = pulling => pulled,
            // The client has hung up: what came so far waits for the next try.
            () = answers.closed() => return,
        };
        if let Err(fault) = pulled {
            let _ = answers.send(Err(error::pull(&fault))).await;
        }
    };
    tokio::spawn(work.in_current_span());
    Ok(Box::pin(ReceiverStream::new(stream)))
}

/// Pulls one after the other.
async fn pull_each(
    images: &Images,
    tags: &[Reference],
    options: &PullOptions,
    answers: &mpsc::Sender<Result<v1::PullImageResponse, Status>>,
) -> Result<(), PullError> {
    for name in tags {
        // A client too slow for each step misses some; the next one says more anyway.
        let progress = |step| {
            if let Some(message) = shown(step) {
                let _ = answers.try_send(Ok(message));
            }
        };
        let image = images.pull(name, options, progress).await?;
        let last = v1::PullImageResponse {
            image: name.to_string(),
            image_digest: image.id.to_string(),
            ..v1::PullImageResponse::default()
        };
        let _ = answers.send(Ok(last)).await;
    }
    Ok(())
}

fn shown(progress: PullProgress) -> Option<v1::PullImageResponse> {
    let (digest, step) = match progress {
        PullProgress::Layer { digest, step } => (digest, step),
        PullProgress::Delayed { reason, wait } => {
            let note = format!("{reason}; trying again in {} s", wait.as_secs());
            return Some(v1::PullImageResponse { note, ..v1::PullImageResponse::default() });
        }
        PullProgress::Resolving => return None,
    };
    let ((bytes, total_bytes), phase) = match step {
        LayerStep::Fetching { done, total } => ((done, total), v1::TransferPhase::Moving),
        LayerStep::Waiting => ((0, 0), v1::TransferPhase::Waiting),
        LayerStep::Unpacking => ((0, 0), v1::TransferPhase::Unpacking),
        LayerStep::Done => ((0, 0), v1::TransferPhase::Done),
    };
    Some(v1::PullImageResponse {
        digest: digest.to_string(),
        bytes,
        total_bytes,
        done: step == LayerStep::Done,
        phase: phase.into(),
        ..v1::PullImageResponse::default()
    })
}

/// How long a registry may take to name an image's platforms. The controller must still get the digest.
const PLATFORMS_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);

/// What an image's name stands for in its registry. That no registry says so is an answer, not an error: the node may
/// have the image, or another node.
pub(crate) async fn resolve(
    api: &Api,
    request: &v1::ResolveImageRequest,
) -> Result<v1::ResolveImageResponse, Status> {
    let image = reference(&request.image)?;
    let login = login(request.auth.as_ref(), &image)?;
    let images = api.engine.images();
    let here = images.get(&image).await.map_err(|fault| error::pull(&fault))?.is_some();
    let answer = v1::ResolveImageResponse { here, ..v1::ResolveImageResponse::default() };
    // Every agent brings its own.
    if image.full() == hello::NAME {
        return Ok(answer);
    }
    let image = &image;
    let ask = |login: Option<agent_engine::image::Credentials>| async move {
        images.resolve(image, login.as_ref()).await
    };
    Ok(match agent_distribution::login::first_accepted(login, ask).await {
        Ok((digest, login)) => {
            let pinned = image.pinned(&digest);
            let digest = digest.to_string();
            let platforms = async {
                let asking =
                    (digest != request.known_digest).then(|| images.platforms(&pinned, login.as_ref()))?;
                tokio::time::timeout(PLATFORMS_TIMEOUT, asking).await.ok()?.ok()
            };
            let confirmed = async {
                image.digest().is_none()
                    || tokio::time::timeout(PLATFORMS_TIMEOUT, images.is_in_registry(&pinned, login.as_ref()))
                        .await
                        == Ok(true)
            };
            let (platforms, confirmed) = tokio::join!(platforms, confirmed);
            let linux = platforms.into_iter().flatten().filter(|platform| platform.os == "linux");
            let architectures = linux.map(|platform| platform.architecture).collect();
            v1::ResolveImageResponse { digest, architectures, confirmed, ..answer }
        }
        Err(PullError::NotFound { .. }) => v1::ResolveImageResponse { not_found: true, ..answer },
        Err(fault) => v1::ResolveImageResponse {
            reason: error::of_service_image(&fault),
            unavailable: fault.is_outage(),
            ..answer
        },
    })
}

pub(crate) async fn list(
    api: &Api,
    request: v1::ListImagesRequest,
) -> Result<v1::ListImagesResponse, Status> {
    let filter = filter(request.filters)?;
    let images = api.engine.images().summaries(&filter, request.variants).await;
    let images = images.map_err(|fault| error::pull(&fault))?.into_iter().map(image).collect();
    Ok(v1::ListImagesResponse { images })
}

/// The conditions of a list.
fn filter(filters: Vec<v1::Filter>) -> Result<ImageFilter, Status> {
    let filters = Filters::new(filters, &KEYS)?;
    let wrong = |key: &str, rule: &str| error::invalid_field("filter", format!("{key}: {rule}"));
    let dangling = match filters.values("dangling") {
        [] => None,
        [value] if value == "true" || value == "1" => Some(true),
        [value] if value == "false" || value == "0" => Some(false),
        _ => return Err(wrong("dangling", "expected true or false")),
    };
    let until = filters.values("until").last().map(|text| text.parse::<u64>());
    let until_ms = until.transpose().map_err(|_| wrong("until", "expected a Unix time in milliseconds"))?;
    Ok(ImageFilter {
        dangling,
        references: filters.values("reference").to_vec(),
        labels: filters.values("label").to_vec(),
        without_labels: filters.values("label!").to_vec(),
        before: filters.values("before").last().cloned(),
        since: filters.values("since").last().cloned(),
        until_ms,
    })
}

/// An image as the wire has it.
fn image(image: ImageSummary) -> v1::Image {
    let pins = image.names.iter().map(|name| name.pinned(&image.repo_digest).to_string());
    let mut digests: Vec<String> = pins.collect();
    digests.dedup();
    let names: Vec<String> = image.names.iter().map(ToString::to_string).collect();
    v1::Image {
        name: names.first().cloned().unwrap_or_default(),
        digest: image.manifest.to_string(),
        size_bytes: image.size,
        created_at_ms: image.created_at_ms,
        id: image.id.to_string(),
        names,
        labels: image.labels.into_iter().collect(),
        platform: image.platform.map(|platform| platform.to_string()).unwrap_or_default(),
        runnable: image.unpacked,
        variants: image.variants.into_iter().map(variant).collect(),
        digests,
        containers: 0,
    }
}

fn variant(variant: VariantSummary) -> v1::ImageVariant {
    use v1::image_variant::Kind;
    let kind = match variant.kind {
        VariantKind::Image => Kind::Image,
        VariantKind::Attestation => Kind::Attestation,
        VariantKind::Artifact => Kind::Artifact,
    };
    v1::ImageVariant {
        digest: variant.digest.to_string(),
        media_type: variant.media_type,
        kind: kind.into(),
        platform: variant.platform.map(|platform| platform.to_string()).unwrap_or_default(),
        about: variant.about.map(|digest| digest.to_string()).unwrap_or_default(),
        here: variant.is_whole,
        bytes: variant.bytes,
        unpacked_bytes: variant.unpacked_bytes,
    }
}

/// The credentials that came with a request, which must be for the image's own registry.
pub(crate) fn login(
    auth: Option<&v1::RegistryAuth>,
    image: &Reference,
) -> Result<Option<Credentials>, Status> {
    let Some(auth) = auth else { return Ok(None) };
    if auth.registry != image.domain() {
        let rule = format!("it is for {:?}, the image is in {}", auth.registry, image.domain());
        return Err(error::invalid_field("auth.registry", rule));
    }
    Ok(Some(credentials(auth)))
}
