//! The flags of `ctl build`: those of `docker build`, and `--cluster`.

use std::path::PathBuf;

use container_spec::notation::size;
use ctl_client::build::{Dockerfile, Query, Request, read_secret};

use crate::cmd::container::options::refused::{CONTENT_TRUST, List, Refusal, Refused, switch, valued};
use crate::error::{CommandError, Kind};
use crate::output::build::Style;

/// The kernel's default CFS period, in microseconds.
const DEFAULT_CPU_PERIOD: u64 = 100_000;

/// Build an image from a Dockerfile
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The build context: a directory, a Git repository, or a tar archive or Dockerfile by URL or on standard
    /// input
    #[arg(value_name = "PATH|URL|-")]
    path: String,
    /// Name and optional tag for the image; may be repeated
    #[arg(long, short, value_name = "NAME[:TAG]")]
    tag: Vec<String>,
    /// The Dockerfile, or - for standard input [default: PATH/Dockerfile]
    #[arg(long, short)]
    file: Option<PathBuf>,
    /// The stage to build [default: the last one]
    #[arg(long, value_name = "STAGE")]
    target: Option<String>,
    /// Set a build argument (ARG); without a value, it is taken from the environment variable of that name
    #[arg(long, value_name = "NAME[=VALUE]")]
    build_arg: Vec<String>,
    /// Add a named context: a directory, a URL, docker-image://IMAGE or oci-layout://DIRECTORY[:TAG]
    #[arg(long, value_name = "NAME=SOURCE")]
    build_context: Vec<String>,
    /// Add a label to the image
    #[arg(long, value_name = "NAME=VALUE")]
    label: Vec<String>,
    /// Add an annotation to the image's manifest, or to its index with the prefix "index:"
    #[arg(long, value_name = "[LEVEL:]NAME=VALUE")]
    annotation: Vec<String>,
    /// Build for these platforms, such as linux/amd64,linux/arm64
    #[arg(long, value_name = "OS/ARCH")]
    platform: Vec<String>,
    /// Always pull base images
    #[arg(long)]
    pull: bool,
    /// Do not use the build cache
    #[arg(long)]
    no_cache: bool,
    /// Do not use the build cache for these stages
    #[arg(long, value_name = "STAGE", conflicts_with = "no_cache")]
    no_cache_filter: Vec<String>,
    /// Import a cache: IMAGE, type=registry,ref=IMAGE or type=local,src=DIRECTORY
    #[arg(long, value_name = "SOURCE")]
    cache_from: Vec<String>,
    /// Export the cache: type=inline, type=registry,ref=IMAGE or type=local,dest=DIRECTORY; mode=max includes
    /// all stages
    #[arg(long, value_name = "DESTINATION")]
    cache_to: Vec<String>,
    /// Write the result to a directory, or as type=local|tar|oci|docker,dest=PATH
    #[arg(long, value_name = "DESTINATION")]
    pub(super) export: Vec<String>,
    /// Push the image to its registry
    #[arg(long)]
    push: bool,
    /// Keep the image on the host even with --export
    #[arg(long)]
    load: bool,
    /// Attach SLSA provenance: true, or mode=max to include build arguments
    #[arg(long, value_name = "OPTIONS")]
    provenance: Option<String>,
    /// Attach a software bill of materials: true, or generator=IMAGE
    #[arg(long, value_name = "OPTIONS")]
    sbom: Option<String>,
    /// Attach an attestation: type=provenance or type=sbom, with its options
    #[arg(long, value_name = "OPTIONS")]
    attest: Vec<String>,
    /// Make a secret available to RUN --mount=type=secret
    #[arg(long, value_name = "id=ID[,src=FILE|,env=NAME]")]
    secret: Vec<String>,
    /// Make an SSH agent or key files available to RUN --mount=type=ssh
    #[arg(long, value_name = "default|ID=SOCKET|ID=KEY")]
    ssh: Vec<String>,
    /// Let RUN use security.insecure, network.host or device[=NAME]
    #[arg(long, value_name = "ENTITLEMENT", value_delimiter = ',')]
    allow: Vec<String>,
    /// The network for RUN: default, none, host, or the name of a network
    #[arg(long)]
    network: Option<String>,
    /// Add an entry to /etc/hosts for RUN
    #[arg(long, value_name = "HOST:IP")]
    add_host: Vec<String>,
    /// The memory limit of each RUN
    #[arg(long, short, value_name = "SIZE", value_parser = size)]
    memory: Option<u64>,
    /// The CPU time of each RUN per --cpu-period, in microseconds
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_quota: Option<u64>,
    /// The period that --cpu-quota refers to [default: 100000]
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_period: Option<u64>,
    /// The size of /dev/shm for RUN
    #[arg(long, value_name = "SIZE", value_parser = size)]
    shm_size: Option<u64>,
    /// Set a ulimit for RUN
    #[arg(long, value_name = "NAME=SOFT[:HARD]")]
    ulimit: Vec<String>,
    /// The parent cgroup for RUN
    #[arg(long, value_name = "CGROUP")]
    cgroup_parent: Option<String>,
    /// Check the Dockerfile for mistakes instead of building it
    #[arg(long, conflicts_with = "call")]
    check: bool,
    /// List the Dockerfile's arguments (outline) or stages (targets) instead of building it
    #[arg(long, value_name = "METHOD", value_parser = ["build", "check", "outline", "targets"])]
    call: Option<String>,
    /// Build on a cluster node that has free capacity
    #[arg(long)]
    cluster: bool,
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
    /// Options of Docker's that are refused.
    #[command(flatten)]
    refused: Refused<OfBuild>,
}

