//! Cache keys. They are stored on hosts and in exported caches, so a change here invalidates every cache.
//!
//! A step's **key** is made of the layers below it, its operation, and the content of what it reads. To know that content,
//! another stage may have to be built first. So such a step also has a **recipe**: a digest of all operations and sources
//! that lead to it, which is computed without running anything. The cache knows which key a recipe had last time, so a
//! stage that is only copied from need not be there at all.

#[cfg(test)]
mod tests;

use agent_engine::content::Digest;
use agent_engine::image::Platform;
use buildkit::pb;
use prost::Message as _;

use crate::graph::{Work, is_output};
use crate::snapshot::Layer;

/// One digest of several, in their order.
pub(super) fn hash(parts: &[String]) -> String {
    Digest::of(parts.join("\n").as_bytes()).hex().to_owned()
}

/// The digest of a stack of layers. The keys of all steps on that stack begin with it.
pub(super) fn of_layers(layers: &[Layer]) -> String {
    hash(&layers.iter().map(|layer| layer.identity.clone()).collect::<Vec<_>>())
}

/// The digest of what a step does. Proxy settings and `--add-host` differ between machines and do not count.
pub(super) fn of_operation(work: &Work, platform: &Platform, epoch: Option<i64>) -> String {
    let mut bytes = format!("{epoch:?}").into_bytes();
    match work {
        Work::Files(actions) => actions.iter().for_each(|action| action.encode(&mut bytes)),
        Work::Exec(exec) => {
            let meta =
                exec.meta.clone().map(|meta| pb::Meta { proxy_env: None, extra_hosts: Vec::new(), ..meta });
            bytes.extend(platform.to_string().bytes());
            bytes.extend(pb::ExecOp { meta, ..*exec.clone() }.encode_to_vec());
        }
    }
    Digest::of(&bytes).to_string()
}

/// The key of a step, from the digests of its base, its operation and each of its reads.
pub(super) fn of_step(base: &str, operation: String, reads: Vec<String>) -> String {
    format!("{base}:{}", hash(&[vec![operation], reads].concat()))
}

/// One key for each output of a step: the root file system, then each writable mount that is a result.
pub(super) fn of_outputs(key: &str, work: &Work) -> Vec<String> {
    let mounts = match work {
        Work::Exec(exec) => exec.mounts.iter().filter(|mount| is_output(mount)).count(),
        Work::Files(_) => 0,
    };
    [key.to_owned()].into_iter().chain((0..mounts).map(|index| format!("{key}/{index}"))).collect()
}
