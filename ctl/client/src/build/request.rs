//! What to build. Lists of options, such as outputs and caches, are in the notation of `docker buildx build`, which
//! Compose files use too.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

/// One build. The default with a `context` builds its `Dockerfile` into an image without a name.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// A directory, a URL, or `-` for the process's standard input.
    pub context: String,
    /// The Dockerfile, if it is not the one in the context.
    pub dockerfile: Option<Dockerfile>,
    /// The stage to build, if it is not the last.
    pub target: Option<String>,
    /// Names for the image.
    pub tags: Vec<String>,
    /// Builds without the tags if the user may not tag images on the node.
    pub are_tags_optional: bool,
    /// Values of `ARG`s.
    pub build_args: BTreeMap<String, String>,
    /// Further contexts by name: directories, URLs, `docker-image://IMAGE` or `oci-layout://DIRECTORY[:TAG]`.
    pub named_contexts: BTreeMap<String, String>,
    /// Labels of the image.
    pub labels: BTreeMap<String, String>,
    /// Annotations of the image, as `[LEVEL:]NAME=VALUE`.
    pub annotations: Vec<String>,
    /// Platforms such as `linux/amd64`.
    pub platforms: Vec<String>,
    /// Always pulls base images.
    pub pull: bool,
    /// Uses no build cache.
    pub no_cache: bool,
    /// Stages that use no build cache.
    pub no_cache_filter: Vec<String>,
    /// Caches to import.
    pub cache_from: Vec<String>,
    /// Caches to export.
    pub cache_to: Vec<String>,
    /// Where the result goes, if not only into the builder's images. `-` is the process's standard output.
    pub outputs: Vec<String>,
    /// Pushes the image to its registry.
    pub push: bool,
    /// Keeps the image on the builder even if there are `outputs`.
    pub load: bool,
    /// `true`, `false`, or options for SLSA provenance.
    pub provenance: Option<String>,
    /// `true`, `false`, or options for a software bill of materials.
    pub sbom: Option<String>,
    /// Attestations, as `type=provenance` or `type=sbom` with their options.
    pub attestations: Vec<String>,
    /// Secrets for `RUN --mount=type=secret`, by ID.
    pub secrets: BTreeMap<String, Secret>,
    /// SSH agents for `RUN --mount=type=ssh`, as `default`, `ID=SOCKET` or `ID=KEY[,KEY...]`.
    pub ssh: Vec<String>,
    /// `security.insecure`, `network.host` or `device[=NAME]`.
    pub entitlements: Vec<String>,
    /// The network of `RUN`.
    pub network: Option<String>,
    /// Entries for `/etc/hosts` in `RUN`.
    pub extra_hosts: Vec<String>,
    /// The memory limit of each `RUN`.
    pub memory_bytes: Option<u64>,
    /// The CPU limit of each `RUN`, in billionths of a core.
    pub nano_cpus: Option<u64>,
    /// The size of `/dev/shm` in `RUN`.
    pub shm_size_bytes: Option<u64>,
    /// Limits of `RUN`, as `NAME=SOFT[:HARD]`.
    pub ulimits: Vec<String>,
    /// The parent cgroup of `RUN`.
    pub cgroup_parent: Option<String>,
    /// Asks for [`Built::sources_digest`](super::Built::sources_digest).
    pub wants_sources_digest: bool,
    /// Asks about the Dockerfile instead of building it.
    pub query: Option<Query>,
    /// Builds on a node that has free capacity instead of on the client's host.
    pub in_cluster: bool,
}

/// Where a Dockerfile comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dockerfile {
    /// A file of this machine, a path in a remote context, or `-` for the process's standard input.
    Path(PathBuf),
    /// The text itself.
    Inline(String),
}

/// A question about a Dockerfile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Query {
    /// Its mistakes.
    Check,
    /// Its arguments and secrets.
    Outline,
    /// Its stages.
    Targets,
}

/// The value of a build secret. Debug output leaves it out.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}
