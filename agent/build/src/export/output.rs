//! The attributes of an `--output`, checked before the build begins.

#[cfg(test)]
mod tests;

use agent_engine::image::{Codec, Platform, Reference};
use buildkit::control::Exporter;
use serde_json::{Map, Value, json};

use crate::error::{Invalid, Result};
use crate::options::{Options, parse};

pub(super) const INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub(super) const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub(super) const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
/// OCI media types, each with Docker's equivalent.
const DOCKER_TYPES: [(&str, &str); 4] = [
    (INDEX, "application/vnd.docker.distribution.manifest.list.v2+json"),
    (MANIFEST, "application/vnd.docker.distribution.manifest.v2+json"),
    (CONFIG, "application/vnd.docker.container.image.v1+json"),
    ("application/vnd.oci.image.layer.v1.tar+gzip", "application/vnd.docker.image.rootfs.diff.tar.gzip"),
];
/// Attributes that must be true or false. To read `push=yes` as false would report success without a push.
const BOOLEANS: [&str; 6] = ["push", "push-by-digest", "store", "tar", "oci-mediatypes", "platform-split"];

/// One `--output`.
#[derive(Debug)]
pub(super) struct Output {
    pub(super) target: Target,
    /// The name of the export step in the progress display.
    pub(super) title: &'static str,
    pub(super) names: Vec<Reference>,
    pub(super) options: Options,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// The host's image store, and with `push=true` a registry.
    Image,
    /// An image for the client, as an archive or an OCI layout.
    ImageArchive,
    /// The files of the result, for the client.
    Directory,
    /// The files of the result as an archive, for the client.
    Tar,
}

impl Output {
    pub(super) fn parse(exporter: &Exporter) -> Result<Self> {
        let options = Options::new(&exporter.attrs);
        let (target, title) = match exporter.r#type.as_str() {
            "moby" | "image" => (Target::Image, "exporting to image"),
            "oci" => (Target::ImageArchive, "exporting to oci image format"),
            "docker" => (Target::ImageArchive, "exporting to docker image format"),
            "local" => (Target::Directory, "exporting to client directory"),
            "tar" => (Target::Tar, "exporting to client tarball"),
            other => return Err(Invalid::UnsupportedOutput(other.to_owned()).into()),
        };
        let names = options.list("name").map(|name| parse("tag", name)).collect::<Result<Vec<_>>>()?;
        BOOLEANS.into_iter().try_for_each(|key| options.check_flag(key))?;
        if options.is_on("push") && names.is_empty() {
            return Err(Invalid::PushWithoutName.into());
        }
        codec(&options)?;
        Ok(Self { target, title, names, options })
    }
}

/// The compression of layers that leave the host; `None` for uncompressed.
pub(super) fn codec(options: &Options) -> Result<Option<Codec>> {
    match options.get("compression") {
        None | Some("gzip") => Ok(Some(Codec::Gzip)),
        Some("zstd") => Ok(Some(Codec::Zstd)),
        Some("uncompressed") => Ok(None),
        Some(other) => Err(Invalid::UnsupportedCompression(other.to_owned()).into()),
    }
}

pub(super) fn has_docker_media_types(options: &Options) -> bool {
    options.flag("oci-mediatypes") == Some(false)
}

/// Converts a media type to the family that `oci-mediatypes` selects. One without an equivalent stays.
pub(super) fn media_type<'t>(options: &Options, name: &'t str) -> &'t str {
    let pair = DOCKER_TYPES.into_iter().find(|(oci, docker)| name == *oci || name == *docker);
    pair.map_or(name, |(oci, docker)| if has_docker_media_types(options) { docker } else { oci })
}

/// The part of an image that an `--annotation` is for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Level {
    Manifest,
    /// A manifest's entry in the index.
    ManifestDescriptor,
    Index,
}

/// Reads the attributes `annotation[-LEVEL][[PLATFORM]].KEY`. One for the platform overrides one for all platforms.
pub(super) fn annotations(
    options: &Options,
    level: Level,
    platform: Option<&Platform>,
) -> Map<String, Value> {
    let spellings: &[&str] = match level {
        Level::Manifest => &["annotation", "annotation-manifest"],
        Level::ManifestDescriptor => &["annotation-manifest-descriptor"],
        Level::Index => &["annotation-index"],
    };
    let mut all = Map::new();
    for scope in [String::new()].into_iter().chain(platform.map(|platform| format!("[{platform}]"))) {
        for spelling in spellings {
            let prefix = format!("{spelling}{scope}.");
            all.extend(options.prefixed(&prefix).map(|(key, value)| (key.to_owned(), json!(value))));
        }
    }
    all
}
