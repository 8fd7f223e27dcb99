//! What the planner is asked for. The keeper's specifications and the command line's bundles both become this.

use std::path::Path;

use oci_spec::runtime::{LinuxSeccomp, Process, Spec};

use super::{PlanError, resources};
use crate::container::{ContainerSpec, ExecSpec, Rootfs, SeccompPolicy, WindowSize};

/// Who makes the container. These are all the differences between their plans.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Launcher {
    /// The keeper, for the engine:
    /// - the cgroup is new;
    /// - bind mounts open no devices, their flags hold for the mounts below, and their source is no symbolic link;
    /// - a user other than root holds no capabilities;
    /// - the system call filter is loaded before the gate, where the engine verifies it;
    /// - hooks see the host's files in a read-only tree that was handed over.
    Keeper,
    /// `agent oci`, whose caller is trusted and gets exactly what the OCI specification says.
    CommandLine,
}

/// The standard streams of a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Streams {
    /// Pipes to the parent; the input is `/dev/null` unless `stdin`.
    Pipes { stdin: bool },
    /// A terminal, whose master side the parent gets.
    Terminal(WindowSize),
    /// The parent's own.
    Inherited,
}

/// One process: a container's first, or a further one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProcessRequest<'a> {
    pub oci: &'a Process,
    pub launcher: Launcher,
    pub streams: Streams,
    pub profile: Option<&'a LinuxSeccomp>,
    /// Counts where there is no profile.
    pub seccomp: SeccompPolicy,
    /// A process of ours stays as the program's parent.
    pub reaper: bool,
    /// How many descriptors from 3 on the program inherits.
    pub preserve: u32,
}

/// One container.
#[derive(Debug, Clone)]
pub(crate) struct Request<'a> {
    pub id: &'a str,
    pub oci: &'a Spec,
    pub process: ProcessRequest<'a>,
    pub cgroup: String,
    pub rootfs: &'a Rootfs,
    /// What relative sources of bind mounts count from.
    pub bundle: &'a Path,
    /// Which of the mounts handed over shows the host's files to hooks.
    pub host_files: Option<usize>,
}

impl<'a> Request<'a> {
    /// What the engine asks of the keeper.
    pub(super) fn of(spec: &'a ContainerSpec) -> Result<Self, PlanError> {
        let oci = &spec.oci;
        let process = oci.process().as_ref().ok_or_else(|| PlanError::new("process", "is missing"))?;
        let linux = oci.linux().as_ref().ok_or_else(|| PlanError::new("linux", "is missing"))?;
        let streams = match spec.terminal {
            Some(size) if size.rows == 0 => Streams::Terminal(console_size(process).unwrap_or(size)),
            Some(size) => Streams::Terminal(size),
            None => Streams::Pipes { stdin: spec.open_stdin },
        };
        Ok(Request {
            id: &spec.id,
            oci,
            process: ProcessRequest {
                oci: process,
                launcher: Launcher::Keeper,
                streams,
                profile: linux.seccomp().as_ref(),
                seccomp: spec.seccomp,
                reaper: spec.init,
                preserve: 0,
            },
            cgroup: resources::cgroup_path(linux)?,
            rootfs: &spec.rootfs,
            bundle: Path::new("/"),
            host_files: spec.host_files,
        })
    }
}

impl<'a> ProcessRequest<'a> {
    /// What the engine asks of the keeper.
    pub(super) fn of(spec: &'a ExecSpec) -> Self {
        ProcessRequest {
            oci: &spec.process,
            launcher: Launcher::Keeper,
            streams: spec.terminal.map_or(Streams::Pipes { stdin: spec.open_stdin }, Streams::Terminal),
            profile: spec.profile.as_ref(),
            seccomp: spec.seccomp,
            reaper: spec.supervised,
            preserve: 0,
        }
    }

    /// What the caller of `agent oci` asks for, in a container with the configuration `container`.
    pub(crate) fn of_command_line(process: &'a Process, container: &'a Spec, preserve: u32) -> Self {
        let size = console_size(process).unwrap_or(WindowSize { rows: 0, columns: 0 });
        ProcessRequest {
            oci: process,
            launcher: Launcher::CommandLine,
            streams: match process.terminal() {
                Some(true) => Streams::Terminal(size),
                _ => Streams::Inherited,
            },
            profile: container.linux().as_ref().and_then(|linux| linux.seccomp().as_ref()),
            seccomp: SeccompPolicy::Unconfined,
            reaper: false,
            preserve,
        }
    }
}

fn console_size(process: &Process) -> Option<WindowSize> {
    let side = |length: u64| u16::try_from(length).unwrap_or(u16::MAX);
    process.console_size().map(|size| WindowSize { rows: side(size.height()), columns: side(size.width()) })
}
