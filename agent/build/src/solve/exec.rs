//! Commands: a container with the step's mounts, and layers of what it changed.

mod config;
mod mounts;

use agent_engine::files::Tree;
use agent_engine::image::DraftLayer;
use buildkit::pb::ExecOp;

use self::mounts::Mounts;
use super::Build;
use super::container::{Container, read_frame};
use crate::error::{Error, Failure, Invalid, Result};
use crate::graph::Node;
use crate::progress::Vertex;
use crate::snapshot::{Layer, Snapshot};

/// Fails if a command asks for devices, privileges or the host's network without the matching `--allow`.
pub(super) fn check_entitlements(build: &Build, exec: &ExecOp) -> Result<()> {
    if build.operator.is_some() && exec.meta.as_ref().is_some_and(|meta| !meta.cgroup_parent.is_empty()) {
        return Err(crate::operator::needs_admin("--cgroup-parent").into());
    }
    let granted = &build.request.entitlements;
    match config::missing_entitlement(exec, &build.options, &devices(build, exec), granted) {
        Some(name) => Err(Invalid::MissingEntitlement(name).into()),
        None => Ok(()),
    }
}

/// The CDI devices of a command. The host's CDI specifications are read only if it asks for one.
fn devices(build: &Build, exec: &ExecOp) -> Vec<String> {
    if exec.cdi_devices.is_empty() {
        return Vec::new();
    }
    let known = agent_engine::cdi::Registry::read(&build.engine().config().cdi_dirs).names();
    config::devices(&exec.cdi_devices, &known)
}

/// Runs a command. Returns the layer for the root file system, then one for each mount that is an output.
pub(super) async fn run(
    build: &Build,
    node: &Node,
    exec: &ExecOp,
    base: &[Layer],
    reads: &[Snapshot],
    vertex: &Vertex,
) -> Result<Vec<DraftLayer>> {
    let engine = build.engine();
    let mut config = config::container(exec, &build.options, devices(build, exec));
    let mounts = Mounts::prepare(build, exec, reads, &mut config).await?;
    let _slot = build.worker.slots.acquire().await;
    let command = config.command.join(" ");
    let container = Container::create(build, base, &node.platform, config, &mounts.trees).await?;
    let mut output = engine.attach(&container.id).await?;
    if let Err(error) = engine.start_with(&container.id, mounts.secrets.clone(), None).await {
        let hint = node.platform.check_runnable().err().map(|why| why.to_string());
        return Err(Failure::StepNotStarted { source: error.into(), hint }.into());
    }
    while let Some((stream, data)) = read_frame(&mut output).await {
        vertex.output(stream, data);
    }
    let exit = engine.wait(&container.id).await?;
    let valid =
        exec.meta.as_ref().map(|meta| meta.valid_exit_codes.as_slice()).filter(|codes| !codes.is_empty());
    if !valid.unwrap_or(&[0]).contains(&exit.code) {
        if exit.oom_killed {
            vertex.say("the step ran out of memory, and the kernel killed one of its processes");
        }
        return Err(Error::StepFailed { command, code: exit.code });
    }
    let points: Vec<_> =
        exec.mounts.iter().map(|mount| mount.dest.clone()).filter(|dest| dest != "/").collect();
    let mut layers = vec![build.building.changes_of(&container.id, &points, build.epoch()).await?];
    for directory in &mounts.outputs {
        layers.push(build.pack(vec![(String::new(), Tree::open(directory)?)]).await?);
    }
    Ok(layers)
}