#[derive(Debug, Default)]
struct OfBuild;

impl List for OfBuild {
    const ALL: &'static [Refusal] = {
        const CPU: &str = "the only CPU limit of RUN is --cpu-quota";
        &[
            CONTENT_TRUST,
            switch(
                "compress",
                "the context is not sent as an archive; only the changed files that the build uses are sent",
            ),
            valued("cpu-shares", CPU).short('c'),
            valued("cpuset-cpus", CPU),
            valued("cpuset-mems", CPU),
            valued("isolation", "it is an option for Windows containers"),
            valued("memory-swap", "the only memory limit of RUN is --memory"),
            valued("security-opt", "use RUN --security=insecure with --allow security.insecure"),
            switch(
                "squash",
                "for a single layer, end the Dockerfile with FROM scratch and COPY --from=STAGE / /",
            ),
        ]
    };
}

impl Args {
    /// What the flags ask for. Secrets, and build arguments without a value, are read now.
    pub(super) fn request(&self) -> Result<Request, CommandError> {
        self.refused.check()?;
        let pair = |text: &str| text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
        let build_arg =
            |text: &String| pair(text).or_else(|| Some((text.clone(), std::env::var(text).ok()?)));
        let label = |text: &String| pair(text).unwrap_or_else(|| (text.clone(), String::new()));
        let named_context = |text: &String| {
            pair(text).ok_or_else(|| {
                CommandError::new(Kind::Usage, format!("--build-context {text}: write NAME=SOURCE"))
            })
        };
        // For Docker, 0 is the same as no value.
        let period = self.cpu_period.filter(|period| *period > 0).unwrap_or(DEFAULT_CPU_PERIOD);
        let quota = self.cpu_quota.filter(|quota| *quota > 0);
        Ok(Request {
            are_tags_optional: false,
            context: self.path.clone(),
            dockerfile: self.file.clone().map(Dockerfile::Path),
            target: self.target.clone(),
            tags: self.tag.clone(),
            build_args: self.build_arg.iter().filter_map(build_arg).collect(),
            named_contexts: self.build_context.iter().map(named_context).collect::<Result<_, _>>()?,
            labels: self.label.iter().map(label).collect(),
            annotations: self.annotation.clone(),
            platforms: self.platform.clone(),
            pull: self.pull,
            no_cache: self.no_cache,
            no_cache_filter: self.no_cache_filter.clone(),
            cache_from: self.cache_from.clone(),
            cache_to: self.cache_to.clone(),
            outputs: self.export.clone(),
            push: self.push,
            load: self.load,
            provenance: self.provenance.clone(),
            sbom: self.sbom.clone(),
            attestations: self.attest.clone(),
            secrets: self.secret.iter().map(|text| read_secret(text)).collect::<Result<_, _>>()?,
            ssh: self.ssh.clone(),
            entitlements: self.allow.clone(),
            network: self.network.clone(),
            extra_hosts: self.add_host.clone(),
            memory_bytes: self.memory,
            nano_cpus: quota.map(|quota| quota.saturating_mul(1_000_000_000) / period),
            shm_size_bytes: self.shm_size,
            ulimits: self.ulimit.clone(),
            cgroup_parent: self.cgroup_parent.clone(),
            query: match self.call.as_deref() {
                Some("check") => Some(Query::Check),
                Some("outline") => Some(Query::Outline),
                Some("targets") => Some(Query::Targets),
                _ => self.check.then_some(Query::Check),
            },
            wants_sources_digest: false,
            in_cluster: self.cluster,
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    fn request(flags: &str) -> Result<Request, CommandError> {
        let line = format!("build {flags} .");
        let matches = Args::augment_args(clap::Command::new("build")).try_get_matches_from(line.split(' '));
        Args::from_arg_matches(&matches.unwrap()).unwrap().request()
    }

    #[test]
    fn a_build_argument_without_a_value_comes_from_the_environment() {
        let arguments =
            request("--build-arg A=1 --build-arg A=b=c --build-arg PATH --build-arg NO_SUCH_VARIABLE");
        let expected = [("A".into(), "b=c".into()), ("PATH".into(), std::env::var("PATH").unwrap())];
        assert_eq!(arguments.unwrap().build_args, expected.into());
    }

    #[test]
    fn a_cpu_quota_is_a_part_of_its_period() {
        let cpus = |flags| request(flags).unwrap().nano_cpus;
        assert_eq!(cpus("--cpu-quota 50000"), Some(500_000_000));
        assert_eq!(cpus("--cpu-quota 50000 --cpu-period 25000"), Some(2_000_000_000));
        assert_eq!(cpus("--cpu-quota 0 --cpu-period 0"), None);
    }

    #[test]
    fn dockers_flags_without_a_meaning_here_are_refused_by_name() {
        for flag in
            ["--squash", "--compress", "--cpuset-cpus 0", "--memory-swap -1", "--disable-content-trust=false"]
        {
            let error = request(flag).unwrap_err();
            assert!(
                error.kind == Kind::Usage && error.message.starts_with(flag.split(' ').next().unwrap()),
                "{error}"
            );
        }
        assert!(request("--disable-content-trust").is_ok());
    }
}
