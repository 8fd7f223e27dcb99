//! Where a container's process meets its hooks. Pure.
//!
//! The keeper's own view of the host is pruned, so hooks of its containers see the host's files in a tree that the agent
//! hands over. Those of a bundle see what their caller sees.

use oci_spec::runtime::Hook;

use super::request::{Launcher, Request};
use super::step::{HostStep, InitStep};
use super::{Joined, PlanError, Slots};
use crate::container::Rootfs;

/// Name of the root filesystem beside the specification that hooks find.
pub(crate) const ROOT: &str = "rootfs";

/// Steps in the places the order demands.
#[derive(Debug)]
pub(super) struct Hooked {
    /// In the parent, before the clone.
    pub(super) before: Option<HostStep>,
    /// In the child, to have a root filesystem to mount in.
    pub(super) attach: InitStep,
    /// In the child, when everything is mounted.
    pub(super) run: Vec<InitStep>,
    /// In the child, when its gate has been opened.
    pub(super) start: Option<InitStep>,
}

pub(super) fn plan(request: &Request<'_>, joined: &Joined, slots: &mut Slots) -> Result<Hooked, PlanError> {
    let all = request.oci.hooks().clone().unwrap_or_default();
    let [outside, also_outside, inside, start, after, stop] = [
        all.prestart(),
        all.create_runtime(),
        all.create_container(),
        all.start_container(),
        all.poststart(),
        all.poststop(),
    ]
    .map(|hooks| hooks.as_deref().unwrap_or_default());
    for hooks in [outside, also_outside, inside, start, after, stop] {
        crate::hook::check(hooks).map_err(|error| PlanError::new("hooks", error.to_string()))?;
    }
    if request.process.launcher == Launcher::Keeper && !inside.is_empty() {
        return among_host_files(request, inside, joined, slots);
    }
    let call = |status, hooks: &[Hook]| {
        (!hooks.is_empty()).then(|| InitStep::CallHooks { status, hooks: hooks.to_vec() })
    };
    let awaited = (!outside.is_empty() || !also_outside.is_empty()).then_some(InitStep::AwaitHooks);
    let run: Vec<InitStep> = awaited.into_iter().chain(call("creating", inside)).collect();
    let attach = match request.rootfs {
        // In a namespace that others use, a mount over the root would be theirs too.
        Rootfs::Directory { path, .. } if !run.is_empty() || joined.mount.is_some() => {
            InitStep::AttachRootAt(path.clone())
        }
        _ => InitStep::AttachRoot,
    };
    Ok(Hooked { before: None, attach, run, start: call("created", start) })
}

fn among_host_files(
    request: &Request<'_>,
    hooks: &[Hook],
    joined: &Joined,
    slots: &mut Slots,
) -> Result<Hooked, PlanError> {
    if joined.pid.is_some() {
        // Those see them, and through them the host's files.
        return Err(PlanError::new("hooks", "cannot run among the processes of another container"));
    }
    let index = request
        .host_files
        .ok_or_else(|| PlanError::new("hooks", "the host files that they need were not passed"))?;
    let mut shown = request.oci.clone();
    if let Some(root) = shown.root_mut() {
        root.set_path(ROOT.into());
    }
    let config = serde_json::to_string(&shown).map_err(|error| PlanError::new("hooks", error.to_string()))?;
    let host = slots.next();
    Ok(Hooked {
        before: Some(HostStep::TakeMount { slot: host, index }),
        attach: InitStep::ShowRoot { host, id: request.id.to_owned(), config },
        run: vec![InitStep::RunHooks { host, hooks: hooks.to_vec() }],
        start: None,
    })
}
