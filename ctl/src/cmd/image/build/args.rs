//! The flags of `ctl build`: those of `docker build`, and `--cluster`.

use std::path::PathBuf;

use crate::cmd::service::spec::size;

/// Build an image from a Dockerfile
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The build context: a directory, a Git repository, or a tar archive or Dockerfile by URL or on standard
    /// input
    #[arg(value_name = "PATH|URL|-")]
    pub(super) path: String,
    /// Name and optional tag for the image; may be repeated
    #[arg(long, short, value_name = "NAME[:TAG]")]
    pub(super) tag: Vec<String>,
    /// The Dockerfile, or - for standard input [default: PATH/Dockerfile]
    #[arg(long, short)]
    pub(super) file: Option<PathBuf>,
    /// The stage to build [default: the last one]
    #[arg(long, value_name = "STAGE")]
    pub(super) target: Option<String>,
    /// Set a build argument (ARG); without a value, it is taken from the environment variable of that name
    #[arg(long, value_name = "NAME[=VALUE]")]
    pub(super) build_arg: Vec<String>,
    /// Add a named context: a directory, a URL, docker-image://IMAGE or oci-layout://DIRECTORY[:TAG]
    #[arg(long, value_name = "NAME=SOURCE")]
    pub(super) build_context: Vec<String>,
    /// Add a label to the image
    #[arg(long, value_name = "NAME=VALUE")]
    pub(super) label: Vec<String>,
    /// Add an annotation to the image's manifest, or to its index with the prefix "index:"
    #[arg(long, value_name = "[LEVEL:]NAME=VALUE")]
    pub(super) annotation: Vec<String>,
    /// Build for these platforms, such as linux/amd64,linux/arm64
    #[arg(long, value_name = "OS/ARCH")]
    pub(super) platform: Vec<String>,
    /// Always pull base images
    #[arg(long)]
    pub(super) pull: bool,
    /// Do not use the build cache
    #[arg(long)]
    pub(super) no_cache: bool,
    /// Do not use the build cache for these stages
    #[arg(long, value_name = "STAGE", conflicts_with = "no_cache")]
    pub(super) no_cache_filter: Vec<String>,
    /// Import a cache: IMAGE, type=registry,ref=IMAGE or type=local,src=DIRECTORY
    #[arg(long, value_name = "SOURCE")]
    pub(super) cache_from: Vec<String>,
    /// Export the cache: type=inline, type=registry,ref=IMAGE or type=local,dest=DIRECTORY; mode=max includes
    /// all stages
    #[arg(long, value_name = "DESTINATION")]
    pub(super) cache_to: Vec<String>,
    /// Write the result to a directory, or as type=local|tar|oci|docker,dest=PATH; -o and --output work too
    #[arg(long, value_name = "DESTINATION")]
    pub(super) export: Vec<String>,
    /// Push the image to its registry
    #[arg(long)]
    pub(super) push: bool,
    /// Keep the image on the host even with --export
    #[arg(long)]
    pub(super) load: bool,
    /// Attach SLSA provenance: true, or mode=max to include build arguments
    #[arg(long, value_name = "OPTIONS")]
    pub(super) provenance: Option<String>,
    /// Attach a software bill of materials: true, or generator=IMAGE
    #[arg(long, value_name = "OPTIONS")]
    pub(super) sbom: Option<String>,
    /// Attach an attestation: type=provenance or type=sbom, with its options
    #[arg(long, value_name = "OPTIONS")]
    pub(super) attest: Vec<String>,
    /// Make a secret available to RUN --mount=type=secret
    #[arg(long, value_name = "id=ID[,src=FILE|,env=NAME]")]
    pub(super) secret: Vec<String>,
    /// Make an SSH agent or key files available to RUN --mount=type=ssh
    #[arg(long, value_name = "default|ID=SOCKET|ID=KEY")]
    pub(super) ssh: Vec<String>,
    /// Let RUN use security.insecure, network.host or device[=NAME]
    #[arg(long, value_name = "ENTITLEMENT", value_delimiter = ',')]
    pub(super) allow: Vec<String>,
    /// The network for RUN: default, none, host, or the name of a network
    #[arg(long)]
    pub(super) network: Option<String>,
    /// Add an entry to /etc/hosts for RUN
    #[arg(long, value_name = "HOST:IP")]
    pub(super) add_host: Vec<String>,
    /// The memory limit of each RUN
    #[arg(long, short, value_name = "SIZE", value_parser = size)]
    pub(super) memory: Option<u64>,
    /// The size of /dev/shm for RUN
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub(super) shm_size: Option<u64>,
    /// Set a ulimit for RUN
    #[arg(long, value_name = "NAME=SOFT[:HARD]")]
    pub(super) ulimit: Vec<String>,
    /// The parent cgroup for RUN
    #[arg(long, value_name = "CGROUP")]
    pub(super) cgroup_parent: Option<String>,
    /// Check the Dockerfile for mistakes instead of building it
    #[arg(long, conflicts_with = "call")]
    pub(super) check: bool,
    /// List the Dockerfile's arguments (outline) or stages (targets) instead of building it
    #[arg(long, value_name = "METHOD", value_parser = ["build", "check", "outline", "targets"])]
    pub(super) call: Option<String>,
    /// Build on a cluster node that has free capacity
    #[arg(long)]
    pub(super) cluster: bool,
    /// Write the image ID to this file
    #[arg(long, value_name = "FILE")]
    pub(super) iidfile: Option<PathBuf>,
    /// Write the image's digest and descriptor to this file, as JSON
    #[arg(long, value_name = "FILE")]
    pub(super) metadata_file: Option<PathBuf>,
    /// Style of the progress output; plain shows all output of RUN
    #[arg(long, value_enum, value_name = "STYLE", default_value_t = Style::Auto)]
    pub(super) progress: Style,
    /// Print only the image ID
    #[arg(long, short)]
    pub(super) quiet: bool,
    /// Ignored: the containers of a build are always removed
    #[arg(long, alias = "force-rm", hide = true, overrides_with = "rm")]
    rm: bool,
    /// The build is a step of another command, which standard output belongs to.
    #[arg(skip)]
    pub(super) is_step: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Style {
    Auto,
    Tty,
    Plain,
    #[value(alias = "none")]
    Quiet,
}
