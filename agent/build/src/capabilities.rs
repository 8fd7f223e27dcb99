//! What clients and frontends learn about this builder. They refuse, with a message of their own, what is not listed.

use agent_engine::Engine;
use agent_engine::content::Digest;
use agent_engine::image::Platform;
use buildkit::control::apicaps::ApiCap;
use buildkit::control::types::{BuildkitVersion, WorkerRecord};

use crate::graph::platform_to;

pub(crate) const GATEWAY: &str = "solve.base resolveimage resolveimage.resolvemode readfile readdir statfile return returnmap
    importcaches proto.refarray reference.output frontend.caps frontend.inputs gateway.solve.metadata gateway.solve.evaluate
    gateway.evaluate gateway.warnings source.metaresolver";

pub(crate) const LLB: &str = "source.image source.image.resolvemode source.ocilayout
    source.local source.local.unique source.local.sessionid source.local.includepatterns source.local.followpaths
    source.local.excludepatterns source.local.sharedkeyhint source.local.differ
    source.git source.git.keepgitdir source.git.fullurl source.git.httpauth source.git.mountsshsock source.git.subdir
    source.git.checksum source.git.skipsubmodules source.http source.http.auth source.http.checksum source.http.perm
    exec.meta.base exec.meta.cgroup.parent exec.meta.network exec.meta.proxyenv exec.meta.security exec.meta.setsdefaultpath
    exec.meta.ulimit exec.meta.cdi exec.meta.removemountstubs.recursive exec.mount.bind exec.mount.bind.readwrite-nooutput
    exec.mount.cache exec.mount.cache.sharing exec.mount.cache.content exec.mount.selector exec.mount.tmpfs exec.mount.tmpfs.size
    exec.mount.secret exec.mount.ssh exec.secretenv exec.validexitcode
    file.base file.rm.wildcard file.rm.nofollowsymlink file.copy.includeexcludepatterns file.copy.requiredpaths
    file.copy.modestring file.symlink.create mergeop diffop constraints platform meta.ignorecache meta.description meta.exportcache
    exporter.image.annotations exporter.image.attestations exporter.sourcedateepoch exporter.multiple source.policy.session";

pub(crate) fn list(names: &str) -> Vec<ApiCap> {
    names
        .split_whitespace()
        .map(|id| ApiCap { id: id.to_owned(), enabled: true, ..ApiCap::default() })
        .collect()
}

/// The version of BuildKit whose protocol is spoken.
pub(crate) fn version() -> BuildkitVersion {
    BuildkitVersion {
        package: "github.com/moby/buildkit".to_owned(),
        version: "v0.26.0".to_owned(),
        revision: concat!("roadstead-", env!("CARGO_PKG_VERSION")).to_owned(),
        dockerfile_version: "1.20.0".to_owned(),
    }
}

pub(crate) fn worker(engine: &Engine) -> WorkerRecord {
    // With a snapshotter buildx offers several platforms, cache export and --push.
    let gateway = engine.host_network().subnet().gateway().to_string();
    let labels =
        [("executor", "roadstead"), ("snapshotter", "overlayfs"), ("moby.host-gateway-ip", &gateway)];
    WorkerRecord {
        id: format!("{:.25}", Digest::of(engine.config().data_dir.as_os_str().as_encoded_bytes()).hex()),
        labels: labels
            .map(|(name, value)| (format!("org.mobyproject.buildkit.worker.{name}"), value.to_owned()))
            .into(),
        platforms: Platform::runnable().iter().map(platform_to).collect(),
        buildkit_version: Some(version()),
        ..WorkerRecord::default()
    }
}
